"""The folder in which the benchmark works, and the commands that it runs there."""

import json
import os
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from questions import Row, read_lines

SMOLVLM = "HuggingFaceTB/SmolVLM-256M-Instruct"
SIGLIP = "google/siglip2-base-patch16-224"
FREE_PORTS = "cluster.listen=127.0.0.1:0;cluster.http=127.0.0.1:0"


def count_child_seconds() -> float:
    """The CPU time of the child processes that have ended."""
    times = os.times()
    return times.children_user + times.children_system


def to_flags(settings: Sequence[str]) -> list[str]:
    return [f"--set={setting}" for setting in settings]


@dataclass
class Work:
    out: Path
    coordinator: Path

    @property
    def data(self) -> Path:
        return self.out / "data"

    def run(self, name: str, arguments: Sequence[str | Path]) -> None:
        """Runs a command unless it has finished before, and adds its CPU time to NAME.seconds."""
        done = self.out / f"{name}.done"
        if done.exists():
            return
        began = count_child_seconds()
        try:
            environment = os.environ | {"QUORUM_SET": FREE_PORTS}
            subprocess.run([self.coordinator, *arguments], check=True, stdout=sys.stderr, env=environment)
        finally:
            with (self.out / f"{name}.seconds").open("a") as file:
                file.write(f"{count_child_seconds() - began:.1f}\n")
        done.touch()

    def count_seconds(self, name: str) -> float:
        return sum(map(float, (self.out / f"{name}.seconds").read_text().split()))

    def train(self, name: str, data: Path, options: Sequence[str]) -> None:
        """Trains without the check for forgetting, so that `check` can be timed alone."""
        common: list[str | Path] = ["--model", SMOLVLM, "--data", data, "--continue", "--out", self.out / name]
        self.run(name, ["train", *common, "--set=forgetting.check=false", *options])

    def check(self, name: str) -> Row:
        """The result of a finished run's check for forgetting."""
        self.run(f"{name}.check", ["resume", self.out / name, "--set=forgetting.check=true"])
        result: Row = json.loads((self.out / name / "report.json").read_text())["forgetting"]
        return result

    def answer(self, name: str, split: str) -> list[str]:
        """The responses of a run's model, or of the start model."""
        model: list[str | Path] = [self.out / name]
        if name == "start":
            model = ["--model", SMOLVLM, "--short-answers", "--set=data.tiles=false"]
        to = self.out / f"{name}.{split}.jsonl"
        if not to.exists():
            self.run(to.stem, ["answer", *model, "--int8", "--data", self.data / f"{split}.jsonl", "--to", to])
        return [row["response"] or "" for row in read_lines(to)]


@dataclass
class ShopWork(Work):
    """Work in which SigLIP 2 teaches the shop photographs."""

    grocery: Path

    def list_voters(self) -> list[str]:
        return ["--voter", SIGLIP, "--choices", str(self.grocery / "choices.txt")]

    def collect_ballots(self) -> Path:
        """Both models vote once on all photographs, and every student reuses their answers."""
        self.train("ballots", self.grocery / "train.jsonl", [*self.list_voters(), "--int8", "--answers-only"])
        return self.out / "ballots"

    def teach(self, name: str, data: Path, recipe: str, settings: Sequence[str] = ()) -> None:
        flags = to_flags([f"teacher.run={self.collect_ballots()}", *settings])
        self.train(name, data, [*self.list_voters(), "--int8", "--recipe", recipe, *flags])
