"""Calls the user's reward functions for Quorum: reads one group a line, and replies with one line of rewards.

A function may have the signature that EasyR1, verl or TRL gives it. Its parameters' names tell which.
The settings are JSON in the variable QUORUM_REWARD.
"""

from __future__ import annotations

import asyncio
import contextlib
import copy
import functools
import importlib.util
import inspect
import json
import math
import os
import re
import sys
import traceback
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import Any

Json = dict[str, Any]

# The keys under which a dictionary of parts has the reward itself.
TOTAL_KEYS = ("overall", "score", "reward")
# The names by which a function may ask for the ground truth.
TRUTH_NAMES = ("ground_truth", "ground_truths", "solution", "solutions", "answer", "answers")
# What verl passes beside the response.
VERL_NAMES = ("data_source", "ground_truth", "extra_info")
# The names of a first parameter that takes a response's text, or with an `s` all texts of the group.
TEXT_NAMES = ("response", "predict", "predict_str", "prediction", "completion", "text", "output")
# What only TRL passes.
TRL_NAMES = ("prompts", "completions", "completion_ids", "trainer_state", "log_metric", "log_extra")
# Each part becomes a curve.
MOST_PARTS = 256


class RewardError(Exception):
    """A fault of the user's function. Its message continues "the reward function …"."""


class Text(str):
    """A prompt or a completion of data without a column `prompt`, by which TRL would choose between text and messages.

    It is text, but `text[0]["content"]` works too. So functions for either form get what they expect.
    """

    messages: list[Json]

    def __getitem__(self, key: Any) -> str:
        if not isinstance(key, int) or not -len(self.messages) <= key < len(self.messages):
            return super().__getitem__(key)
        character = Character(super().__getitem__(slice(key, key + 1 or None)))
        character.message = self.messages[key]
        return character

    def __iter__(self) -> Iterator[str]:
        return (self[index] if index < len(self.messages) else plain for index, plain in enumerate(str(self)))


class Character(str):
    """A character of a Text, which also has the keys of the message at its position."""

    message: Json

    def __getitem__(self, key: Any) -> Any:
        return self.message[key] if isinstance(key, str) else super().__getitem__(key)

    def __contains__(self, key: Any) -> bool:
        return key in self.message or super().__contains__(key)

    def __getattribute__(self, name: str) -> Any:
        """Lets `isinstance` take it for a dictionary as well as for a string."""
        return dict if name == "__class__" else super().__getattribute__(name)

    def get(self, key: str, default: Any = None) -> Any:
        return self.message.get(key, default)


def make_text(text: str, messages: list[Json]) -> Text:
    made = Text(text)
    made.messages = messages
    return made


@dataclass
class Group:
    """One request of the coordinator."""

    request: Json
    steps: int
    # As rollout.completion_form.
    form: str

    @property
    def texts(self) -> list[str]:
        return [response["text"] for response in self.request["responses"]]

    def copy_row(self) -> Json:
        """The row's columns and ground truth. Each call gets its own copy, since a function may change them."""
        row: Json = copy.deepcopy(self.request["columns"])
        truth = self.request["ground_truth"]
        for name in TRUTH_NAMES:
            if truth is not None and row.get(name) is None:
                row[name] = copy.deepcopy(truth)
        row["ground_truth"] = copy.deepcopy(truth)
        return row

    def choose_form(self) -> str:
        """It stays "auto" if the row has no column `prompt`."""
        prompt = self.request["columns"].get("prompt")
        if self.form != "auto" or prompt is None:
            return self.form
        return "messages" if isinstance(prompt, list) else "text"

    def shape(self, text: str, messages: list[Json]) -> str | list[Json]:
        form = self.choose_form()
        if form == "auto":
            return make_text(text, messages)
        return messages if form == "messages" else text

    def make_prompt(self) -> Any:
        prompt = copy.deepcopy(self.request["columns"].get("prompt"))
        if prompt is not None and isinstance(prompt, list) == (self.choose_form() == "messages"):
            return prompt
        question = self.request["question"].replace("<image>", "")
        system = [{"role": "system", "content": self.request["system"]}] if self.request["system"] else []
        return self.shape(question, [*system, {"role": "user", "content": question}])

    def describe_for_verl(self) -> Json:
        row = self.copy_row()
        extra_info = row.get("extra_info") or copy.deepcopy(self.request["columns"])
        return {**row, "data_source": row.get("data_source"), "extra_info": extra_info}


