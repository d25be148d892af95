"""A run of Quorum whose logs are copied to the working directory while it goes, so that a deadline loses none."""

import json
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

POLL_SECONDS = 0.5
COPIED = ["logs/*.log", "*.jsonl", "report.json", "config.resolved.toml"]


class WatchedRun:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        shutil.rmtree(folder, ignore_errors=True)

    def read_rows(self, name: str) -> list[dict[str, Any]]:
        """The complete lines of one of the run's files."""
        file = self.folder / name
        lines = file.read_text().split("\n")[:-1] if file.exists() else []
        return [json.loads(line) for line in lines]

    def run_to_end(self, *arguments: str) -> None:
        if status := self._watch(lambda: False, arguments):
            sys.exit(f"quorum ended with status {status}")

    def run_until(self, is_done: Callable[[], bool], *arguments: str) -> None:
        """Kills the coordinator, whose children must then end by themselves."""
        if (status := self._watch(is_done, arguments)) is not None:
            sys.exit(f"quorum ended too early, with status {status}")

    def _watch(self, is_done: Callable[[], bool], arguments: tuple[str, ...]) -> int | None:
        print("quorum", *arguments, flush=True)
        began = time.monotonic()
        with subprocess.Popen(["quorum", *arguments, "--progress=plain"]) as quorum:
            try:
                while quorum.poll() is None and not is_done():
                    self._copy_logs()
                    time.sleep(POLL_SECONDS)
                return quorum.returncode
            finally:
                quorum.kill()
                self._copy_logs()
                print(f"that took {time.monotonic() - began:.0f} s", flush=True)

    def _copy_logs(self) -> None:
        for pattern in COPIED:
            for file in self.folder.glob(pattern):
                with suppress(FileNotFoundError):
                    shutil.copy(file, file.name)
