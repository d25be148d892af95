"""Measures the preset `digits-mm-upt`, with `quorum` on the PATH.

    python3 bench/miniature/preset.py validation    # the candidates for its settings
    python3 bench/miniature/preset.py test          # the preset and its controls, over five seeds

The same command resumes. It prints each variant's mean gain, and writes all runs to OUT/digits-mm-upt-SPLIT.csv.
"""

import argparse
import csv
import json
import statistics
import subprocess
from pathlib import Path

LABELS = Path(__file__).parents[2] / "assets/data/unlabelled.labels.jsonl"
TRAINING_ROWS = 2048
SEEDS = {"validation": [101, 102], "test": [1, 2, 3, 4, 5]}
# Evaluation changes no weight, so these runs leave out what the gain does not need.
COMMON = ["eval.every=0", "eval.samples=1", "cluster.listen=127.0.0.1:0", "cluster.http=127.0.0.1:0"]


def list_candidates() -> dict[str, list[str]]:
    return {
        f"{steps}-steps-at-{rate}": [f"run.steps={steps}", f"optim.learning_rate={rate}"]
        for steps in (32, 48)
        for rate in ("5e-5", "1e-4")
    }


def list_controls(out: Path) -> dict[str, list[str]]:
    labels = out / "labels.jsonl"
    labels.write_text("".join(LABELS.read_text().splitlines(keepends=True)[:TRAINING_ROWS]))
    return {
        "preset": [],
        "no-views": ["view.count=1"],
        "true-labels": ["rollout.reward=ground_truth", f"data.train_labels={labels}"],
        "random-rewards": ["rollout.reward=random"],
    }


def measure_gain(run: Path, settings: list[str]) -> dict[str, float]:
    """Finishes the run, and returns its greedy accuracy and the gain's 95 % interval, in points."""
    command = ["quorum", "train", "--preset=digits-mm-upt", "--continue", f"--out={run}"]
    command.extend(f"--set={setting}" for setting in COMMON + settings)
    with run.with_suffix(".log").open("a") as log:
        subprocess.run(command, stdout=log, stderr=log, check=True)
    evaluation = json.loads((run / "report.json").read_text())["eval"]
    gain = evaluation["gain"]["greedy"]
    shares = {
        "before": evaluation["before"]["greedy"],
        "after": evaluation["after"]["greedy"],
        "gain": gain["change"],
        "low": gain["interval"][0],
        "high": gain["interval"][1],
    }
    return {"n": evaluation["after"]["n"]} | {name: round(100 * share, 2) for name, share in shares.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("split", choices=SEEDS)
    parser.add_argument("--out", type=Path, default=Path("runs/preset"))
    arguments = parser.parse_args()
    out = arguments.out
    out.mkdir(parents=True, exist_ok=True)

    variants = list_controls(out) if arguments.split == "test" else list_candidates()
    data = f"data.test=assets/speckled/{arguments.split}.jsonl"
    rows = []
    for name, settings in variants.items():
        gains = []
        for seed in SEEDS[arguments.split]:
            figures = measure_gain(out / f"{name}-{seed}", [*settings, data, f"run.seed={seed}"])
            rows.append({"variant": name, "seed": seed, **figures})
            gains.append(figures["gain"])
        print(f"{name}: {statistics.mean(gains):+.1f}, the mean of {gains}", flush=True)

    with (out / f"digits-mm-upt-{arguments.split}.csv").open("w") as file:
        table = csv.DictWriter(file, rows[0].keys(), lineterminator="\n")
        table.writeheader()
        table.writerows(rows)


if __name__ == "__main__":
    main()
