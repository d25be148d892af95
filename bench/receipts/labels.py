"""Labels a split with each voter and with their vote, before and after a review by the organisers' labels."""

import json
import shutil
import subprocess
import sys
import urllib.request
from pathlib import Path
from typing import Any

from grading import find_interval, is_right, normalise
from work import FIELDS, Table, Work, read_table

REVIEWED_PER_FIELD = 30
CONFIDENT_SHARE = 0.4

# An image and a field.
Cell = tuple[str, str]


def review(work: Work, labels: Path, truth: Table) -> None:
    """Answers the cells that the review page shows, in its order."""
    command = [str(work.coordinator), "review", str(labels), "--http", "127.0.0.1:0"]
    with subprocess.Popen(command, stdout=sys.stderr, stderr=subprocess.PIPE, text=True) as server:
        assert server.stderr
        address = next(line for line in server.stderr if "/#" in line).split()[-1]
        origin, token = address.split("/#")
        headers = {"content-type": "application/json", "authorization": f"Bearer {token}", "origin": origin}

        def post(action: dict[str, Any]) -> Any:
            request = urllib.request.Request(f"{origin}/api/review", json.dumps(action).encode(), headers)
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=600) as reply:
                return json.load(reply)

        try:
            state = post({"action": "skip", "item": ""})
            while state["row"] and state["decisions"] < REVIEWED_PER_FIELD * len(FIELDS):
                due = state["row"]
                field = next(field["name"] for field in due["fields"] if field["item"] == due["item"])
                value = truth[due["name"]].get(field)
                answer = value if field == "company" else normalise(field, value)
                state = post({"action": "label", "item": due["item"], "answer": answer})
            post({"action": "finish"})
        finally:
            server.terminate()


def report(tables: dict[str, Table], truth: Table) -> list[list[object]]:
    lines: list[list[object]] = [["labels", "cells", "n", "right", "percent", "low", "high"]]

    def grade(name: str, which: str, cells: list[Cell]) -> None:
        right = sum(is_right(field, tables[name][image][field], truth[image][field]) for image, field in cells)
        percents = [100 * right / len(cells), *find_interval(right, len(cells))]
        lines.append([name, which, len(cells), right, *(f"{percent:.1f}" for percent in percents)])

    def is_reviewed(cell: Cell) -> bool:
        source = tables["fused and reviewed"][cell[0]]["source"] or ""
        return source == "a person" or cell[1] in source.partition("; a person: ")[2].split(", ")

    cells = [(image, field) for image in truth for field in FIELDS if normalise(field, truth[image].get(field))]
    for name in tables:
        for field in FIELDS:
            grade(name, field, [cell for cell in cells if cell[1] == field])
        grade(name, "all", cells)
        grade(name, "not reviewed", [cell for cell in cells if not is_reviewed(cell)])
    by_confidence = sorted(cells, key=lambda cell: -(tables["fused"][cell[0]][f"{cell[1]}_confidence"] or 0))
    grade("fused", f"most confident {CONFIDENT_SHARE:.0%}", by_confidence[: round(CONFIDENT_SHARE * len(cells))])
    return lines


def measure_labels(work: Work, split: str) -> list[list[object]]:
    truth = read_table(work.path(split, "truth"))
    tables = {
        "SmolVLM": work.label_alone(split),
        "OCR and rules": work.label(split, "rules", ["--voter", str(work.path(split, "ocr"))]),
        "fused": work.label_fused(split),
    }
    if not work.path(split, "reviewed").exists():
        work.label_fused(split, "in-review")
        review(work, work.path(split, "in-review"), truth)
        shutil.copy(work.path(split, "in-review"), work.path(split, "reviewed"))
    tables["fused and reviewed"] = read_table(work.path(split, "reviewed"))
    return report(tables, truth)
