"""The peak memory and the CPU time of `label` for each cell, when three files vote on ten fields.

Usage: scale.py COORDINATOR [ROWS ...]. It prints one line for each number of rows.
"""

import json
import os
import random
import subprocess
import sys
import tempfile
from pathlib import Path

from PIL import Image

KINDS = [f"kind {number}" for number in range(20)]
FIELDS: dict[str, dict[str, object]] = {
    "company": {"type": "string"},
    "address": {"type": "string"},
    "number": {"type": "string"},
    "date": {"type": "string", "format": "date"},
    "total": {"type": "number"},
    "tax": {"type": "number"},
    "tip": {"type": ["number", "null"]},
    "items": {"type": "integer"},
    "kind": {"enum": KINDS},
    "paid": {"type": "boolean"},
}
ERRORS = {"a.jsonl": 0.1, "b.jsonl": 0.15, "c.jsonl": 0.2}


def draw_receipt(rng: random.Random) -> dict[str, object]:
    return {
        "company": f"Company {rng.randrange(5000)} Ltd",
        "address": f"{rng.randrange(200)} Market Street, Town {rng.randrange(900)}",
        "number": f"INV-{rng.randrange(10**7)}",
        "date": f"2025-{rng.randint(1, 12):02}-{rng.randint(1, 28):02}",
        "total": rng.randrange(10**5) / 100,
        "tax": rng.randrange(10**4) / 100,
        "tip": rng.randrange(1000) / 100 if rng.random() < 0.1 else None,
        "items": rng.randint(1, 30),
        "kind": rng.choice(KINDS),
        "paid": rng.random() < 0.8,
    }


def write_inputs(folder: Path, rows: int) -> None:
    (folder / "schema.json").write_text(json.dumps({"properties": FIELDS}))
    (folder / "images").mkdir()
    for row in range(rows):
        Image.new("RGB", (1, 1), (row & 255, row >> 8 & 255, row >> 16)).save(folder / f"images/{row:07}.png")
    for voter, errors in ERRORS.items():
        rng = random.Random(voter)
        with (folder / voter).open("w") as file:
            for row in range(rows):
                truth = draw_receipt(random.Random(row))
                wrong = draw_receipt(rng)
                line = {name: wrong[name] if rng.random() < errors else truth[name] for name in FIELDS}
                file.write(json.dumps({"image": f"{row:07}.png", **line}) + "\n")


def measure(coordinator: Path, rows: int) -> str:
    with tempfile.TemporaryDirectory() as folder:
        write_inputs(Path(folder), rows)
        voters = [f"--voter={voter}" for voter in ERRORS]
        command = [str(coordinator), "label", "images", "--schema", "schema.json", *voters, "--to", "labels.csv"]
        process = subprocess.Popen(command, cwd=folder, stdout=sys.stderr)
        _, status, usage = os.wait4(process.pid, 0)
        if status:
            raise subprocess.CalledProcessError(status, command)
    cells = rows * len(FIELDS)
    # Linux counts the peak in KiB.
    peak = usage.ru_maxrss * 1024
    seconds = usage.ru_utime + usage.ru_stime
    return f"{rows},{cells},{peak / 1e6:.0f},{peak / cells:.0f},{seconds:.0f},{1e6 * seconds / cells:.0f}"


if __name__ == "__main__":
    print("rows,cells,peak MB,bytes a cell,CPU seconds,CPU microseconds a cell")
    for size in sys.argv[2:] or ["10000", "100000"]:
        print(measure(Path(sys.argv[1]).resolve(), int(size)), flush=True)
