"""The commands that preview, train and evaluate. `quorum COMMAND --help` explains their arguments."""

# Lets `help` show the names of the types instead of their long definitions.
from __future__ import annotations

import json
import sys
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Literal

from . import _process
from ._frames import import_library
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
from ._rewards import Rewards, inherits_only_functions, save_rewards
from ._same_call import check_same_call
from ._steps import StepFollower, read_steps

# The exit statuses of a plan that has mistakes, and of a probe that finds training hopeless.
HAS_MISTAKES = 1
HOPELESS = 3


def train(
    data: Data,
    *,
    model: PathLike,
    out: PathLike,
    test: Data | None = None,
    rewards: Rewards = (),
    reward_weights: Sequence[float] | None = None,
    learning_rate: float | None = None,
    epochs: float | None = None,
    steps: int | None = None,
    seed: int | None = None,
    on_step: Callable[[Row], object] | None = None,
    as_frame: bool = False,
    recipe: str | None = None,
    question: str | None = None,
    short_answers: bool = False,
    choices: Choices | None = None,
    schema: Schema | None = None,
    locale: str | None = None,
    voters: Sources = (),
    known_labels: Sources = (),
    workers: int | None = None,
    int8: bool = False,
    settings: Settings | None = None,
    flags: Sequence[str] = (),
    progress: bool = True,
) -> Any:
    """Trains `model`, and returns the run's report. Repeating the same call resumes the run in `out`.

    Args:
        data: The questions: a path, a list of rows, a data frame, or a data set of Hugging Face's `datasets`.
        model: A hub name, a model's folder, or a run to go on from.
        out: The run's directory.
        test: Labelled data on which the gain is measured.
        rewards: Functions as TRL, EasyR1 or verl take them, or names such as "majority". Without any, the model learns
            from its own vote.
        reward_weights: One weight for each reward.
        on_step: Is called with the metrics of each new step. An exception in it stops the run.
        as_frame: Whether to return a data frame with the metrics of each step instead of the report.
        recipe: A training method. Without it, a short trial chooses the settings, and voters imply "ensemble_replay".
        short_answers: Whether to ask the bare question.
        workers: The number of rollout workers to start, by default one.

    The other arguments are those of `label`. The report is empty if a flag such as `--answers-only` stops the run
    before it trains.
    """
    library = import_library(data) if as_frame else None
    run = Path(out).expanduser()
    store = InputStore.beside(run)
    optional = {
        "test": test,
        "reward_weights": reward_weights,
        "learning_rate": learning_rate,
        "epochs": epochs,
        "steps": steps,
        "seed": seed,
        "recipe": recipe,
        "question": question,
        "short_answers": short_answers or None,
        "choices": choices,
        "schema": schema,
        "locale": locale,
        "voters": None if isinstance(voters, tuple | list) and not voters else voters,
        "known_labels": None if isinstance(known_labels, tuple | list) and not known_labels else known_labels,
        "int8": int8 or None,
    }
    given = [name for name, value in optional.items() if value is not None]
    given += [setting.partition("=")[0] for setting in format_settings(settings)]
    check_same_call(store, run, given, rewards)
    schema_file = store.save_schema(schema)
    reward = save_rewards(store, run, rewards, reward_weights)
    if not reward and not recipe and not voters:
        store.keeps_indices = inherits_only_functions(Path(model).expanduser())
    options = format_options(
        data=store.save_data(data, has_fields=schema is not None, run=run),
        model=expand_home(model),
        out=run,
        question=question,
        choices=store.save_choices(choices),
        schema=schema_file,
        locale=locale,
        voter=store.save_sources(voters, "voters", run=run),
        known_labels=store.save_sources(known_labels, "known_labels", run=run),
        recipe=recipe,
        reward=reward,
        learning_rate=learning_rate,
        epochs=epochs,
        steps=steps,
        seed=seed,
        short_answers=short_answers,
        workers=workers,
        test=store.save_data(test, has_fields=schema is not None, run=run),
        int8=int8,
        set=format_settings(settings),
    )
    poll = StepFollower(run, on_step).poll if on_step else lambda: None
    summary = _process.run(["train", "--continue", *options, *flags], progress, poll=poll)
    if progress:
        print(summary, end="", file=sys.stderr)
    if library:
        return library.DataFrame(read_steps(run))
    file = run / "report.json"
    return json.loads(file.read_bytes()) if file.exists() else {}


