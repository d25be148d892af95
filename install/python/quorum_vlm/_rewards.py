"""Turns Python callables into a file of reward functions, which a run loads like any other."""

import base64
import inspect
import keyword
import os
import sys
import tomllib
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from ._fingerprint import list_names
from ._inputs import InputStore
from ._process import QuorumError

Reward = str | Callable[..., Any]
Rewards = Reward | Sequence[Reward]

LOADER = """\
# The reward functions of a call of quorum_vlm.
import base64, pickle, sys

sys.path.extend({search_path!r})
QUOTED_SOURCES = {sources!r}
try:
    globals().update(pickle.loads(base64.b64decode({pickled!r})))
except (AttributeError, TypeError, ValueError) as error:
    raise RuntimeError("these functions need the Python that saved them, " + {python!r}) from error
"""


def list_rewards(rewards: Rewards) -> list[Reward]:
    return [rewards] if isinstance(rewards, str) or callable(rewards) else list(rewards)


def save_rewards(store: InputStore, output: Path, rewards: Rewards, weights: Sequence[float] | None) -> list[str]:
    """Returns each reward as `--reward` takes it. The callables replace those of the last call for this `output`.

    Call this before the `store` saves the data, which the functions get as TRL would give it.
    """
    listed = list_rewards(rewards)
    if weights is not None and len(weights) != len(listed):
        raise QuorumError(f"there are {len(listed)} rewards and {len(weights)} reward_weights; give one for each")

    # Beside the vote, Quorum's own grader needs the names of classes.
    names = [reward for reward in listed if isinstance(reward, str) and ".py" not in reward]
    store.keeps_indices = bool(listed) and not names
    file = store.locate_table(output, "rewards.py")
    functions: dict[str, Callable[..., Any]] = {}
    specs = []
    for reward in listed:
        if isinstance(reward, str):
            specs.append(os.path.expanduser(reward))
        elif callable(reward):
            name = choose_name(reward, set(functions))
            functions[name] = reward
            specs.append(f"{file}:{name}")
        else:
            raise QuorumError(f'a reward is a function, "majority" or "FILE.py:FUNCTION", and not {reward!r}')
    if functions:
        store.replace(output, file.name, format_loader(functions))
    if weights is None:
        return specs
    return [spec if weight == 1 else f"{spec}={weight}" for spec, weight in zip(specs, weights, strict=True)]


def inherits_only_functions(model: Path) -> bool:
    """Whether `model` is a run, or a checkpoint of one, that learned from functions without the vote."""
    run = model.parent.parent if model.parent.name == "checkpoints" else model
    file = run / "config.resolved.toml"
    if not file.is_file():
        return False
    rollout = tomllib.loads(file.read_text(encoding="utf-8"))["rollout"]
    return rollout.get("reward") == "function" and all(".py" in spec for spec in rollout["reward_functions"])


def choose_name(function: Any, taken: set[str]) -> str:
    """The name of its curve. A `functools.partial` has that of its function, and an object that of its class."""
    inner = getattr(function, "func", function)
    name: str = getattr(inner, "__name__", type(inner).__name__)
    if not name.isidentifier() or keyword.iskeyword(name):
        name = "reward"
    candidates = (name if number == 1 else f"{name}_{number}" for number in range(1, len(taken) + 2))
    return next(candidate for candidate in candidates if candidate not in taken)


def format_loader(functions: dict[str, Callable[..., Any]]) -> str:
    # Only this needs the package, and a checkout that is imported as it is may lack it.
    import cloudpickle

    try:
        pickled = cloudpickle.dumps(functions)
    except Exception as error:
        raise QuorumError(
            f"the reward functions run in another process, and cannot be sent there: {error}; create such an object, "
            "for example a client or a lock, inside the function that uses it"
        ) from error
    return LOADER.format(
        search_path=[os.path.abspath(folder) for folder in sys.path],
        python=sys.executable,
        sources={name: read_source(function) for name, function in functions.items()},
        pickled=base64.b64encode(pickled).decode(),
    )


def read_source(function: Any) -> str:
    """The text of a callable and of its helpers. The run learns from it how to call the function."""
    inner = getattr(function, "func", function)
    functions = [inner if inspect.isroutine(inner) else type(inner).__call__]
    for caller in functions:
        functions.extend(helper for helper in list_helpers(caller) if helper not in functions)
    return "\n".join(map(read_own_source, functions))


def list_helpers(function: Any) -> list[Any]:
    """The functions that it wraps, and those of its own module that it names."""
    code = getattr(function, "__code__", None)
    if code is None:
        return []
    named = [function.__globals__.get(name) for name in list_names(code)]
    own = [one for one in named if inspect.isfunction(one) and one.__module__ == function.__module__]
    return own + [one for one in inspect.getclosurevars(function).nonlocals.values() if inspect.isfunction(one)]


def read_own_source(function: Any) -> str:
    """Its text, or else the strings in its code."""
    try:
        return inspect.getsource(function)
    except (OSError, TypeError):
        return " ".join(f"[{text!r}]" for text in list_strings(getattr(function, "__code__", None)))


def list_strings(constant: object) -> list[str]:
    if inspect.iscode(constant):
        return [text for inner in constant.co_consts for text in list_strings(inner)]
    return [constant] if isinstance(constant, str) else []
