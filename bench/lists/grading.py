"""The F1 of a document's filled cells, and how many of its errors the review's form marks.

Items are matched in any order, so that most cells are equal. Texts are compared by their letters and digits without
case, and numbers by value. Nothing here uses Quorum's own readers.
"""

from dataclasses import dataclass
from typing import Any

from scipy.optimize import linear_sum_assignment

# The filled cells of an item, or those of a document outside its lists, by their dotted names.
Cells = dict[str, object]
# The items of each list. The other cells are one item under the empty name.
Tables = dict[str, list[Cells]]


def normalise(value: object) -> object:
    if isinstance(value, str):
        return "".join(filter(str.isalnum, value.casefold())) or None
    return value


def split_tables(value: Any, schema: Any, prefix: str = "") -> Tables:
    tables: Tables = {"": [{}]}
    for key, inner in schema["properties"].items():
        part = value.get(key) if isinstance(value, dict) else None
        if "items" in inner:
            tables[prefix + key] = [split_tables(item, inner["items"])[""][0] for item in part or []]
        elif "properties" in inner:
            nested = split_tables(part, inner, f"{prefix}{key}.")
            tables[""][0] |= nested.pop("")[0]
            tables |= nested
        elif normalise(part) is not None:
            tables[""][0][prefix + key] = normalise(part)
    return tables


def count_equal(one: Cells, other: Cells) -> int:
    return sum(other.get(name) == value for name, value in one.items())


def match_items(answer: list[Cells], truth: list[Cells]) -> dict[int, int]:
    if not answer or not truth:
        return {}
    equal = [[count_equal(one, other) for other in truth] for one in answer]
    return {i: j for i, j in zip(*linear_sum_assignment(equal, maximize=True), strict=True) if equal[i][j]}


def measure_f1(answer: Tables, truth: Tables) -> float:
    equal = 0
    filled = 0
    for name, items in answer.items():
        equal += sum(count_equal(items[i], truth[name][j]) for i, j in match_items(items, truth[name]).items())
        filled += sum(map(len, items + truth[name]))
    return 2 * equal / filled if filled else 1.0


@dataclass
class Disputes:
    """Numbers of cells."""

    shown: int = 0
    marked: int = 0
    wrong: int = 0
    found: int = 0

    def add_item(self, item: Cells, truth: Cells, cells: dict[str, Any]) -> None:
        for name, cell in cells.items():
            is_wrong = item.get(name) != truth.get(name)
            self.shown += 1
            self.marked += cell["is_disputed"]
            self.wrong += is_wrong
            self.found += is_wrong and cell["is_disputed"]

    def add_list(self, items: list[Cells], truth: list[Cells], shown: Any) -> None:
        """A missing row is found if a row that lost has at least half of its cells."""
        names = [column["name"] for column in shown["columns"]]
        rows = shown["rows"] or []
        partners = match_items(items, truth)
        for at, row in enumerate(row for row in rows if row["is_kept"]):
            right = truth[partners[at]] if at in partners else {}
            self.add_item(items[at], right, dict(zip(names, row["cells"], strict=True)))
        lost = [read_row(shown["columns"], row) for row in rows if not row["is_kept"]]
        self.shown += len(lost) * len(names)
        self.marked += len(lost) * len(names)
        missing = [item for at, item in enumerate(truth) if at not in partners.values()]
        self.wrong += sum(map(len, missing))
        pairs = [(missing[i], lost[j]) for i, j in match_items(missing, lost).items()]
        self.found += sum(len(item) for item, row in pairs if 2 * count_equal(item, row) >= len(item))


def read_row(columns: list[Any], row: Any) -> Cells:
    cells: Cells = {}
    for column, cell in zip(columns, row["cells"], strict=True):
        if cell["label"] not in (None, column["absent"]):
            cells[column["name"]] = float(cell["label"]) if column["is_number"] else normalise(cell["label"])
    return cells


def count_disputes(answer: Tables, truth: Tables, form: Any) -> Disputes:
    disputes = Disputes()
    for field in form["fields"]:
        name = field["name"]
        if "list" in field:
            disputes.add_list(answer[name], truth[name], field["list"])
        else:
            disputes.add_item(answer[""][0], truth[""][0], {name: field["cell"]})
    return disputes
