"""Makes sure that a repeated call of `train` asks for the run that it resumes.

The command line refuses a setting with another value. It cannot tell that an argument is gone, or a function edited.
"""

import json
from pathlib import Path

from ._fingerprint import fingerprint
from ._inputs import InputStore
from ._process import QuorumError
from ._rewards import Rewards, list_rewards

RECORD = "call.json"
# These settings describe the machine, and may differ each time.
FREE_SETTINGS = ("cluster.", "cache.", "learner.threads")


def check_same_call(store: InputStore, run: Path, given: list[str], rewards: Rewards) -> None:
    """Records a new run's call, or compares the call with that record. `given` names its arguments and settings."""
    given = [name for name in given if not name.startswith(FREE_SETTINGS)]
    functions = [[name_reward(reward), fingerprint(reward)] for reward in list_rewards(rewards)]
    record = store.locate_table(run, RECORD)
    if (run / "ledger.db").exists() and record.exists():
        first = json.loads(record.read_bytes())
        differences = [f"it lacks {name}" for name in first["given"] if name not in given]
        code = run / "reward-code"
        # A function that has stopped the run must be repairable.
        if not (code / ".failed").exists():
            differences += compare_names(first["functions"], functions)
            if code.is_dir() and functions and not differences:
                differences += compare_functions(first["functions"], functions)
                differences += list_edited_files(code, store.locate_table(run, "rewards.py"))
        if differences:
            raise QuorumError(
                f"this call differs from the one that began the run in {run}: {', and '.join(differences)}; choose "
                f"another `out`, or go on with that run as it is: quorum resume {run}"
            )
        given = first["given"]
    store.replace(run, RECORD, json.dumps({"given": given, "functions": functions}))


def name_reward(reward: object) -> str:
    inner = getattr(reward, "func", reward)
    return inner if isinstance(inner, str) else getattr(inner, "__name__", type(inner).__name__)


def compare_names(first: list[list[str]], now: list[list[str]]) -> list[str]:
    first_names = [name for name, _ in first]
    names = [name for name, _ in now]
    return [] if names == first_names else [f"its rewards are {names}, and the run's {first_names}"]


def compare_functions(first: list[list[str]], now: list[list[str]]) -> list[str]:
    changed = [name for (name, digest), (_, first_digest) in zip(now, first, strict=True) if digest != first_digest]
    return [f"the reward {name} has changed, or a value or function that it uses" for name in changed]


def list_edited_files(code: Path, loader: Path) -> list[str]:
    """`code` holds the run's copies under their absolute paths. The `loader` of callables is written at each call."""
    edited = []
    for copy in sorted(code.rglob("*.py")):
        original = "/" / copy.relative_to(code)
        is_loader = original.resolve() == loader.resolve()
        if not is_loader and original.is_file() and original.read_bytes() != copy.read_bytes():
            edited.append(f"{original} has changed")
    return edited
