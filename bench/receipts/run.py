"""Labels SROIE's receipts by field with SmolVLM-256M and with OCR and rules, and grades each voter and their vote.

    pip install rapidocr-onnxruntime pillow
    git clone https://github.com/zzzDavid/ICDAR-2019-SROIE sroie
    python3 bench/receipts/run.py sroie

The same command resumes. It prints a table as CSV. The reviewer is a script that answers with the organisers' labels.
"""

import argparse
import csv
import json
import os
import shutil
import subprocess
import sys
import urllib.request
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from grading import find_interval, is_right, normalise
from prepare import SIZES, prepare

HERE = Path(__file__).resolve().parent
FIELDS = ["company", "date", "total"]
SMOLVLM = ["--voter", "HuggingFaceTB/SmolVLM-256M-Instruct", "--int8", "--set", "data.max_tiles=4"]
REVIEWED_PER_FIELD = 30
CONFIDENT_SHARE = 0.4

Table = dict[str, dict[str, Any]]
Cell = tuple[str, str]


def read_table(path: Path) -> Table:
    return {line["image"]: line for line in map(json.loads, path.read_text().splitlines())}


@dataclass
class Split:
    name: str
    out: Path
    coordinator: Path

    def path(self, what: str) -> Path:
        return self.out / f"{self.name}.{what}.jsonl"

    def label(self, what: str, options: list[str]) -> Table:
        if not self.path(what).exists():
            data = ["--data", str(self.out / self.name), "--schema", str(HERE / "schema.json")]
            command = [str(self.coordinator), "label", *data, *options, "--to", str(self.path(what))]
            subprocess.run(command, check=True, stdout=sys.stderr)
        return read_table(self.path(what))


def review(split: Split, labels: Path, truth: Table) -> None:
    """Answers the cells that the review page shows, in its order."""
    command = [str(split.coordinator), "review", str(labels), "--http", "127.0.0.1:0"]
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


def label_and_review(split: Split, truth: Table) -> dict[str, Table]:
    ocr = ["--voter", str(split.path("ocr"))]
    tables = {"SmolVLM": split.label("smolvlm", SMOLVLM), "OCR and rules": split.label("rules", ocr)}
    both = [*SMOLVLM, *ocr, "--set", f"teacher.run={split.path('smolvlm')}.run"]
    tables["fused"] = split.label("fused", both)
    if not split.path("reviewed").exists():
        split.label("in-review", both)
        review(split, split.path("in-review"), truth)
        shutil.copy(split.path("in-review"), split.path("reviewed"))
    tables["fused and reviewed"] = read_table(split.path("reviewed"))
    return tables


def report(tables: dict[str, Table], truth: Table) -> None:
    writer = csv.writer(sys.stdout, lineterminator="\n")
    writer.writerow(["labels", "cells", "n", "right", "percent", "low", "high"])

    def grade(name: str, which: str, cells: list[Cell]) -> None:
        right = sum(is_right(field, tables[name][image][field], truth[image][field]) for image, field in cells)
        percents = [100 * right / len(cells), *find_interval(right, len(cells))]
        writer.writerow([name, which, len(cells), right, *(f"{percent:.1f}" for percent in percents)])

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


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("sroie", type=Path, help="a checkout of the data set")
    parser.add_argument("--split", choices=list(SIZES), default="test")
    parser.add_argument("--out", type=Path, default=Path("target/receipts"))
    arguments = parser.parse_args()
    coordinator = Path(os.environ.get("QUORUM_BIN", "target/release")) / "coordinator"
    split = Split(arguments.split, arguments.out.resolve(), coordinator)
    prepare(arguments.sroie, split.name, split.out)
    truth = read_table(split.path("truth"))
    report(label_and_review(split, truth), truth)


if __name__ == "__main__":
    main()