class Function:
    """One function of the user's, and the way in which it is called."""

    def __init__(self, spec: Json, kwargs: Json) -> None:
        self.name: str = spec["name"]
        self.weight: float = spec["weight"]
        self.title = f"{Path(spec['file']).name}:{self.name}"
        module = import_file(spec["file"])
        function = getattr(module, self.name, None)
        if not callable(function):
            names = [name for name, value in vars(module).items() if inspect.isfunction(value)]
            raise RewardError(f"{self.title} does not exist; that file has: {', '.join(names) or 'no functions'}")
        self.function = make_instance(function, self.title) if inspect.isclass(function) else function

        parameters = inspect.signature(unwrap(self.function)).parameters.values()
        self.takes_any_keyword = any(p.kind is p.VAR_KEYWORD for p in parameters)
        self.parameters = {p.name: p for p in parameters if p.kind not in (p.VAR_KEYWORD, p.VAR_POSITIONAL)}
        self.kwargs = self.select(kwargs)
        # A function from a notebook has no file of its own, and the file that loads it quotes its source.
        self.source = read_source(unwrap(self.function)) or getattr(module, "QUOTED_SOURCES", {}).get(self.name, "")
        self.style = self.find_style(module)
        self.logged: dict[str, list[float]] = {}

    def find_style(self, module: ModuleType) -> str:
        names = list(self.parameters)
        if not names and self.takes_any_keyword:
            return "verl" if "solution_str" in self.source else "trl"
        if any(name in TRL_NAMES for name in names):
            return "trl"
        if "solution_strs" in names:
            return "verl batch"
        if "solution_str" in names or names[:1] == ["data_source"]:
            return "verl"
        if self.takes_any_keyword and re.search(r"""[\[(]["']completion(s|_ids)["']""", self.source):
            return "trl"
        if not names:
            raise RewardError(f"{self.title} takes no arguments; give it a signature of EasyR1, verl or TRL")

        first = self.parameters[names[0]]
        annotation = inspect.formatannotation(first.annotation).strip("'").lower()
        second = self.parameters[names[1]] if len(names) > 1 else None
        takes_truth = second is not None and (second.name in TRUTH_NAMES or self.is_required(second.name))
        if takes_truth or first.name.removesuffix("s") in TEXT_NAMES or annotation in ("str", "list[str]"):
            return "texts" if first.name.endswith("s") or annotation.startswith("list") else "text"
        looks_single = first.name == "reward_input" or annotation.startswith("dict")
        reward_type = getattr(module, "REWARD_TYPE", "sequential" if looks_single else "batch")
        return "easyr1" if reward_type == "sequential" else "easyr1 batch"

    def is_required(self, name: str) -> bool:
        return self.parameters[name].default is inspect.Parameter.empty and name not in self.kwargs

    def takes_column(self, name: str) -> bool:
        """Whether a parameter gets the column of its name. A default, such as `score=1.0`, is not overruled."""
        return name in self.parameters and (self.is_required(name) or name in (*TRUTH_NAMES, *VERL_NAMES))

    def select(self, values: Json) -> Json:
        """Those of the values that the function takes by name."""
        return {name: value for name, value in values.items() if self.takes_any_keyword or name in self.parameters}

    def needs_truth(self, columns: Json) -> bool:
        if self.style == "trl":
            return any(name in TRUTH_NAMES and name not in columns for name in self.parameters)
        if self.style in ("text", "texts"):
            return any(self.is_required(name) or name in TRUTH_NAMES for name in list(self.parameters)[1:2])
        return True

    def list_calls(self, group: Group) -> list[tuple[list[Any], Json]]:
        """The positional and named arguments of each call. One call alone scores the whole group."""
        texts = group.texts
        if self.style == "trl":
            return [([], self.make_trl_arguments(group))]
        if self.style == "verl":
            return [([], self.make_verl_arguments(group, text)) for text in texts]
        if self.style == "verl batch":
            rows = [group.describe_for_verl() for _ in texts]
            return [([], {"solution_strs": texts, **{f"{name}s": [row[name] for row in rows] for name in VERL_NAMES}})]
        if self.style in ("text", "texts"):
            return self.list_text_calls(group)

        inputs = [
            {**group.copy_row(), "response": response["text"], "response_length": response["tokens"]}
            for response in group.request["responses"]
        ]
        return [([one], {}) for one in inputs] if self.style == "easyr1" else [([inputs], {})]

    def list_text_calls(self, group: Group) -> list[tuple[list[Any], Json]]:
        """Older versions of EasyR1, and MM-UPT, pass the text and then the ground truth."""
        names = list(self.parameters)
        rows = [group.copy_row() for _ in group.texts]
        if self.needs_truth({}):
            rows = [{names[1]: row["ground_truth"], **row} for row in rows]
        rows = [{name: row[name] for name in names[1:] if name in row and self.takes_column(name)} for row in rows]
        if self.style == "text":
            return [([text], row) for text, row in zip(group.texts, rows)]
        return [([group.texts], {name: [row[name] for row in rows] for name in rows[0]})]

    def make_verl_arguments(self, group: Group, text: str) -> Json:
        row = group.describe_for_verl()
        named = {name: value for name, value in row.items() if name in VERL_NAMES or self.takes_column(name)}
        return {**named, "solution_str": text}

    def make_trl_arguments(self, group: Group) -> Json:
        request = group.request
        rows = [group.copy_row() for _ in group.texts]
        return {
            **{name: [row[name] for row in rows] for name in rows[0]},
            **{name: [None] * len(rows) for name in self.parameters if name in TRUTH_NAMES and name not in rows[0]},
            "prompts": [group.make_prompt() for _ in rows],
            "completions": [group.shape(text, [{"role": "assistant", "content": text}]) for text in group.texts],
            "completion_ids": request["token_ids"],
            "trainer_state": SimpleNamespace(global_step=request["step"] - 1, max_steps=group.steps),
            "log_metric": lambda name, value: self.logged.setdefault(name, []).append(float(value)),
            "log_extra": lambda *_: None,
        }

    def bind(self, positional: list[Any], named: Json) -> Json:
        """The named arguments of one call, if it has all that the function needs."""
        arguments = {**self.select(named), **self.kwargs}
        for name in list(self.parameters)[len(positional) :]:
            if name not in arguments and self.is_required(name):
                raise RewardError(
                    f"{self.title} takes `{name}`, which is no column of the data; add that column, or give it a "
                    "value in rollout.reward_kwargs"
                )
        return arguments

    def call(self, positional: list[Any], named: Json) -> Any:
        arguments = self.bind(positional, named)
        try:
            result = self.function(*positional, **arguments)
            return get_loop().run_until_complete(result) if inspect.isawaitable(result) else result
        except (Exception, SystemExit) as error:
            may_be_form = self.style == "trl" and isinstance(error, (TypeError, AttributeError))
            advice = f" ({describe_form(named['completions'][0])})" if may_be_form else ""
            raise RewardError(f"{self.title} raised {describe_exception(error)}{advice}") from error

    def score(self, group: Group) -> tuple[list[float | None], dict[str, list[float]]]:
        """Each response's reward, and the values of each named part."""
        self.logged = {}
        results = [self.call(positional, named) for positional, named in self.list_calls(group)]
        if self.style not in ("verl", "easyr1", "text"):
            results = self.unpack(results[0], len(group.texts))
        parts = self.logged
        for result in results:
            for name, value in result.items() if isinstance(result, dict) else ():
                number = to_number(value)
                if name != find_total_key(result) and number is not None:
                    parts.setdefault(str(name), []).append(number)
        return [self.read_reward(result) for result in results], parts

    def unpack(self, result: Any, count: int) -> list[Any]:
        if isinstance(result, (str, dict)) or not hasattr(result, "__len__") or len(result) != count:
            raise RewardError(f"{self.title} returned {result!r:.100}, and not a list with {count} rewards")
        return list(result)

    def read_reward(self, result: Any) -> float | None:
        # In TRL, None says that the function does not apply to this row.
        if result is None and self.style == "trl":
            return None
        reward = to_number(result.get(find_total_key(result)) if isinstance(result, dict) else result)
        if reward is None:
            raise RewardError(
                f"{self.title} returned {result!r:.100}; a reward is a finite number, or a dictionary with one under "
                '"overall" or "score"'
            )
        return reward


