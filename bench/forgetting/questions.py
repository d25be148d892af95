"""Lays out the photographs and words, and the questions that every model is asked about them."""

import csv
import json
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Row = dict[str, Any]

# Neither the check for forgetting nor replay asks any of these, but replay has their topics in other words.
OTHER_QUESTIONS = [
    "Which colour is this fruit or vegetable? Answer with the colour only.",
    "How many pieces can you see? Answer with a number only.",
    "What shape does it have? Answer with one word.",
]
# Replay does not have these topics either.
UNRELATED_QUESTIONS = [
    "How does it taste? Answer with one word.",
    "Which country does this fruit or vegetable come from? Answer with the country only.",
    "In which season is it harvested? Answer with one word.",
]
WORD_QUESTION = "Which word is written here? Answer with the word only."
TUNING_PHOTOGRAPHS = 200
# The fewest of which the check takes its full twelve.
FEW_PHOTOGRAPHS = 24


@dataclass
class Split:
    name: str
    # How many of its photographs get the other questions too.
    others: int
    words: int
    words_folder: str


VALIDATION = Split("validation", others=40, words=100, words_folder="svt_train")
TEST = Split("test", others=100, words=300, words_folder="svt_test")
UNRELATED = "unrelated"


def read_lines(path: Path) -> list[Row]:
    return [json.loads(line) for line in path.read_text().splitlines()]


def write_lines(path: Path, rows: list[Row]) -> None:
    path.write_text("".join(json.dumps(row) + "\n" for row in rows))


def write_csv(path: Path, rows: list[Row]) -> None:
    """Writes a table of results, and prints it."""
    widest = max(rows, key=len)
    with path.open("w") as file:
        writer = csv.DictWriter(file, list(widest), lineterminator="\n")
        writer.writeheader()
        writer.writerows(rows)
    print(path.read_text())


def copy_image(file: Path, to: Path, name: str) -> str:
    shutil.copyfile(file, to / "images" / name)
    return f"images/{name}"


def copy_words(folder: Path, which: slice, to: Path) -> list[Row]:
    rows: list[Row] = []
    for file in sorted((folder / "IMG").iterdir(), key=lambda file: int(file.stem))[which]:
        image = copy_image(file, to, f"{folder.name}-{file.name}")
        word = (folder / "label" / f"{file.stem}.txt").read_text().strip()
        rows.append({"image": image, "question": WORD_QUESTION, "kind": "word", "answer": [word]})
    return rows


def write_questions(to: Path, name: str, rows: list[Row]) -> None:
    """NAME.jsonl has no answers, so that no run can see them. NAME.truth.jsonl has them."""
    write_lines(to / f"{name}.truth.jsonl", rows)
    write_lines(to / f"{name}.jsonl", [{"image": row["image"], "question": row["question"]} for row in rows])


def write_split(split: Split, grocery: Path, words: Path, to: Path) -> None:
    rows: list[Row] = []
    for index, row in enumerate(read_lines(grocery / f"{split.name}.jsonl")):
        image = copy_image(grocery / row["image"], to, Path(row["image"]).name)
        rows.append({"image": image, "question": row["question"], "kind": "fruit", "answer": row["answer"]})
        if index < split.others:
            rows += [{"image": image, "question": question, "kind": "other"} for question in OTHER_QUESTIONS]
    rows += copy_words(words / split.words_folder, slice(split.words), to)
    write_questions(to, split.name, rows)


def write_unrelated(data: Path) -> None:
    """The unrelated questions, about the test photographs that get the other questions."""
    photographs = [row["image"] for row in read_lines(data / "test.truth.jsonl") if row["kind"] == "fruit"]
    rows = [{"image": image, "question": text} for image in photographs[: TEST.others] for text in UNRELATED_QUESTIONS]
    write_lines(data / f"{UNRELATED}.jsonl", rows)
    write_lines(data / f"{UNRELATED}.truth.jsonl", [row | {"kind": UNRELATED} for row in rows])


def lay_out(grocery: Path, words: Path, to: Path) -> None:
    if to.exists():
        return
    draft = to.with_suffix(".draft")
    (draft / "images").mkdir(parents=True, exist_ok=True)
    for split in (VALIDATION, TEST):
        write_split(split, grocery, words, draft)
    write_unrelated(draft)
    tuning = read_lines(grocery / "train.jsonl")[:TUNING_PHOTOGRAPHS]
    for row in tuning:
        copy_image(grocery / row["image"], draft, Path(row["image"]).name)
    write_lines(draft / "tuning.jsonl", tuning)
    write_lines(draft / "few.jsonl", tuning[:FEW_PHOTOGRAPHS])
    draft.rename(to)
