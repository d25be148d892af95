"""The four commands. Their arguments are the options of `quorum`, which `quorum COMMAND --help` explains."""

import json
import os
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Literal

from . import _process
from ._inputs import Choices, Data, InputStore, PathLike, Row, Schema, expand_home

Sources = PathLike | Sequence[PathLike]
Settings = Mapping[str, Any]


def label(
    data: Data,
    *,
    voters: Sources,
    question: str | None = None,
    choices: Choices | None = None,
    schema: Schema | None = None,
    locale: str | None = None,
    known_labels: Sources = (),
    to: PathLike | None = None,
    int8: bool = False,
    settings: Settings | None = None,
    flags: Sequence[str] = (),
    progress: bool = True,
) -> list[Row]:
    """Labels images by the vote of models. Returns a row for each image, in the order of `data`.

    Args:
        data: A folder, a table, a list of image paths, or a data frame with a column `image`.
        voters: Hub names or folders of models, endpoints, or files of answers.
        question: What to ask about every image.
        choices: The possible answers. Each is a name, or a list of a name and its synonyms.
        schema: A JSON Schema or a Pydantic model, to read several fields from each image.
        locale: How the numbers and dates of those fields are written, such as "de-DE".
        known_labels: Files or runs with a person's labels.
        to: A file to write the labels to. You need one to review them, or to resume after an interruption.
        int8: Whether to run vision towers in 8 bits, which is about twice as fast on a CPU.
        settings: Configuration keys, such as `{"pool.neighbours": 0}`.
        flags: Any other options of the command, such as `["--workers", "2"]`.
        progress: Whether to show progress. Warnings are always shown.
    """
    with tempfile.TemporaryDirectory() as scratch:
        output = expand_home(to) or Path(scratch) / "labels.jsonl"
        store = InputStore.beside(output)
        options = format_options(
            data=store.save_data(data),
            voter=list_sources(voters),
            question=question,
            choices=store.save_choices(choices),
            schema=store.save_schema(schema),
            locale=locale,
            known_labels=list_sources(known_labels),
            to=output,
            int8=int8,
            set=format_settings(settings),
        )
        rows: list[Row] = json.loads(_process.run(["label", "--json", *options, *flags], progress))["labels"]
    return rows


def train(
    data: Data,
    *,
    model: PathLike,
    out: PathLike,
    question: str | None = None,
    choices: Choices | None = None,
    schema: Schema | None = None,
    locale: str | None = None,
    voters: Sources = (),
    known_labels: Sources = (),
    recipe: str | None = None,
    test: Data | None = None,
    int8: bool = False,
    settings: Settings | None = None,
    flags: Sequence[str] = (),
    progress: bool = True,
) -> dict[str, Any]:
    """Trains `model` without labels, and returns the run's report. Repeating the call resumes the run in `out`.

    `recipe` names the method, such as "ensemble_replay" with voters or "adapt" without. `test` is labelled data on
    which the gain is measured. The other arguments are those of `label`. The report is empty if a flag such as
    `--answers-only` stops the run before it trains.
    """
    run = Path(out).expanduser()
    store = InputStore.beside(run)
    options = format_options(
        data=store.save_data(data),
        model=expand_home(model),
        out=run,
        question=question,
        choices=store.save_choices(choices),
        schema=store.save_schema(schema),
        locale=locale,
        voter=list_sources(voters),
        known_labels=list_sources(known_labels),
        recipe=recipe,
        test=store.save_data(test),
        int8=int8,
        set=format_settings(settings),
    )
    summary = _process.run(["train", "--continue", *options, *flags], progress)
    if progress:
        print(summary, end="", file=sys.stderr)
    file = run / "report.json"
    report: dict[str, Any] = json.loads(file.read_bytes()) if file.exists() else {}
    return report


def compare(
    run: PathLike,
    data: Data | None = None,
    *,
    by_labels: bool = False,
    csv: PathLike | None = None,
    step: int | None = None,
    int8: bool = False,
    settings: Settings | None = None,
    flags: Sequence[str] = (),
    progress: bool = True,
) -> dict[str, Any]:
    """Measures on held-out `data` whether a run improved its model, and returns the `outcome` with its figures.

    With `by_labels`, the data's column `answer` judges. With `csv`, you judge in that spreadsheet and repeat the
    call. Otherwise the call prints the address of a page, and waits until you have judged there.
    """
    options = format_options(
        data=InputStore.beside(run).save_data(data),
        by_labels=by_labels,
        csv=expand_home(csv),
        step=step,
        int8=int8,
        set=format_settings(settings),
    )
    printed = _process.run(["compare", "--json", *options, *flags, "--", os.path.expanduser(run)], progress)
    result: dict[str, Any] = json.loads(printed)
    return result


def export(
    source: PathLike,
    to: PathLike,
    *,
    format: Literal["hf", "gguf"] | None = None,
    dtype: Literal["bf16", "f32", "f16", "q8_0"] | None = None,
    adapter: bool = False,
    step: int | None = None,
    links: bool = False,
    flags: Sequence[str] = (),
    progress: bool = True,
) -> Path:
    """Writes a run's model to the folder `to`, and returns that path.

    If `source` is an output of `label`, this writes its labels instead: as a table, as Label Studio's tasks (.json),
    or as class folders with copies of the images or `links` to them.
    """
    options = format_options(to=expand_home(to), format=format, dtype=dtype, adapter=adapter, step=step, links=links)
    summary = _process.run(["export", *options, *flags, "--", os.path.expanduser(source)], progress)
    if progress:
        print(summary, end="", file=sys.stderr)
    return Path(to).expanduser()


def format_options(**options: PathLike | int | list[str] | None) -> list[str]:
    words = []
    for name, value in options.items():
        flag = "--" + name.replace("_", "-")
        if value is True:
            words.append(flag)
        elif isinstance(value, list):
            words.extend(f"{flag}={item}" for item in value)
        elif value is not None and value is not False:
            words.append(f"{flag}={value}")
    return words


def list_sources(sources: Sources) -> list[str]:
    listed = [sources] if isinstance(sources, str | os.PathLike) else sources
    return [os.path.expanduser(source) for source in listed]


def format_settings(settings: Settings | None) -> list[str]:
    # Strings, numbers, booleans and lists look the same in JSON as in TOML.
    encoder = json.JSONEncoder(ensure_ascii=False, default=convert_setting)
    return [f"{key}={encoder.encode(value)}" for key, value in (settings or {}).items()]


def convert_setting(value: object) -> object:
    """Converts what JSON lacks: NumPy's values and arrays to Python's, and anything else, such as a path, to text."""
    return value.tolist() if hasattr(value, "tolist") else str(value)