@functools.cache
def import_file(file: str) -> ModuleType:
    # At the end of the path, so that a file named math.py does not hide the standard library's.
    sys.path.extend([str(Path(file).parent), os.getcwd()])
    name = f"quorum_reward_{len(sys.modules)}"
    spec = importlib.util.spec_from_file_location(name, file)
    if spec is None or spec.loader is None:
        raise RewardError(f"cannot be imported from {file}")
    module = importlib.util.module_from_spec(spec)
    sys.modules[name] = module
    try:
        spec.loader.exec_module(module)
    except (Exception, SystemExit) as error:
        if isinstance(error, FileNotFoundError) and error.filename == file:
            raise RewardError(f"cannot be found: there is no file {file}") from error
        advice = f"; install it for {sys.executable}" if isinstance(error, ModuleNotFoundError) else ""
        raise RewardError(f"cannot be imported from {file}: {describe_exception(error)}{advice}") from error
    return module


@functools.cache
def get_loop() -> asyncio.AbstractEventLoop:
    """One loop for all calls, since a client that the user's module holds is tied to it."""
    return asyncio.new_event_loop()


def read_source(code: Any) -> str:
    try:
        return inspect.getsource(code)
    except (OSError, TypeError):
        return ""


def make_instance(reward_class: type, title: str) -> Any:
    """ms-swift's rewards are classes whose instances are called."""
    try:
        return reward_class()
    except Exception as error:
        raise RewardError(f"{title} is a class: {describe_exception(error)}; name an instance of it") from error


