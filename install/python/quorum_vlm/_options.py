"""Writes Python arguments as the options of a command."""

import json
from collections.abc import Mapping
from typing import Any

from ._inputs import PathLike, convert_to_json

Settings = Mapping[str, Any]


def format_options(**options: PathLike | float | list[str] | None) -> list[str]:
    words: list[str] = []
    for name, value in options.items():
        flag = "--" + name.replace("_", "-")
        if value is True:
            words.append(flag)
        elif isinstance(value, list):
            words.extend(f"{flag}={item}" for item in value)
        elif value is not None and value is not False:
            words.append(f"{flag}={value}")
    return words


def format_settings(settings: Settings | None) -> list[str]:
    # Strings, numbers, booleans and lists look the same in JSON as in TOML.
    encoder = json.JSONEncoder(ensure_ascii=False, default=convert_to_json)
    return [f"{key}={encoder.encode(value)}" for key, value in (settings or {}).items()]
