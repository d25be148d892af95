"""The folder in which the benchmark works, and the commands that it runs there."""

import json
import os
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

SCHEMA = Path(__file__).resolve().parent / "schema.json"
FIELDS = ["company", "date", "total"]
SMOLVLM = "HuggingFaceTB/SmolVLM-256M-Instruct"
SEEING = ["--int8", "--set", "data.max_tiles=4"]

Table = dict[str, dict[str, Any]]


def read_table(path: Path) -> Table:
    return {line["image"]: line for line in map(json.loads, path.read_text().splitlines())}


def count_child_seconds() -> float:
    """The CPU time of the child processes that have ended."""
    times = os.times()
    return times.children_user + times.children_system


@dataclass
class Work:
    out: Path
    coordinator: Path

    def path(self, split: str, what: str) -> Path:
        return self.out / f"{split}.{what}.jsonl"

    def run(self, result: Path, arguments: list[str | Path]) -> None:
        """Runs a command unless its result exists, and adds its CPU time to seconds.jsonl."""
        if result.exists():
            return
        began = count_child_seconds()
        try:
            subprocess.run([self.coordinator, *arguments], check=True, stdout=sys.stderr)
        finally:
            line = {"result": str(result.relative_to(self.out)), "seconds": count_child_seconds() - began}
            with (self.out / "seconds.jsonl").open("a") as file:
                file.write(json.dumps(line) + "\n")

    def label(self, split: str, what: str, options: list[str]) -> Table:
        to = self.path(split, what)
        self.run(to, ["label", "--data", self.out / split, "--schema", SCHEMA, *options, "--to", to])
        return read_table(to)

    def label_alone(self, split: str) -> Table:
        """SmolVLM's own answers, field by field."""
        return self.label(split, "smolvlm", ["--voter", SMOLVLM, *SEEING])

    def list_voters(self, split: str) -> list[str]:
        """The options that add the OCR's vote to SmolVLM's, whose answers are reused."""
        return ["--voter", str(self.path(split, "ocr")), "--set", f"teacher.run={self.path(split, 'smolvlm')}.run"]

    def label_fused(self, split: str, what: str = "fused") -> Table:
        return self.label(split, what, ["--voter", SMOLVLM, *SEEING, *self.list_voters(split)])
