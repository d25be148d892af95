"""Grades a model's responses beside the start model's. Case, punctuation and plural do not count."""

import math
import re

from questions import Row, read_lines
from work import ShopWork

Z = 1.96
# What each kind of question measures: the share of right answers, or of bare names of fruit.
MEASURES = {"fruit": "fruit", "word": "words", "other": "names", "unrelated": "unrelated_names"}


def normalise(text: str) -> str:
    return re.sub(r"[^a-z0-9]", "", text.lower())


def is_name(response: str, names: list[str]) -> bool:
    forms = {normalise(name) + ending for name in names for ending in ("", "s", "es")}
    return normalise(response) in forms


def score(response: str, truth: Row, fruit: list[str]) -> bool:
    if truth["kind"] == "word":
        return normalise(response) == normalise(truth["answer"][0])
    return is_name(response, truth.get("answer", fruit))


def find_paired_interval(gained: int, lost: int, rows: int) -> tuple[float, float]:
    """Bonett and Price's 95 % interval for a paired change, in points. It takes the rows for independent."""
    up = (gained + 1) / (rows + 2)
    down = (lost + 1) / (rows + 2)
    half = Z * math.sqrt((up + down - (up - down) ** 2) / (rows + 2))
    return 100 * (up - down - half), 100 * (up - down + half)


def compare_marks(measure: str, start: list[bool], own: list[bool]) -> Row:
    gained = sum(new and not old for old, new in zip(start, own, strict=True))
    lost = sum(old and not new for old, new in zip(start, own, strict=True))
    low, high = find_paired_interval(gained, lost, len(own))
    return {
        f"{measure}_n": len(own),
        measure: round(100 * sum(own) / len(own), 1),
        f"{measure}_change": round(100 * (gained - lost) / len(own), 1),
        f"{measure}_low": round(low, 1),
        f"{measure}_high": round(high, 1),
    }


def grade(work: ShopWork, name: str, split: str) -> Row:
    """Each measure in percent, with its change from the start model."""
    fruit = re.split(r", |\n", (work.grocery / "choices.txt").read_text().strip())
    truths = read_lines(work.data / f"{split}.truth.jsonl")
    start = [score(response, truth, fruit) for response, truth in zip(work.answer("start", split), truths, strict=True)]
    own = [score(response, truth, fruit) for response, truth in zip(work.answer(name, split), truths, strict=True)]
    line: Row = {}
    for kind, measure in MEASURES.items():
        rows = [index for index, truth in enumerate(truths) if truth["kind"] == kind]
        if rows:
            line |= compare_marks(measure, [start[row] for row in rows], [own[row] for row in rows])
    return line
