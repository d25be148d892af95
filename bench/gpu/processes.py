"""Ends every process of a trial. Quorum's children lead their own process groups, but stay in the trial's session."""

import os
import signal
import time
from contextlib import suppress
from pathlib import Path

EXIT_SECONDS = 60


def kill_session(session: int) -> None:
    """Returns once the processes have freed their memory, so that the next trial finds an empty card."""
    deadline = time.monotonic() + EXIT_SECONDS
    while (running := list_running(session)) and time.monotonic() < deadline:
        for process in running:
            with suppress(ProcessLookupError):
                os.kill(process, signal.SIGKILL)
        time.sleep(0.1)


def list_running(session: int) -> list[int]:
    running = []
    for folder in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if os.getsid(int(folder.name)) == session and has_live_thread(folder):
                running.append(int(folder.name))
    return running


def has_live_thread(process: Path) -> bool:
    """A process counts as a zombie as soon as its first thread does, while the last one may still free the memory."""
    return any("State:\tZ" not in (thread / "status").read_text() for thread in (process / "task").iterdir())
