"""The commands that label, answer, compare and export. `quorum COMMAND --help` explains their arguments."""

# Lets `help` show the names of the types instead of their long definitions.
from __future__ import annotations

import json
import os
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Literal

from . import _process
from ._frames import import_library, make_frame
from ._inputs import (
    Choices,
    Data,
    InputStore,
    PathLike,
    Row,
    Schema,
    Sources,
    expand_home,
)
from ._options import Settings, format_options, format_settings
from ._repeat import run_replacing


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
    as_frame: bool = False,
    int8: bool = False,
    settings: Settings | None = None,
    flags: Sequence[str] = (),
    progress: bool = True,
) -> Any:
    """Labels images by the vote of models. Returns a row for each image, in the order of `data`.

    Args:
        data: A folder, a table, one image or a list of them, or a data frame with a column `image`. An image is a
            path, bytes or a PIL image.
        voters: Hub names or folders of models, endpoints, or files or data frames of answers.
        question: What to ask about every image.
        choices: The possible answers. Each is a name, or a list of a name and its synonyms.
        schema: A JSON Schema or a Pydantic model, to read several fields from each image.
        locale: How the numbers and dates of those fields are written, such as "de-DE".
        known_labels: Files, runs or data frames with a person's labels.
        to: A file to write the labels to. You need one to review them, or to resume after an interruption.
            Repeating the call brings it up to date, and keeps your corrections.
        as_frame: Whether to return a data frame instead of a list. If `data` is one, you get a copy of it with the
            new columns.
        int8: Whether to run vision towers in 8 bits, which is about twice as fast on a CPU.
        settings: Configuration keys, such as `{"pool.neighbours": 0}`.
        flags: Any other options of the command, such as `["--workers", "2"]`.
        progress: Whether to show progress. Warnings are always shown.
    """
    if as_frame:
        import_library(data)
    with tempfile.TemporaryDirectory() as scratch:
        output = expand_home(to) or Path(scratch) / "labels.jsonl"
        store = InputStore.beside(output)
        schema_file = store.save_schema(schema)
        options = format_options(
            data=store.save_data(data, has_fields=schema is not None),
            voter=store.save_sources(voters, "voters"),
            question=question,
            choices=store.save_choices(choices),
            schema=schema_file,
            locale=locale,
            known_labels=store.save_sources(known_labels, "known_labels", output=output),
            to=output,
            int8=int8,
            set=format_settings(settings),
        )
        flags = [flag for flag in flags if flag != "--continue"]
        rows = json.loads(_process.run(["label", "--json", "--continue", *options, *flags], progress))["labels"]
    return make_frame(data, rows) if as_frame else rows


def review(labels: PathLike, *, csv: PathLike | None = None, flags: Sequence[str] = (), progress: bool = True) -> None:
    """Lets you correct an output of `label`, or the pseudo-labels of a run.

    The call prints the address of a page, and waits until you press Finish there. With `csv`, it writes the doubtful
    rows to that spreadsheet instead, and reads your answers when you repeat it. Afterwards, repeat the call of `label`
    to get the corrected rows.
    """
    options = format_options(csv=expand_home(csv))
    summary = _process.run(["review", *options, *flags, "--", os.path.expanduser(labels)], progress)
    if progress:
        print(summary, end="", file=sys.stderr)


def answer(
    data: Data,
    *,
    model: PathLike,
    question: str | None = None,
    choices: Choices | None = None,
    schema: Schema | None = None,
    locale: str | None = None,
    short_answers: bool = False,
    as_frame: bool = False,
    int8: bool = False,
    settings: Settings | None = None,
    flags: Sequence[str] = (),
    progress: bool = True,
) -> Any:
    """Returns a model's `response` and `answer` for each row of `data`, or with a schema its fields.

    `model` is a hub name, a model's folder, or a run, which brings its own question and settings. Set `short_answers`
    if the model answers in a few words. The other arguments are those of `label`.
    """
    if as_frame:
        import_library(data)
    with tempfile.TemporaryDirectory() as scratch:
        output = Path(scratch) / "answers.jsonl"
        store = InputStore.beside(output)
        schema_file = store.save_schema(schema)
        options = format_options(
            data=store.save_data(data, has_fields=schema is not None),
            model=expand_home(model),
            question=question,
            choices=store.save_choices(choices),
            schema=schema_file,
            locale=locale,
            short_answers=short_answers,
            to=output,
            int8=int8,
            set=format_settings(settings),
        )
        _process.run(["answer", *options, *flags], progress)
        rows: list[Row] = [json.loads(line) for line in output.read_bytes().splitlines()]
    return make_frame(data, rows) if as_frame else rows


def compare(
    run: PathLike,
    data: Data | None = None,
    *,
    by_labels: bool = False,
    csv: PathLike | None = None,
    step: int | Literal["last", "best"] | None = None,
    int8: bool = False,
    settings: Settings | None = None,
    flags: Sequence[str] = (),
    progress: bool = True,
) -> dict[str, Any]:
    """Measures on held-out `data` whether a run improved its model, and returns the `outcome` with its figures.

    With `by_labels`, the data's column `answer` judges. With `csv`, you judge in that spreadsheet and repeat the
    call. Otherwise the call prints the address of a page, and waits until you have judged there.

    If `data` is a second run, the result has both `runs` and the `settings` in which they differ. The second run has
    their paired difference as `against_first`.
    """
    options = format_options(
        data=InputStore.beside(run).save_data(data, has_fields=by_labels),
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
    step: int | Literal["last", "best"] | None = None,
    links: bool = False,
    flags: Sequence[str] = (),
    progress: bool = True,
) -> Path:
    """Writes a run's model to the folder `to`, and returns that path.

    If `source` is an output of `label`, this writes its labels instead: as a table, as Label Studio's tasks (.json),
    or as class folders with copies of the images or `links` to them. Repeating the call replaces what it wrote, unless
    you have changed that.
    """
    options = format_options(to=expand_home(to), format=format, dtype=dtype, adapter=adapter, step=step, links=links)
    call = ["export", *options, *flags, "--", os.path.expanduser(source)]
    summary = run_replacing(Path(to).expanduser(), call, progress)
    if progress:
        print(summary, end="", file=sys.stderr)
    return Path(to).expanduser()
