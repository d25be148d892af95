"""Votes on 11 fields of library catalogue cards, with random panels of 2, 3 and 5 of 36 models' stored answers.

    git clone https://github.com/kintopp/humanities_data_benchmark cards
    git -C cards checkout 82faeda52
    python3 bench/cards/run.py cards

The data is the Humanities Data Benchmark of the University of Basel; see prepare.py. Choose rules on `--split train`,
and report on the test cards. The table goes to OUT/cards.csv, or cards-train.csv.

The same command resumes from OUT/SPLIT.panels.jsonl, which has a line for each panel and list of settings. The
executables are in $QUORUM_BIN, or target/release. To measure another build, give another --out.
"""

import argparse
import csv
import json
import os
import sys
from dataclasses import asdict
from pathlib import Path

from panels import Work, draw_panels, measure_panel
from prepare import prepare
from stand_ins import write_stand_ins
from summary import HEADER, summarise
from tables import read_rows, read_table

SIZES = [2, 3, 5]


def measure_panels(work: Work, size: int, count: int, log: Path) -> list[dict[str, float]]:
    """The measures of the first `count` panels of a size. Those that `log` lacks are measured and appended to it."""
    lines = read_rows(log) if log.exists() else []
    done = {line["number"]: line["percent"] for line in lines if line["size"] == size and line["settings"] == work.settings}
    panels = draw_panels(size, count, list(work.voter_files), list(work.truth))
    for number, panel in enumerate(panels):
        if number in done:
            continue
        print(f"{size} voters: panel {number + 1} of {count}", file=sys.stderr)
        done[number] = measure_panel(work, panel)
        line = {"size": size, "number": number, "settings": work.settings, **asdict(panel), "percent": done[number]}
        with log.open("a") as file:
            file.write(json.dumps(line) + "\n")
    return [done[number] for number in range(count)]


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("checkout", type=Path, help="a checkout of the data set")
    parser.add_argument("--split", choices=["train", "test"], default="test", help="the cards that are graded")
    parser.add_argument("--panels", type=int, default=100, help="how many panels of each size")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="passed on to `label`; repeatable")
    parser.add_argument("--out", type=Path, default=Path("target/cards"))
    arguments = parser.parse_args()
    if arguments.panels < 2:
        parser.error("an interval needs at least 2 panels")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    out = arguments.out.resolve()
    data = out / "data"
    prepare(arguments.checkout, data)
    work = Work(
        out=out,
        coordinator=Path(os.environ.get("QUORUM_BIN", "target/release")) / "coordinator",
        settings=arguments.set,
        images=out / arguments.split / "images",
        voter_files={file.stem: file for file in (data / "voters").glob("*.jsonl")},
        truth=read_table(data / f"{arguments.split}.jsonl"),
    )
    write_stand_ins(work.truth, work.images)

    lines = [HEADER]
    for size in SIZES:
        panels = measure_panels(work, size, arguments.panels, out / f"{arguments.split}.panels.jsonl")
        lines += summarise(size, panels)
    table = out / ("cards.csv" if arguments.split == "test" else "cards-train.csv")
    with table.open("w") as file:
        csv.writer(file, lineterminator="\n").writerows(lines)
    print(table.read_text(), end="")


if __name__ == "__main__":
    main()
