"""MM-UPT and its variants with SmolVLM-256M on ScienceQA and ChartQA, with `quorum` on the PATH.

    python3 bench/public/run.py DATA orders             # ScienceQA's vote across orders, before any training
    python3 bench/public/run.py DATA scienceqa chartqa  # tuning, then three seeds and two controls of each

DATA has the folders `scienceqa` and `chartqa`, each with `train.jsonl` and `test.jsonl`. The variant is the start
model's vote across the orders of the options for ScienceQA, and each group's vote across views for ChartQA. Its rate is
chosen by training on one part of the training questions and measuring another. The controls are plain MM-UPT and true
labels, at the same rate. Accuracy is greedy, and with options it is the mean over their rotations. Intervals are 95 %
bootstrap intervals over the questions, paired with the start model.

The same command resumes. It writes every result to OUT/public-NAME.csv.
"""

import argparse
import csv
import json
import os
import random
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from statistics import mean
from typing import Any

from question_sets import Question, is_right, read_questions, write_rows

MODEL = "HuggingFaceTB/SmolVLM-256M-Instruct"
RATES = ["2e-4", "5e-4"]
SEEDS = [1, 2, 3]
TUNING_SEED = 101
TUNING_QUESTIONS = 128
"""Tuning trains on this many training questions, and measures the next as many."""
CHART_QUESTIONS = 256
"""Each view of each chart passes the vision tower once for every seed, so only this many are trained on."""
RESAMPLES = 10_000

COMMON = ["cluster.listen=127.0.0.1:0", "cluster.http=127.0.0.1:0", "data.image_root=/"]
TRAINING = ["run.epochs=1", "forgetting.check=false", "sentinel.drift=false", "objective.skip_flat_groups=true"]
TRAINING += ["sentinel.on_trip=note"]
PLAIN = ["view.count=1"]
VARIANTS = {
    "scienceqa": ["view.count=1", "view.rotate_options=true", "teacher.samples=60", "teacher.temperature=0.7"],
    "chartqa": [],
}
"""Each changes the recipe `mm_upt_views`."""


@dataclass
class Workspace:
    """A folder of runs and answers, in which each command runs once."""

    out: Path

    def run(self, name: str, arguments: list[str], settings: list[str]) -> None:
        """Runs `quorum` unless it has finished before, and adds its CPU time to NAME.seconds."""
        done = self.out / f"{name}.done"
        if done.exists():
            return
        began = os.times()
        try:
            flags = [f"--set={setting}" for setting in COMMON + settings]
            subprocess.run(["quorum", *arguments, *flags], check=True, stdout=sys.stderr)
        finally:
            ended = os.times()
            seconds = ended.children_user + ended.children_system - began.children_user - began.children_system
            with (self.out / f"{name}.seconds").open("a") as file:
                file.write(f"{seconds:.0f}\n")
        done.touch()

    def train(self, name: str, questions: list[Question], settings: list[str]) -> Path:
        data = self.out / f"{name}.train.jsonl"
        write_rows(data, questions, labelled="rollout.reward=ground_truth" in settings)
        run = self.out / name
        arguments = ["train", str(data), f"--model={MODEL}", "--int8", "--recipe=mm_upt_views"]
        self.run(name, [*arguments, "--continue", f"--out={run}"], TRAINING + settings)
        return run

    def answer(self, name: str, data: Path, run: Path | None, options: list[str]) -> list[dict[str, Any]]:
        """The rows that `quorum answer` writes for a run's model, or for the start model."""
        answers = self.out / f"{name}.answers.jsonl"
        model = [str(run)] if run else [f"--model={MODEL}", "--short-answers", "--set=data.tiles=false"]
        self.run(f"{name}.answers", ["answer", *model, "--int8", f"--data={data}", f"--to={answers}", *options], [])
        return [json.loads(line) for line in answers.read_text().splitlines()]

    def score(self, name: str, questions: list[Question], run: Path | None) -> list[float]:
        """Each question's greedy accuracy, as the mean over its orders."""
        data = self.out / f"{name}.questions.jsonl"
        write_rows(data, questions, all_orders=True)
        rows = iter(self.answer(name, data, run, []))
        return [mean(is_right(one, prompt, next(rows)["answer"]) for prompt in one.prompts) for one in questions]

    def count_hours(self) -> float:
        return sum(float(line) for file in self.out.glob("*.seconds") for line in file.read_text().split()) / 3600


