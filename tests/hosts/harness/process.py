"""A command whose output, in a pipe or on a terminal, is collected while it runs."""

import os
import pty
import re
import signal
import subprocess
import termios
import threading
from collections.abc import Callable
from contextlib import suppress

from .waiting import TIMEOUT, Found, wait_for

ESCAPE_SEQUENCE = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")
# Rows and columns. Join lines are wider, so wrapping would break them.
TERMINAL_SIZE = (24, 80)


class Process:
    def __init__(self, title: str, command: list[str], environment: dict[str, str], terminal: bool) -> None:
        self.title = title
        self._received = bytearray()
        ours, theirs = pty.openpty() if terminal else os.pipe()
        if terminal:
            termios.tcsetwinsize(theirs, TERMINAL_SIZE)
        self._child = subprocess.Popen(
            command, env=environment, stdin=subprocess.DEVNULL, stdout=theirs, stderr=theirs, start_new_session=True
        )
        os.close(theirs)
        self._reader = threading.Thread(target=self._collect, args=(ours,), daemon=True)
        self._reader.start()

    def _collect(self, descriptor: int) -> None:
        # A terminal reports its end as an error.
        with suppress(OSError):
            while chunk := os.read(descriptor, 65536):
                self._received += chunk
        os.close(descriptor)

    @property
    def output(self) -> str:
        """Standard output and standard error so far, as plain lines."""
        text = bytes(self._received).decode(errors="replace")
        text = ESCAPE_SEQUENCE.sub("", text)
        return re.sub(r"\r+\n?", "\n", text)

    def is_running(self) -> bool:
        """Stays true until all of the output has been read."""
        return self._child.poll() is None or self._reader.is_alive()

    def wait(self, seconds: float = TIMEOUT) -> int:
        """Returns the exit status."""
        wait_for(f"the end of {self.title}", lambda: not self.is_running(), seconds, pause=0.02)
        return self._child.returncode

    def finish(self, seconds: float = TIMEOUT) -> str:
        """Returns the output, and fails unless the command succeeds."""
        status = self.wait(seconds)
        assert status == 0, f"{self.title} exited with {status}:\n{self.output[-3000:]}"
        return self.output

    def run_until(self, what: str, look: Callable[[], Found | None], seconds: float = TIMEOUT) -> Found:
        """Like `wait_for`, but fails as soon as the command has ended."""

        def look_while_running() -> Found | None:
            was_running = self.is_running()
            found = look()
            assert found or was_running, f"{self.title} ended before {what}:\n{self.output[-3000:]}"
            return found

        return wait_for(what, look_while_running, seconds)

    def expect(self, pattern: str, seconds: float = TIMEOUT) -> re.Match[str]:
        """Waits until the output matches a regular expression."""
        return self.run_until(f"the output {pattern!r}", lambda: re.search(pattern, self.output), seconds)

    def kill(self) -> None:
        if self._child.poll() is None:
            os.killpg(self._child.pid, signal.SIGKILL)
        self.wait()
