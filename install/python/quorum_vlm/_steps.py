"""Follows the steps of a run through its file of metrics."""

import json
from collections.abc import Callable
from pathlib import Path

from ._inputs import Row

METRICS = "metrics.jsonl"


def read_steps(run: Path) -> list[Row]:
    file = run / METRICS
    return [json.loads(line) for line in file.read_bytes().splitlines()] if file.exists() else []


class StepFollower:
    """Calls `on_step` with the metrics of each step that the run adds from now on."""

    def __init__(self, run: Path, on_step: Callable[[Row], object]) -> None:
        self.file = run / METRICS
        self.on_step = on_step
        # A killed run may have left half a line.
        self.offset = self.file.read_bytes().rfind(b"\n") + 1 if self.file.exists() else 0

    def poll(self) -> None:
        if not self.file.exists():
            return
        with self.file.open("rb") as metrics:
            # The file is shorter after the run has returned to a checkpoint.
            self.offset = min(self.offset, metrics.seek(0, 2))
            metrics.seek(self.offset)
            lines = [line for line in metrics if line.endswith(b"\n")]
        for line in lines:
            self.offset += len(line)
            if line.startswith(b"{"):
                self.on_step(json.loads(line))
