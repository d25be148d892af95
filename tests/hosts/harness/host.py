"""A machine with its own name, network, processes, disk and home."""

import os
import sys
from pathlib import Path, PurePosixPath

from .namespace import Namespace
from .process import Process

REPOSITORY = Path(__file__).resolve().parents[3]
EXECUTABLES = Path(os.environ.get("QUORUM_BIN", REPOSITORY / "target/release")).resolve()

# Paths as a host sees them.
DISK = PurePosixPath("/srv")
HOME = DISK / "home"
SHARED = DISK / "shared"


class Host:
    def __init__(self, name: str, address: str, all_disks: Path, shared_folder: Path | None) -> None:
        """Without `shared_folder`, the host has an empty folder of its own at `SHARED`."""
        self.name = name
        self.address = address
        self.processes: list[Process] = []
        self._disk = all_disks / name
        for folder in ("home", "tmp", "shared"):
            (self._disk / folder).mkdir(parents=True)
        self._shared_folder = shared_folder or self._disk / "shared"
        self.environment = make_environment()
        isolation = ["--mount", "--uts", "--pid", "--fork", "--mount-proc"]
        boot = ["bash", str(Path(__file__).with_name("boot.sh")), name, str(all_disks), str(self._shared_folder)]
        self.namespace = Namespace(*isolation, *boot)

    def locate(self, path: str | PurePosixPath) -> Path:
        """Where this program finds a file of the host. Relative paths start in the host's home."""
        absolute = HOME / path
        if absolute.is_relative_to(SHARED):
            return self._shared_folder / absolute.relative_to(SHARED)
        return self._disk / absolute.relative_to(DISK)

    def start(self, line: str, terminal: bool = False) -> Process:
        """Starts a shell line in the host's home."""
        isolation = ["--mount", "--uts", f"--pid=/proc/{self.namespace.pid}/ns/pid_for_children"]
        command = self.namespace.enter(*isolation, "env", f"--chdir={HOME}", "sh", "-c", line)
        process = Process(f"`{line}` on {self.name}", command, self.environment, terminal)
        self.processes.append(process)
        return process

    def run(self, line: str) -> str:
        """Returns the output of a shell line, which must succeed."""
        process = self.start(line)
        output = process.finish()
        self.processes.remove(process)
        return output

    def close(self) -> None:
        self.namespace.close()
        for process in self.processes:
            process.wait()


def make_environment() -> dict[str, str]:
    """That of a new login, with Quorum and this Python, whose packages the torch backend needs."""
    python_folder = Path(sys.executable).parent
    environment = {
        "PATH": f"{EXECUTABLES}:{python_folder}:/usr/sbin:/usr/bin:/sbin:/bin",
        "HOME": str(HOME),
        "TMPDIR": str(DISK / "tmp"),
        "TERM": "xterm",
    }
    if "PYTHONPATH" in os.environ:
        environment["PYTHONPATH"] = os.environ["PYTHONPATH"]
    return environment