def unwrap(function: Any) -> Any:
    """The function inside a decorator that hides its signature behind `*args, **kwargs`."""
    inner = [cell.cell_contents for cell in getattr(function, "__closure__", None) or ()]
    functions = [value for value in inner if inspect.isfunction(value) and value is not function]
    parameters = inspect.signature(function).parameters.values()
    is_opaque = all(p.kind in (p.VAR_KEYWORD, p.VAR_POSITIONAL) for p in parameters)
    return unwrap(functions[0]) if is_opaque and len(functions) == 1 else function


def describe_exception(error: BaseException) -> str:
    frames = traceback.extract_tb(error.__traceback__)
    own = [frame for frame in frames if not frame.filename.startswith(("<", sys.prefix, sys.base_prefix))]
    place = f" at {Path(own[-1].filename).name}, line {own[-1].lineno}" if own else ""
    message = " ".join(str(error).split())
    return f"{type(error).__name__}{place}: {message:.300}"


def describe_form(completion: Any) -> str:
    if isinstance(completion, list):
        return "it gets each completion as a list of messages; for strings, set rollout.completion_form=text"
    return "it gets each completion as a string; for lists of messages, set rollout.completion_form=messages"


def find_total_key(result: Json) -> str | None:
    return next((key for key in TOTAL_KEYS if key in result), None)


def to_number(value: Any) -> float | None:
    """Takes booleans and the scalars of NumPy and PyTorch too. None for anything that is no finite number."""
    try:
        number = math.nan if isinstance(value, (str, bytes)) else float(value)
    except (TypeError, ValueError, OverflowError):
        return None
    return number if math.isfinite(number) else None


