"""Trains SmolVLM on the training receipts, without their labels, and grades the objects that it then writes."""

import json
import math
import statistics
from collections.abc import Callable
from pathlib import Path

from grading import Z, is_right, normalise
from work import FIELDS, SCHEMA, SEEING, SMOLVLM, Table, Work, read_table

# Teaches SmolVLM to write its own answers as one object. Without an adapter on the projector, its export can use the
# cached image features.
WRITER = ["objective.kind=sft", "run.steps=30", "rollout.prompts_per_step=4", "optim.learning_rate=5e-4"]
MM_UPT = ["run.steps=16", "rollout.group_size=8", "sentinel.on_trip=note"]
HEADER: list[object] = ["model", "measure", "receipts", "percent", "low", "high"]

# A receipt's score from 0 to 1, or None if it has none.
Score = Callable[[str], float | None]


def train(work: Work, name: str, options: list[str | Path], settings: list[str]) -> Path:
    run = work.out / name
    settings = [*settings, "cluster.listen=127.0.0.1:0", "cluster.http=127.0.0.1:0"]
    options = [*options, "--schema", SCHEMA, *SEEING, *(f"--set={setting}" for setting in settings)]
    work.run(run / "report.json", ["train", *options, "--workers", "1", "--out", run, "--continue"])
    return run


def answer(work: Work, run: Path, split: str) -> Table:
    to = work.path(split, run.name)
    work.run(to, ["answer", run, "--step=last", "--data", work.out / split, "--int8", "--set=data.image_root=", "--to", to])
    return read_table(to)


def is_valid(response: str | None) -> bool:
    """Whether a response is nothing but a JSON object with the schema's keys and types."""
    try:
        values = json.loads(response or "")
    except ValueError:
        return False
    if not isinstance(values, dict) or list(values) != FIELDS:
        return False
    is_date = isinstance(values["date"], str) and normalise("date", values["date"]) == values["date"]
    return isinstance(values["company"], str) and is_date and type(values["total"]) in (int, float)


def score(table: Table, truth: Table, fields: list[str]) -> Score:
    """The share of a receipt's labelled fields that are right."""

    def of_receipt(image: str) -> float | None:
        labelled = [field for field in fields if normalise(field, truth[image].get(field))]
        right = [is_right(field, table[image][field], truth[image][field]) for field in labelled]
        return statistics.mean(right) if right else None

    return of_receipt


def score_format(table: Table) -> Score:
    return lambda image: float(is_valid(table[image]["response"]))


def subtract(after: Score, before: Score) -> Score:
    def of_receipt(image: str) -> float | None:
        new = after(image)
        old = before(image)
        return None if new is None or old is None else new - old

    return of_receipt


def summarise(model: str, measure: str, of_receipt: Score, images: list[str]) -> list[object]:
    """The mean over receipts, with its 95 % normal interval."""
    values = [value for value in map(of_receipt, images) if value is not None]
    mean = statistics.mean(values)
    half = Z * statistics.stdev(values) / math.sqrt(len(values))
    return [model, measure, len(values), *(f"{100 * share:.1f}" for share in (mean, mean - half, mean + half))]


def summarise_fields(model: str, table: Table, truth: Table) -> list[list[object]]:
    groups = {**{field: [field] for field in FIELDS}, "all": FIELDS}
    return [summarise(model, name, score(table, truth, fields), list(truth)) for name, fields in groups.items()]


def train_student(work: Work) -> Path:
    work.label_alone("train")
    options: list[str | Path] = ["--recipe", "ensemble_fields", "--model", SMOLVLM, "--data", work.out / "train"]
    return train(work, "student", [*options, *work.list_voters("train")], [])


def measure_student(work: Work, split: str) -> list[list[object]]:
    student = answer(work, train_student(work), split)
    truth = read_table(work.path(split, "truth"))
    train_truth = read_table(work.path("train", "truth"))
    seen = {normalise("company", line["company"]) for line in train_truth.values()}
    unseen = [image for image, line in truth.items() if normalise("company", line["company"]) not in seen]
    others = {
        "SmolVLM": work.label_alone(split),
        "OCR and rules": work.label(split, "rules", ["--voter", str(work.path(split, "ocr"))]),
        "fused": work.label_fused(split),
    }
    lines = [HEADER, *summarise_fields("training labels", work.label_fused("train"), train_truth)]
    for name, table in {**others, "student": student}.items():
        lines += summarise_fields(name, table, truth)
        lines.append(summarise(name, "all, unseen companies", score(table, truth, FIELDS), unseen))
    lines.append(summarise("student", "valid JSON", score_format(student), list(truth)))
    for name, table in others.items():
        gain = subtract(score(student, truth, FIELDS), score(table, truth, FIELDS))
        lines.append(summarise(f"student minus {name}", "all", gain, list(truth)))
        lines.append(summarise(f"student minus {name}", "all, unseen companies", gain, unseen))
    return lines


def measure_mm_upt(work: Work, split: str) -> list[list[object]]:
    work.label_alone("train")
    own_answers: list[str | Path] = ["--recipe", "mm_upt_lora", "--model", SMOLVLM, "--data", work.path("train", "smolvlm")]
    writer = train(work, "writer", own_answers, [*WRITER, f"data.image_root={work.out / 'train'}"])
    model = work.out / "writer-model"
    work.run(model, ["export", writer, "--dtype", "f32", "--to", model])
    trained = train(work, "mm-upt", ["--recipe", "mm_upt_lora", "--model", model, "--data", work.out / "train"], MM_UPT)

    truth = read_table(work.path(split, "truth"))
    before = answer(work, writer, split)
    after = answer(work, trained, split)
    lines = [HEADER]
    for name, table in {"before": before, "after": after}.items():
        lines += summarise_fields(name, table, truth)
        lines.append(summarise(name, "valid JSON", score_format(table), list(truth)))
    gain = subtract(score(after, truth, FIELDS), score(before, truth, FIELDS))
    both_valid = [image for image in truth if is_valid(before[image]["response"]) and is_valid(after[image]["response"])]
    lines.append(summarise("change", "all", gain, list(truth)))
    lines.append(summarise("change", "valid JSON", subtract(score_format(after), score_format(before)), list(truth)))
    lines.append(summarise("change", "all, where both are valid", gain, both_valid))
    return lines
