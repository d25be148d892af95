"""Grades voters, their plain majority and Quorum's labels against the truth. Accuracies are in percent of the cells."""

import statistics
import unicodedata
from collections import Counter

from tables import FIELDS, Table

# A card and a field.
Cell = tuple[str, str]
# The normalised values, where None says that the card lacks the field. A cell without an answer has no entry.
Answers = dict[Cell, str | None]


def normalise(value: object) -> str | None:
    """Keeps only the letters and digits, in lower case. So accents count, and `8°` equals `8'`."""
    if value is None:
        return None
    text = unicodedata.normalize("NFC", str(value)).lower()
    return "".join(filter(str.isalnum, text))


def collect_answers(table: Table) -> Answers:
    return {(card, field): normalise(row[field]) for card, row in table.items() for field in FIELDS}


def collect_labels(output: Table) -> Answers:
    """The labels in an output of `label`, where a null without a confidence is no label."""
    labels: Answers = {}
    for card, row in output.items():
        for field in FIELDS:
            if row[field] is not None or row[f"{field}_confidence"] is not None:
                labels[card, field] = normalise(row[field])
    return labels


def grade(answers: Answers, truth: Answers) -> float:
    """The accuracy on the cells of `truth`. A cell without an answer is wrong."""
    right = sum(cell in answers and answers[cell] == value for cell, value in truth.items())
    return 100 * right / len(truth)


def grade_majority(voters: list[Answers], truth: Answers) -> float:
    """The expected accuracy of the most frequent answer, if ties are broken at random."""
    chances = []
    for cell, true_value in truth.items():
        votes = Counter(voter[cell] for voter in voters if cell in voter)
        most = max(votes.values(), default=0)
        winners = [value for value, count in votes.items() if count == most]
        chances.append(1 / len(winners) if true_value in winners else 0.0)
    return 100 * statistics.fmean(chances)


def is_unanimous(voters: list[Answers], cell: Cell) -> bool:
    """Whether every voter answered, and all gave the same answer."""
    return all(cell in voter for voter in voters) and len({voter[cell] for voter in voters}) == 1
