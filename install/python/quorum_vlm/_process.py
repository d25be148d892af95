"""Runs the `quorum` executable: shows its progress, raises its errors and stops it on Ctrl-C or when Python dies."""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from importlib import metadata
from pathlib import Path
from typing import IO

# How long a command gets to save its work and stop its workers before it is killed.
STOP_SECONDS = 20
KEPT_LINES = 200
ERROR_MARK = "error: "
# The address of a page on which a person must act has its token after this.
PAGE_MARK = "/#"
# Waits for the end of its input, which comes when Python dies. Then it stops process $1, and kills it after $2 seconds.
WATCHER = """
read -r line
kill -TERM "$1" || exit
waited=0
while [ "$waited" -lt "$2" ]; do
    sleep 1
    kill -0 "$1" || exit
    waited=$((waited + 1))
done
kill -KILL "$1"
"""

# Python's ends of the watchers' pipes.
lifelines: set[IO[bytes]] = set()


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


def run(
    arguments: Sequence[str], progress: bool, *, poll: Callable[[], None] = lambda: None, verdict: int | None = None
) -> str:
    """Returns the command's standard output.

    `poll` is called after each of its messages. If it prints a result, the exit status `verdict` is no failure.
    """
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
            # Jupyter forces colours, whose codes would hide the mark of an error.
            env=os.environ | {"PATH": search_path, "NO_COLOR": "1"},
        ) as process:
            try:
                with tie_to_python(process):
                    messages = follow(process, progress, poll)
                    status = process.wait()
            except BaseException:
                stop(process)
                raise
        output.seek(0)
        printed = output.read()
    # If Python ignores SIGCHLD, every child seems to end with 0.
    if signal.getsignal(signal.SIGCHLD) == signal.SIG_IGN and any(line.startswith(ERROR_MARK) for line in messages):
        status = 1
    if status != 0 and not (status == verdict and printed):
        raise QuorumError(describe_failure(messages, printed, status), status)
    return printed


@contextmanager
def tie_to_python(process: subprocess.Popen[str]) -> Iterator[None]:
    """Stops the command if Python dies meanwhile, even by SIGKILL.

    Linux's death signal would need code between fork and exec, which can deadlock if Python has threads, and macOS has
    no such signal. The watcher has its own session, so that Ctrl-C and a closed terminal do not end it first.
    """
    read_end, write_end = os.pipe()
    with open(read_end, "rb", buffering=0) as watched, open(write_end, "wb", buffering=0) as lifeline:
        watcher = subprocess.Popen(
            ["/bin/sh", "-c", WATCHER, "quorum-watcher", str(process.pid), str(STOP_SECONDS)],
            stdin=watched,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            env={"PATH": os.defpath},
            start_new_session=True,
        )
        try:
            lifelines.add(lifeline)
            yield
        finally:
            watcher.kill()
            watcher.wait()
            lifelines.discard(lifeline)


def close_lifelines() -> None:
    """A forked Python, such as a worker of `multiprocessing`, must not hold the pipes open after its parent's death."""
    for lifeline in lifelines:
        lifeline.close()


os.register_at_fork(after_in_child=close_lifelines)


def follow(process: subprocess.Popen[str], progress: bool, poll: Callable[[], None]) -> list[str]:
    """Relays the command's messages until it ends, and returns the last of them."""
    try:
        return relay_messages(process.stderr or [], progress, poll)
    except KeyboardInterrupt:
        # A training run saves its last step, under its own deadline. Another interrupt ends this wait.
        process.send_signal(signal.SIGINT)
        relay_messages(process.stderr or [], progress=True, poll=lambda: None)
        raise


def relay_messages(lines: Iterable[str], progress: bool, poll: Callable[[], None]) -> list[str]:
    """Copies messages to Python's own stream, which a notebook shows, and returns the last of them."""
    kept: deque[str] = deque(maxlen=KEPT_LINES)
    for line in lines:
        kept.append(line.rstrip())
        is_important = "warning" in line or " WARN " in line or PAGE_MARK in line
        if (progress or is_important) and not line.startswith(ERROR_MARK):
            print(line, end="", file=sys.stderr, flush=True)
        poll()
    poll()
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
