"""The table of bench/voters.sh as CSV: each column of answers, graded by the true answers, with 95 % intervals.

Usage: table.py COORDINATOR OUT. A student is compared with the start model, and fused labels with the best voter.
"""

import csv
import json
import math
import subprocess
import sys
from pathlib import Path

from data import Row, read

Z = 1.96


def graded(coordinator: str, answers: list[str | None], truth: list[Row]) -> list[bool]:
    """Case, punctuation and plural do not count."""
    pairs = [(i, answer, name) for i, answer in enumerate(answers) if answer for name in truth[i]["answer"]]
    lines = "".join(json.dumps({"a": a, "b": b}) + "\n" for _, a, b in pairs)
    command = [coordinator, "grade", "--short-answers", "--pairs", "-"]
    out = subprocess.run(command, input=lines, text=True, capture_output=True, check=True).stdout
    right = {i for (i, _, _), line in zip(pairs, out.splitlines(), strict=True) if json.loads(line)["equivalent"]}
    return [i in right for i in range(len(truth))]


def wilson(right: list[bool]) -> list[float]:
    n, p = len(right), sum(right) / len(right)
    half = Z * math.sqrt(p * (1 - p) / n + (Z / 2 / n) ** 2)
    return [p, *((p + Z * Z / 2 / n + side * half) / (1 + Z * Z / n) for side in (-1, 1))]


def paired(right: list[bool], other: list[bool]) -> list[float]:
    changes = [a - b for a, b in zip(right, other, strict=True)]
    mean = sum(changes) / len(changes)
    half = Z * math.sqrt(sum((change - mean) ** 2 for change in changes)) / len(changes)
    return [mean, mean - half, mean + half]


def rows_of(coordinator: str, file: Path) -> list[list[object]]:
    name, part = file.stem.rsplit(".", 1)
    truth = read(file.parent / f"data/{part}.truth.jsonl")

    def columns(of: Path) -> dict[str, list[bool]]:
        lines = read(of)
        keys = [key for key in lines[0] if key in ("answer", "label") or key.startswith("voter")]
        return {key: graded(coordinator, [line[key] for line in lines], truth) for key in keys}

    right, start, log = columns(file), file.with_name(f"start.{part}.jsonl"), Path(f"{file}.log")
    voters = [column for key, column in right.items() if key.startswith("voter")]
    before = columns(start)["answer"] if start.exists() and start != file else None
    base = max(voters, key=sum) if voters else before
    doubts = log.exists() and "cannot tell" in log.read_text()
    table: list[list[object]] = []
    for key, column in right.items():
        own = key in ("answer", "label")
        figures = [f"{100 * x:.1f}" for x in wilson(column) + (paired(column, base) if base and own else [])]
        table.append([file.parent.name, part, name, key, len(column), *(figures + [""] * 3)[:6], own and doubts])
    return table


if __name__ == "__main__":
    writer = csv.writer(sys.stdout, lineterminator="\n")
    print("set,part,row,column,n,accuracy,low,high,gain,gain_low,gain_high,cannot_tell")
    for path in sorted(Path(sys.argv[2]).glob("*/*.*.jsonl")):
        writer.writerows(rows_of(sys.argv[1], path))
