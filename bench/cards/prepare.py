"""Writes the Humanities Data Benchmark's catalogue cards, their labels and 36 models' answers as flat tables.

    python3 bench/cards/prepare.py CHECKOUT FOLDER

CHECKOUT is RISE-UNIBAS/humanities_data_benchmark (University of Basel), whose authors made the labels. It is under
GPL-3.0, so do not commit FOLDER. runs.csv names each model's latest usable run at commit 82faeda52 of the fork
kintopp/humanities_data_benchmark.
"""

import argparse
import csv
import json
import random
import re
import shutil
from pathlib import Path
from typing import Any

from tables import SCHEMA, Row, write_rows

RUNS = Path(__file__).resolve().parent / "runs.csv"
CARDS = 263
TEST_CARDS = 163
# The fields in each object of a label or an answer.
GROUPS = {
    "type": ["type"],
    "author": ["last_name", "first_name"],
    "publication": ["title", "year", "place", "pages", "publisher", "format"],
    "library_reference": ["shelfmark", "subjects"],
}


def clean(field: str, value: object) -> object:
    """Trims a text, and makes a year of four digits a number. An empty text and the year 0 become null."""
    if isinstance(value, str):
        text = value.strip()
        value = int(text) if field == "year" and re.fullmatch(r"\d{4}", text) else text
    return value or None


def flatten(card: str, document: dict[str, Any]) -> Row:
    row: Row = {"image": f"images/{card}.jpg"}
    for group, fields in GROUPS.items():
        values = document.get(group) or {}
        # Some answers give the type without its object.
        if isinstance(values, str):
            values = {group: values}
        for field in fields:
            row[field] = clean(field, values.get(field))
    return row


def read_truth(benchmark: Path, card: str) -> Row:
    label = json.loads((benchmark / f"ground_truths/{card}.json").read_bytes())
    return flatten(card, label["response_text"])


def read_answers(run: Path, cards: list[str]) -> list[Row]:
    """A row for each card whose answer is JSON."""
    rows = []
    for card in cards:
        reply = json.loads((run / f"request_{run.name}_{card}.json").read_bytes())
        try:
            document = reply.get("parsed") or json.loads(reply["text"])
        except json.JSONDecodeError:
            continue
        rows.append(flatten(card, document))
    return rows


def prepare(checkout: Path, out: Path) -> None:
    """Writes images/, schema.json, train.jsonl, test.jsonl and voters/MODEL.jsonl to `out`."""
    benchmark = checkout / "benchmarks/library_cards"
    images = sorted((benchmark / "images").glob("*.jpg"))
    if len(images) != CARDS:
        raise SystemExit(f"{benchmark / 'images'} has {len(images)} cards instead of {CARDS}; check out commit 82faeda52")
    (out / "images").mkdir(parents=True, exist_ok=True)
    for image in images:
        shutil.copyfile(image, out / "images" / image.name)
    shutil.copyfile(SCHEMA, out / "schema.json")

    cards = [image.stem for image in images]
    truths = [read_truth(benchmark, card) for card in cards]
    random.Random(0).shuffle(truths)
    write_rows(out / "test.jsonl", truths[:TEST_CARDS])
    write_rows(out / "train.jsonl", truths[TEST_CARDS:])

    (out / "voters").mkdir(exist_ok=True)
    for run in csv.DictReader(RUNS.read_text().splitlines()):
        answers = read_answers(checkout / "results" / run["date"] / run["test"], cards)
        write_rows(out / "voters" / f"{run['model']}.jsonl", answers)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("checkout", type=Path, help="a checkout of the data set")
    parser.add_argument("folder", type=Path, help="the folder to write")
    arguments = parser.parse_args()
    prepare(arguments.checkout, arguments.folder)


if __name__ == "__main__":
    main()
