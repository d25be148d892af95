"""Reads the company, date and total of SROIE's receipts: by voters, by a student of theirs and after MM-UPT.

    pip install rapidocr-onnxruntime pillow psutil torch torchvision transformers
    git clone https://github.com/zzzDavid/ICDAR-2019-SROIE sroie
    python3 bench/receipts/run.py sroie

The same command resumes. Each part writes a table to OUT/receipts-PART.csv, and seconds.jsonl has the CPU time of
each command. The reviewer is a script that answers with the organisers' labels.
"""

import argparse
import csv
import os
from pathlib import Path

from labels import measure_labels
from memory import measure_memory
from prepare import prepare
from shop import measure_shop
from training import measure_mm_upt, measure_student
from work import Work

PARTS = ["labels", "student", "mm-upt", "speed", "memory", "shop"]


def measure(part: str, work: Work, arguments: argparse.Namespace) -> list[list[object]]:
    if part == "shop":
        return measure_shop(work, arguments.grocery)
    if part == "memory":
        prepare(arguments.sroie, "test", work.out)
        return measure_memory(work)
    if part == "speed":
        # Only this part needs PyTorch.
        from speed import measure_speed

        prepare(arguments.sroie, "test", work.out)
        return measure_speed(work)
    prepare(arguments.sroie, arguments.split, work.out)
    if part == "labels":
        return measure_labels(work, arguments.split)
    prepare(arguments.sroie, "train", work.out)
    return (measure_student if part == "student" else measure_mm_upt)(work, arguments.split)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("sroie", type=Path, help="a checkout of the data set")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--split", choices=["validation", "test"], default="test", help="the receipts that are graded")
    parser.add_argument("--grocery", type=Path, help="the shop photographs of bench/adapt.sh; without them, no part `shop`")
    parser.add_argument("--out", type=Path, default=Path("target/receipts"))
    arguments = parser.parse_args()
    work = Work(arguments.out.resolve(), Path(os.environ.get("QUORUM_BIN", "target/release")) / "coordinator")
    work.out.mkdir(parents=True, exist_ok=True)
    for part in arguments.parts:
        suffix = "" if arguments.split == "test" else f"-{arguments.split}"
        table = work.out / f"receipts-{part}{suffix}.csv"
        if not table.exists() and (part != "shop" or arguments.grocery):
            lines = measure(part, work, arguments)
            with table.open("w") as file:
                csv.writer(file, lineterminator="\n").writerows(lines)
        if table.exists():
            print(table.read_text())


if __name__ == "__main__":
    main()
