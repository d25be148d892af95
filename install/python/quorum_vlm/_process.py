"""Runs the `quorum` executable: shows its progress, raises its errors and stops it on Ctrl-C."""

import os
import shutil
import subprocess
import sys
import tempfile
from collections import deque
from collections.abc import Iterable, Sequence
from importlib import metadata
from pathlib import Path

# How long a command gets to save its work and stop its workers before it is killed.
STOP_SECONDS = 20
KEPT_LINES = 200
ERROR_MARK = "error: "
# The address of a page on which a person must act has its token after this.
PAGE_MARK = "/#"


class QuorumError(RuntimeError):
    """A command failed. The message is Quorum's own, and `status` is the exit status."""

    def __init__(self, message: str, status: int = 1) -> None:
        super().__init__(message)
        self.status = status


def find_executable() -> Path:
    """The `quorum` that was installed with this package, even if its environment is not activated."""
    if folder := os.environ.get("QUORUM_BIN"):
        return Path(folder) / "quorum"
    for distribution in metadata.distributions(name="quorum-vlm"):
        for file in distribution.files or []:
            if file.name == "quorum" and Path(file.locate()).is_file():
                return Path(file.locate())
    if on_path := shutil.which("quorum"):
        return Path(on_path)
    raise QuorumError("cannot find the quorum executable; install the wheel again, or set QUORUM_BIN to its folder")


def run(arguments: Sequence[str], progress: bool) -> str:
    """Returns the command's standard output."""
    # The torch backend starts `python3`, which must be the one that has this package.
    search_path = os.pathsep.join([str(Path(sys.executable).parent), os.environ.get("PATH", os.defpath)])
    # Standard output goes to a file, so that a long result cannot block the command while its messages are read.
    with tempfile.TemporaryFile("w+", encoding="utf-8") as output:
        with subprocess.Popen(
            [find_executable(), *arguments],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.PIPE,
            encoding="utf-8",
            errors="replace",
            env=os.environ | {"PATH": search_path},
        ) as process:
            try:
                messages = relay_messages(process.stderr or [], progress)
                status = process.wait()
            except BaseException:
                stop(process)
                raise
        output.seek(0)
        printed = output.read()
    if status != 0:
        raise QuorumError(describe_failure(messages, printed, status), status)
    return printed


def relay_messages(lines: Iterable[str], progress: bool) -> list[str]:
    """Copies messages to Python's own stream, which a notebook shows, and returns the last of them."""
    kept: deque[str] = deque(maxlen=KEPT_LINES)
    for line in lines:
        kept.append(line.rstrip())
        is_important = "warning" in line or " WARN " in line or PAGE_MARK in line
        if (progress or is_important) and not line.startswith(ERROR_MARK):
            print(line, end="", file=sys.stderr, flush=True)
    return list(kept)


def stop(process: subprocess.Popen[str]) -> None:
    """Asks the command to stop, and kills it if it does not. Its workers end with it either way."""
    process.terminate()
    try:
        # The pipe closes once the command and the runs that it started have all ended.
        process.communicate(timeout=STOP_SECONDS)
    except subprocess.TimeoutExpired:
        pass
    finally:
        process.kill()
        process.wait()


def describe_failure(messages: list[str], printed: str, status: int) -> str:
    for index, line in enumerate(messages):
        if line.startswith(ERROR_MARK):
            error = "\n".join(text.removeprefix(ERROR_MARK) for text in messages[index:])
            return error.partition("\n\nUsage:")[0].partition("\n\nFor more information")[0]
    # A run that its sentinel has stopped explains why in its report.
    details = printed.strip() or "\n".join(messages[-3:])
    return f"quorum ended with status {status}\n{details}"
