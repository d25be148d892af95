"""Splits rustdoc's JSON of a released crate as the crate has since been split, for `.ci/semver`.

Usage: split_api.py RELEASED.json MODULE NEW_CRATE NAME...

The items NAME leave the top-level MODULE of RELEASED.json, and become the root of NEW_CRATE.json beside it.
"""

import json
import sys
from pathlib import Path
from typing import Any

Item = dict[str, Any]


def read_name(item: Item) -> str:
    """The name under which an item is imported. That of a re-export stands inside it."""
    return str(item["inner"].get("use", item)["name"])


def main() -> None:
    file, module_name, new_crate, *names = sys.argv[1:]
    released = Path(file)
    crate = json.loads(released.read_text())
    index = crate["index"]
    root = index[str(crate["root"])]
    top_level = (index[str(key)] for key in root["inner"]["module"]["items"])
    module = next(item["inner"]["module"] for item in top_level if item["name"] == module_name)

    moved = [key for key in module["items"] if read_name(index[str(key)]) in names]
    module["items"] = [key for key in module["items"] if key not in moved]
    released.write_text(json.dumps(crate))

    root["name"] = new_crate
    root["inner"]["module"]["items"] = moved
    released.with_name(f"{new_crate}.json").write_text(json.dumps(crate))


if __name__ == "__main__":
    main()
