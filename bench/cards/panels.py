"""Draws panels of voters, and measures their vote without and with some known labels."""

import math
import random
import statistics
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path

from grading import (
    Answers,
    collect_answers,
    collect_labels,
    grade,
    grade_majority,
    is_unanimous,
)
from tables import FIELDS, SCHEMA, Row, Table, read_table, write_rows

KNOWN_CARDS = 20


@dataclass
class Panel:
    models: list[str]
    known_cards: list[str]


def draw_panels(size: int, count: int, models: list[str], cards: list[str]) -> list[Panel]:
    """No two panels have the same models. Each split gets the same models, and a larger count only adds panels."""
    possible = math.comb(len(models), size)
    if count > possible:
        raise SystemExit(f"there are only {possible} panels of {size} voters; lower --panels")
    model_generator = random.Random(f"models {size}")
    card_generator = random.Random(f"cards {size}")
    panels: list[Panel] = []
    while len(panels) < count:
        chosen = model_generator.sample(sorted(models), size)
        if all(set(chosen) != set(panel.models) for panel in panels):
            panels.append(Panel(chosen, card_generator.sample(sorted(cards), KNOWN_CARDS)))
    return panels


def spell_out_absent(row: Row) -> Row:
    """In a person's table, a blank is no label."""
    return {"image": row["image"], **{field: "absent" if row[field] is None else row[field] for field in FIELDS}}


@dataclass
class Work:
    out: Path
    coordinator: Path
    settings: list[str]
    images: Path
    voter_files: dict[str, Path]
    truth: Table

    def label(self, models: list[str], known_cards: list[str]) -> Answers:
        """Runs `label` in a temporary folder, and shows its messages only if it fails."""
        with tempfile.TemporaryDirectory(dir=self.out) as folder:
            to = Path(folder) / "labels.jsonl"
            command: list[str | Path] = [self.coordinator, "label", self.images, "--schema", SCHEMA, "--to", to]
            for model in models:
                command += ["--voter", self.voter_files[model]]
            for setting in self.settings:
                command += ["--set", setting]
            if known_cards:
                known = Path(folder) / "known.jsonl"
                write_rows(known, (spell_out_absent(self.truth[card]) for card in known_cards))
                command += ["--known-labels", known]
            result = subprocess.run(command, check=False, capture_output=True, encoding="utf-8")
            if result.returncode:
                raise SystemExit(f"`label` failed with the voters {', '.join(models)}:\n{result.stderr}")
            return collect_labels(read_table(to))


def measure_panel(work: Work, panel: Panel) -> dict[str, float]:
    """Each measure in percent. The best voter is chosen in hindsight, on the cards on which it is graded."""
    voters = [collect_answers(read_table(work.voter_files[model])) for model in panel.models]
    vote = work.label(panel.models, [])
    with_known = work.label(panel.models, panel.known_cards)

    truth = collect_answers(work.truth)
    unanimous = {cell: value for cell, value in truth.items() if is_unanimous(voters, cell)}
    others = collect_answers({card: row for card, row in work.truth.items() if card not in panel.known_cards})
    accuracies = [grade(voter, truth) for voter in voters]
    return {
        "mean voter": statistics.fmean(accuracies),
        "best voter": max(accuracies),
        "majority": grade_majority(voters, truth),
        "vote": grade(vote, truth),
        "share of unanimous cells": 100 * len(unanimous) / len(truth),
        "accuracy of unanimous cells": grade(voters[0], unanimous),
        "other cards: best voter": max(grade(voter, others) for voter in voters),
        "other cards: vote": grade(vote, others),
        "other cards: with known labels": grade(with_known, others),
    }
