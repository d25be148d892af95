"""The cards' fields, and the JSONL files that hold them."""

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any

SCHEMA = Path(__file__).resolve().parent / "schema.json"
FIELDS: list[str] = list(json.loads(SCHEMA.read_bytes())["properties"])

Row = dict[str, Any]
# The rows by their card, which is the image's name without folder and ending.
Table = dict[str, Row]


def read_rows(path: Path) -> list[Row]:
    return [json.loads(line) for line in path.read_bytes().splitlines()]


def read_table(path: Path) -> Table:
    return {Path(row["image"]).stem: row for row in read_rows(path)}


def write_rows(path: Path, rows: Iterable[Row]) -> None:
    path.write_text("".join(json.dumps(row, ensure_ascii=False) + "\n" for row in rows), encoding="utf-8")
