"""Measures what SmolVLM forgets while SigLIP 2 teaches it shop photographs, and whether the check notices.

    git clone https://github.com/Jyouhou/Case-Sensitive-Scene-Text-Recognition-Datasets words
    python3 bench/forgetting/run.py GROCERY words

The same command resumes. It takes about five CPU-hours, and writes a table for each part to OUT/forgetting-PART.csv.
"""

import argparse
import json
import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from alarms import CHECKED, measure_check
from questions import Row, lay_out, write_csv
from students import TESTED, TUNED, measure_recipe, measure_variant
from work import ShopWork


@dataclass
class Part:
    rows: list[str]
    measure: Callable[[ShopWork, str], Row]


PARTS = {
    "validation": Part(TUNED, measure_variant),
    "test": Part(TESTED, measure_recipe),
    "check": Part(CHECKED, measure_check),
}


def write_table(work: ShopWork, name: str, rows: list[str]) -> None:
    files = [work.out / "rows" / f"{name}.{row}.json" for row in rows]
    lines = [json.loads(file.read_text()) for file in files if file.exists()]
    if lines:
        write_csv(work.out / f"forgetting-{name}.csv", lines)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("grocery", type=Path, help="the shop photographs of bench/voters.sh")
    parser.add_argument("words", type=Path, help="a checkout of the scene text")
    parser.add_argument("--only", nargs="+", metavar="PART[/ROW]", help=f"the parts are {', '.join(PARTS)}")
    parser.add_argument("--out", type=Path, default=Path("target/forgetting"))
    arguments = parser.parse_args()
    coordinator = Path(os.environ.get("QUORUM_BIN", "target/release")) / "coordinator"
    work = ShopWork(arguments.out.resolve(), coordinator, arguments.grocery.resolve())
    (work.out / "rows").mkdir(parents=True, exist_ok=True)
    lay_out(work.grocery, arguments.words, work.data)
    for wanted in arguments.only or PARTS:
        name, _, only_row = wanted.partition("/")
        if name not in PARTS or only_row not in ["", *PARTS[name].rows]:
            parser.error(f"--only: there is no {wanted}")
        for row in [only_row] if only_row else PARTS[name].rows:
            line = PARTS[name].measure(work, row)
            (work.out / "rows" / f"{name}.{row}.json").write_text(json.dumps(line))
    for name, part in PARTS.items():
        write_table(work, name, part.rows)


if __name__ == "__main__":
    main()