def compare(before: list[float], after: list[float]) -> dict[str, Any]:
    changes = [new - old for old, new in zip(before, after, strict=True)]
    draw = random.Random(0)
    means = sorted(sum(draw.choices(changes, k=len(changes))) / len(changes) for _ in range(RESAMPLES))
    shares = {
        "before": mean(before),
        "after": mean(after),
        "gain": mean(changes),
        "low": means[RESAMPLES // 40],
        "high": means[-RESAMPLES // 40],
    }
    return {"n": len(changes)} | {name: round(100 * share, 1) for name, share in shares.items()}


class ResultTable:
    """Prints each result, and keeps a file of all so far."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.rows: list[dict[str, Any]] = []

    def add(self, row: dict[str, Any]) -> None:
        print(row, flush=True)
        self.rows.append(row)
        with self.path.open("w") as file:
            table = csv.DictWriter(file, row.keys(), lineterminator="\n")
            table.writeheader()
            table.writerows(self.rows)


def measure_orders(work: Workspace, data: Path) -> None:
    """Compares the start model's vote across orders with its greedy answer."""
    table = ResultTable(work.out / "public-orders.csv")
    for split in ("train", "test"):
        questions = read_questions(data, "scienceqa", split)
        greedy = work.score(f"scienceqa-start-{split}", questions, None)
        rows_file = work.out / f"orders-{split}.jsonl"
        write_rows(rows_file, questions)
        options = ["--samples=60", "--set=eval.temperature=0.7", "--set=view.rotate_options=true"]
        rows = work.answer(f"orders-{split}", rows_file, None, options)
        votes = [float(is_right(one, one.prompts[0], row["vote"])) for one, row in zip(questions, rows, strict=True)]
        table.add({"questions": split} | compare(greedy, votes))


def measure_training(work: Workspace, data: Path, name: str) -> None:
    table = ResultTable(work.out / f"public-{name}.csv")
    splits = {split: read_questions(data, name, split) for split in ("train", "test")}
    if name == "chartqa":
        splits["train"] = splits["train"][:CHART_QUESTIONS]
    start = {split: work.score(f"{name}-start-{split}", questions, None) for split, questions in splits.items()}

    gains = {}
    validation = slice(TUNING_QUESTIONS, 2 * TUNING_QUESTIONS)
    for rate in RATES:
        settings = [*VARIANTS[name], f"optim.learning_rate={rate}", f"run.seed={TUNING_SEED}"]
        run = work.train(f"{name}-tuning-{rate}", splits["train"][:TUNING_QUESTIONS], settings)
        result = compare(start["train"][validation], work.score(run.name, splits["train"][validation], run))
        table.add({"method": "tuning", "rate": rate, "seed": TUNING_SEED, "questions": "validation"} | result)
        gains[rate] = result["gain"]
    rate = max(RATES, key=gains.__getitem__)

    methods = {
        "variant": (VARIANTS[name], SEEDS),
        "plain": (PLAIN, SEEDS[:1]),
        "labels": ([*VARIANTS[name], "teacher.samples=0", "rollout.reward=ground_truth"], SEEDS[:1]),
    }
    for method, (settings, seeds) in methods.items():
        scores: dict[str, list[list[float]]] = {split: [] for split in splits}
        for seed in seeds:
            own = [*settings, f"optim.learning_rate={rate}", f"run.seed={seed}"]
            run = work.train(f"{name}-{method}-{seed}", splits["train"], own)
            for split, questions in splits.items():
                scores[split].append(work.score(f"{run.name}-{split}", questions, run))
                result = compare(start[split], scores[split][-1])
                table.add({"method": method, "rate": rate, "seed": seed, "questions": split} | result)
        for split in splits if len(seeds) > 1 else []:
            result = compare(start[split], [mean(by_seed) for by_seed in zip(*scores[split], strict=True)])
            table.add({"method": method, "rate": rate, "seed": "mean", "questions": split} | result)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("data", type=Path)
    parser.add_argument("parts", nargs="+", choices=["orders", *VARIANTS])
    parser.add_argument("--out", type=Path, default=Path("runs/public"))
    arguments = parser.parse_args()
    arguments.out.mkdir(parents=True, exist_ok=True)
    work = Workspace(arguments.out)
    for part in arguments.parts:
        if part == "orders":
            measure_orders(work, arguments.data)
        else:
            measure_training(work, arguments.data, part)
    print(f"{work.count_hours():.1f} CPU-hours so far")


if __name__ == "__main__":
    main()
