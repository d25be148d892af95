"""A network namespace that lives as long as the process that holds it."""

import select
import subprocess

from .waiting import TIMEOUT


class Namespace:
    """The holder ends when its input closes, so nothing is left behind even if this program is killed."""

    def __init__(self, *holder: str) -> None:
        """`holder` is further options of `unshare`, and a command that prints a line and then reads its input."""
        self._holder = subprocess.Popen(
            ["unshare", "--net", *holder], stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True
        )
        self.pid = self._holder.pid
        # Until it has printed, the holder may still be in the machine's own network.
        await_line(self._holder, "a new namespace, which needs root")

    def enter(self, *command: str) -> list[str]:
        """Wraps a command so that it has this namespace's network, and the machine's files."""
        return ["nsenter", f"--target={self.pid}", "--net", *command]

    def configure(self, *lines: str) -> str:
        """Runs shell lines in this namespace's network, and returns their output."""
        script = "\n".join(lines)
        command = self.enter("sh", "-ec", script)
        done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)
        assert done.returncode == 0, f"{script}\n{done.stderr}"
        return done.stdout

    def close(self) -> None:
        self._holder.communicate(timeout=TIMEOUT)


def await_line(process: subprocess.Popen[bytes], what: str) -> None:
    """Waits for the line with which a helper process says that it is ready."""
    assert process.stdout
    readable, _, _ = select.select([process.stdout], [], [], TIMEOUT)
    line = process.stdout.readline() if readable else b""
    assert line, f"could not set up {what}"
