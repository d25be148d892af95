"""The students: variants on a few photographs for validation, and the two recipes on all of them for the test."""

import json
import random
import sqlite3
from contextlib import closing
from pathlib import Path

from grading import grade
from questions import TEST, UNRELATED, VALIDATION, Row, read_lines, write_lines
from work import ShopWork, to_flags

TUNING_EPOCHS = 2
SOFT_TEMPERATURE = 2.0
# Each changes one thing in the recipe `ensemble`.
VARIANTS = {
    "ensemble": [],
    "replay-own": ["replay.share=0.2", 'replay.sources=["own"]'],
    "replay-both": ["replay.share=0.33"],
    "gate-up": ['train.lora.targets=["q_proj", "v_proj", "gate_proj", "up_proj"]'],
    "slow-projector": ["train.lora.projector_alpha=64"],
    "views": ["view.count=2"],
}
TUNED = ["start", *VARIANTS, "soft-targets"]
TESTED = ["start", "ensemble", "ensemble_replay"]


def write_soft_targets(work: ShopWork) -> Path:
    """Each photograph once for every epoch, with an answer that is drawn from SigLIP 2's softened distribution.

    In expectation, the loss on these rows is the cross-entropy with that distribution.
    """
    with closing(sqlite3.connect(work.collect_ballots() / "ledger.db")) as ledger:
        stored = dict(ledger.execute("SELECT row, outcome FROM evals WHERE purpose = 'teach'"))
    draw = random.Random(0)
    rows = []
    for index, row in enumerate(read_lines(work.data / "tuning.jsonl")):
        scores = dict(json.loads(stored[index])["ballots"][1]["answers"])
        weights = [probability ** (1 / SOFT_TEMPERATURE) for probability in scores.values()]
        for name in draw.choices(list(scores), weights, k=TUNING_EPOCHS):
            # This is how SmolVLM writes a name.
            rows.append({"image": row["image"], "question": row["question"], "response": f" {name.capitalize()}."})
    path = work.data / "soft-targets.jsonl"
    write_lines(path, rows)
    return path


def measure_variant(work: ShopWork, variant: str) -> Row:
    name = variant if variant == "start" else f"tune-{variant}"
    if variant == "soft-targets":
        supervised = ["objective.kind=sft", "run.epochs=1", "teacher.samples=0", "teacher.scores=false"]
        flags = to_flags([*supervised, "pool.prior=0", "pool.neighbours=0"])
        work.train(name, write_soft_targets(work), ["--int8", "--recipe", "ensemble", *flags])
    elif variant != "start":
        work.teach(name, work.data / "tuning.jsonl", "ensemble", [f"run.epochs={TUNING_EPOCHS}", *VARIANTS[variant]])
    return {"model": variant} | grade(work, name, VALIDATION.name)


def measure_recipe(work: ShopWork, recipe: str) -> Row:
    if recipe == "start":
        return {"model": recipe} | grade(work, recipe, TEST.name) | grade(work, recipe, UNRELATED)
    work.teach(recipe, work.grocery / "train.jsonl", recipe)
    line = {"model": recipe} | grade(work, recipe, TEST.name) | grade(work, recipe, UNRELATED)
    return line | {"training_cpu_minutes": round(work.count_seconds(recipe) / 60), "check": work.check(recipe)["level"]}