def eval(
    test: Data,
    *,
    model: PathLike,
    step: int | Literal["last", "best"] | None = None,
    as_frame: bool = False,
    question: str | None = None,
    short_answers: bool = False,
    choices: Choices | None = None,
    schema: Schema | None = None,
    locale: str | None = None,
    int8: bool = False,
    settings: Settings | None = None,
    flags: Sequence[str] = (),
    progress: bool = True,
) -> Any:
    """Returns the accuracy of `model` on the labelled `test`, or with `as_frame` the result for each question.

    `model` is a hub name, a model's folder, or a run, of which `step` chooses a checkpoint. The other arguments are
    those of `train`.
    """
    library = import_library(test) if as_frame else None
    with tempfile.TemporaryDirectory() as scratch:
        output = Path(scratch) / "graded.jsonl"
        store = InputStore.beside(output)
        schema_file = store.save_schema(schema)
        options = format_options(
            test=store.save_data(test, has_fields=schema is not None),
            step=step,
            question=question,
            short_answers=short_answers,
            choices=store.save_choices(choices),
            schema=schema_file,
            locale=locale,
            to=output if as_frame else None,
            int8=int8,
            set=format_settings(settings),
        )
        source = [f"--model={expand_home(model)}"] if step is None else ["--", str(expand_home(model))]
        printed = _process.run(["eval", "--json", *options, *flags, *source], progress)
        if library:
            return library.DataFrame([json.loads(line) for line in output.read_bytes().splitlines()])
    return json.loads(printed)


def probe(
    data: Data,
    *,
    model: PathLike,
    prompts: int | None = None,
    as_frame: bool = False,
    recipe: str | None = None,
    question: str | None = None,
    short_answers: bool = False,
    int8: bool = False,
    settings: Settings | None = None,
    flags: Sequence[str] = (),
    progress: bool = True,
) -> Any:
    """Samples votes on some `prompts`, and returns whether they give a training signal and what `train` would choose.

    With `as_frame`, the result is a data frame of one row. The other arguments are those of `train`.
    """
    library = import_library(data) if as_frame else None
    with tempfile.TemporaryDirectory() as scratch:
        options = format_options(
            data=InputStore.beside(Path(scratch) / "probe").save_data(data),
            model=expand_home(model),
            prompts=prompts,
            recipe=recipe,
            question=question,
            short_answers=short_answers,
            int8=int8,
            set=format_settings(settings),
        )
        result = json.loads(_process.run(["probe", "--json", *options, *flags], progress, verdict=HOPELESS))
    return library.DataFrame([flatten(result)]) if library else result


def plan(
    data: Data,
    *,
    model: PathLike,
    test: Data | None = None,
    rewards: Rewards = (),
    reward_weights: Sequence[float] | None = None,
    learning_rate: float | None = None,
    epochs: float | None = None,
    steps: int | None = None,
    seed: int | None = None,
    as_frame: bool = False,
    recipe: str | None = None,
    question: str | None = None,
    short_answers: bool = False,
    workers: int | None = None,
    int8: bool = False,
    settings: Settings | None = None,
    flags: Sequence[str] = (),
    progress: bool = True,
) -> Any:
    """Returns the time and the memory that `train` would need, and the `mistakes` that would keep it from starting.

    With `as_frame`, the result is a data frame of one row. The other arguments are those of `train`.
    """
    library = import_library(data) if as_frame else None
    with tempfile.TemporaryDirectory() as scratch:
        output = Path(scratch) / "plan"
        store = InputStore.beside(output)
        reward = save_rewards(store, output, rewards, reward_weights)
        options = format_options(
            data=store.save_data(data),
            model=expand_home(model),
            test=store.save_data(test),
            recipe=recipe,
            reward=reward,
            learning_rate=learning_rate,
            epochs=epochs,
            steps=steps,
            seed=seed,
            question=question,
            short_answers=short_answers,
            workers=workers,
            int8=int8,
            set=format_settings(settings),
        )
        result = json.loads(_process.run(["plan", "--json", *options, *flags], progress, verdict=HAS_MISTAKES))
    return library.DataFrame([flatten(result)]) if library else result


def flatten(result: Row, prefix: str = "") -> Row:
    """Joins the keys of nested dictionaries with dots."""
    flat: Row = {}
    for key, value in result.items():
        flat |= flatten(value, f"{prefix}{key}.") if isinstance(value, dict) else {prefix + key: value}
    return flat
