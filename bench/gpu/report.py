"""Adds the steps that trials have timed to bench/results/gpu-step.csv, and prints that table's means.

A trial replaces the stored rows of the same program, training, size and card. The other rows stay, so a later run on
the same kind of card can be compared with the stored peers.
"""

import argparse
import csv
import json
import sys
from collections import defaultdict
from pathlib import Path
from statistics import mean

from parts import ROOT

KEY = ["program", "trained", "size", "card"]
# These are means of the steps after the first.
MEANS = ["seconds", "sampling", "reference", "forward_backward", "optimizer", "response_tokens"]
SHOWN = ["first_step_ended", "peak_gpu_gib", "peak_ram_gib", "commit"]

Row = dict[str, str]


def read_trial(folder: Path) -> list[Row]:
    result = json.loads((folder / "step.json").read_text())
    if result["size"] == "tiny":
        sys.exit(f"{folder} is a rehearsal, whose card is a stand-in")
    peaks = json.loads((folder / "outcome.json").read_text())["peak_gib"]
    card, _, driver = result["card"].rpartition(", ")
    versions = result["versions"] | {"driver": driver}
    shared = {
        "first_step_ended": f"{result['first_step_ended']:.0f}",
        "peak_gpu_gib": str(peaks["gpu"]),
        "peak_ram_gib": str(peaks["ram"]),
        "commit": (folder / "COMMIT").read_text().strip(),
        "versions": "; ".join(f"{name} {version}" for name, version in versions.items()),
    }
    key = {name: result[name] for name in KEY} | {"card": card}
    rows = []
    for number, step in enumerate(result["steps"], 1):
        rows.append(key | {"step": str(number)} | {name: str(round(step[name], 2)) for name in MEANS} | shared)
    return rows


def group(rows: list[Row]) -> dict[tuple[str, ...], list[Row]]:
    groups = defaultdict(list)
    for row in rows:
        groups[tuple(row[name] for name in KEY)].append(row)
    return groups


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("trials", type=Path, nargs="*", help="folders among the logs, such as logs/trl-full")
    parser.add_argument("--table", type=Path, default=ROOT / "bench/results/gpu-step.csv")
    arguments = parser.parse_args()
    stored = list(csv.DictReader(arguments.table.read_text().splitlines())) if arguments.table.exists() else []
    groups = group(stored)
    for folder in arguments.trials:
        groups |= group(read_trial(folder))

    rows = [row for steps in groups.values() for row in steps]
    if not rows:
        parser.error("no step has been timed; name a trial's folder")
    with arguments.table.open("w", newline="") as file:
        writer = csv.DictWriter(file, list(rows[0]), lineterminator="\n")
        writer.writeheader()
        writer.writerows(rows)

    print(*KEY, "steps", *MEANS, *SHOWN, sep=" | ")
    for key, steps in groups.items():
        if counted := steps[1:]:
            means = [f"{mean(float(step[name]) for step in counted):.1f}" for name in MEANS]
            print(*key, len(counted), *means, *(steps[0][name] for name in SHOWN), sep=" | ")


if __name__ == "__main__":
    main()