def score_group(functions: list[Function], group: Group, *, adds_vote: bool) -> Json:
    """The weighted sum of the functions. With several rewards, each is a part too, and prefixes its own parts."""
    totals: list[float | None] = [None] * len(group.texts)
    parts: dict[str, list[float]] = {}
    names = [function.name for function in functions]
    for function in functions:
        rewards, own_parts = function.score(group)
        for index, reward in enumerate(rewards):
            if reward is not None:
                totals[index] = (totals[index] or 0.0) + function.weight * reward
        if len(functions) == 1 and not adds_vote:
            parts = own_parts
            continue
        title = function.name if names.count(function.name) == 1 else function.title.replace(".py:", ".")
        parts[title] = [reward for reward in rewards if reward is not None]
        parts.update({f"{title}/{name}": values for name, values in own_parts.items()})

    means = {name[:80]: to_number(sum(values) / len(values)) for name, values in parts.items() if values}
    finite = [(name, mean) for name, mean in means.items() if mean is not None]
    if len(finite) > MOST_PARTS:
        raise RewardError(f"returned {len(finite)} named parts, and the limit is {MOST_PARTS}")
    return {"rewards": fill_unscored(totals), "parts": dict(finite)}


def fill_unscored(totals: list[float | None]) -> list[float]:
    """A response that no function has scored gets the mean of the others, so its advantage is 0, as in TRL."""
    scored = [total for total in totals if total is not None]
    mean = sum(scored) / len(scored) if scored else 0.0
    return [mean if total is None else total for total in totals]


def load_functions(settings: Json) -> list[Function]:
    functions = [Function(spec, settings["kwargs"]) for spec in settings["functions"]]
    for name in settings["kwargs"]:
        if not any(name in function.kwargs for function in functions):
            raise RewardError(f"has no parameter `{name}`; remove it from rollout.reward_kwargs")
    return functions


def check(settings: Json) -> Json:
    """Checks the functions against a row's columns without calling them, and says what they take."""
    columns = settings["check"]
    response = {"text": "", "tokens": 0}
    request = {"columns": columns, "ground_truth": "", "question": "", "system": None, "step": 1}
    group = Group({**request, "token_ids": [[]], "responses": [response]}, settings["steps"], settings["form"])
    functions = load_functions(settings)
    for function in functions:
        function.bind(*function.list_calls(group)[0])
    return {
        "truth": any(function.needs_truth(columns) for function in functions),
        "completions": any(function.style == "trl" for function in functions),
    }


def main() -> None:
    settings = json.loads(os.environ.pop("QUORUM_REWARD"))
    # The user's code may print or read as it likes, so the protocol moves to other descriptors.
    requests = os.fdopen(os.dup(0), encoding="utf-8")
    replies = os.fdopen(os.dup(1), "w", encoding="utf-8")
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    os.dup2(2, 1)
    sys.stdout = sys.stderr
    sys.dont_write_bytecode = True

    if "keeper" in settings:
        keeper: Json = {"__name__": "quorum_reward_code"}
        exec(compile(settings["keeper"]["source"], "<quorum>", "exec"), keeper)  # noqa: S102
        keeper["keep_sources"](Path(settings["keeper"]["folder"]))

    if "check" in settings:
        try:
            print(json.dumps(check(settings)), file=replies, flush=True)
        except RewardError as error:
            print(f"\nerror: {error}", file=sys.stderr, flush=True)
            os._exit(1)
        # A thread that the user's module has started must not keep this process alive.
        os._exit(0)

    functions: list[Function] = []
    # The run keeps its functions from now on. A fault shows again with the first request, and is reported then.
    with contextlib.suppress(RewardError):
        functions = load_functions(settings)
    for line in requests:
        try:
            functions = functions or load_functions(settings)
            group = Group(json.loads(line), settings["steps"], settings["form"])
            reply = score_group(functions, group, adds_vote=settings["adds_vote"])
        except RewardError as error:
            traceback.print_exc()
            reply = {"function_error": str(error)}
        print(json.dumps(reply), file=replies, flush=True)
    os._exit(0)


if __name__ == "__main__":
    main()
