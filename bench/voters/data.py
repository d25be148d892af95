"""Lays out the data sets of bench/voters.sh: images, questions, the list of answers, and the true answers for grading.

Usage: data.py NAME SOURCE DIR. Rows are taken in a fixed order, so every call gives the same files.
"""

import json
import random
import shutil
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

from PIL import Image

Row = dict[str, Any]
ROWS = 300
NUMBERS = ["one", "two", "three", "four", "five", "six"]


def read(path: Path) -> list[Row]:
    return [json.loads(line) for line in path.read_text().splitlines()]


def write(to: Path, name: str, rows: list[Row]) -> None:
    """NAME.jsonl has no answers, so that no run can see them. NAME.truth.jsonl has them."""
    questions = [{key: row[key] for key in ("image", "question")} for row in rows]
    truth = [{"row": i} | row for i, row in enumerate(rows)]
    for suffix, lines in ((".jsonl", questions), (".truth.jsonl", truth)):
        (to / f"{name}{suffix}").write_text("".join(json.dumps(line) + "\n" for line in lines))


def copied(file: Path, to: Path, question: str, answer: list[str]) -> Row:
    image = f"images/{file.parent.parent.name}-{file.parent.name}-{file.name}"
    shutil.copyfile(file, to / image)
    return {"image": image, "question": question, "answer": answer}


def grocery(source: Path, to: Path) -> None:
    answers = {row["id"]: row["answer"] for row in read(source / "train.labels.jsonl")}
    train = [row | {"answer": answers[row["id"]]} for row in read(source / "train.jsonl")]
    parts = {"pool": train[:ROWS], "train": train[:400], "all": train}
    parts |= {name: read(source / f"{name}.jsonl") for name in ("validation", "test")}
    choices = (source / "choices.txt").read_text().splitlines()
    # Only every third listed answer occurs.
    occurring = {line.split(", ")[0] for line in choices[2::3]}
    parts["absent"] = [row for row in parts["train"] + parts["test"] if row["answer"][0] in occurring]
    # Every other row asks another question, whose two answers join the list.
    kind = {"question": "Is this a fruit or a vegetable? Answer with one word."}
    kinds = [row | kind | {"answer": ["fruit" if "/Fruit/" in row["origin"] else "vegetable"]} for row in parts["test"]]
    parts["shared"] = [kinds[i] if i % 2 else parts["test"][i] for i in range(ROWS)]
    for name, rows in parts.items():
        write(to, name, [copied(source / row["image"], to, row["question"], row["answer"]) for row in rows])
    (to / "choices.txt").write_text("\n".join(choices) + "\n")
    (to / "shared.txt").write_text("\n".join([*choices, "fruit", "vegetable"]) + "\n")


def by_folder(source: Path, to: Path, question: str, choices: list[str]) -> None:
    """As many files of each class, evenly spaced in its folder; the classes take turns."""
    folders = [sorted((source / line.split(", ")[0]).iterdir()) for line in choices]
    for part, rows in (("pool", ROWS), ("all", 3 * ROWS)):
        each = rows // len(choices)
        files = [(files[i * len(files) // each], line) for i in range(each) for files, line in zip(folders, choices)]
        write(to, part, [copied(file, to, question, line.split(", ")) for file, line in files])
    (to / "choices.txt").write_text("\n".join(choices) + "\n")


def cifar(source: Path, to: Path) -> None:
    choices = ["airplane, plane, aeroplane, jet", "automobile, car", "bird", "cat", "deer", "dog", "frog", "horse"]
    question = "Which animal or vehicle is this? Answer with its name only, in the singular."
    by_folder(source / "test", to, question, [*choices, "ship, boat", "truck"])


def waste(source: Path, to: Path) -> None:
    question = "Which material is this made of? Answer with its name only."
    by_folder(source / "dataset-resized", to, question, ["cardboard", "glass", "metal", "paper", "plastic"])


def counting(source: Path, to: Path) -> None:
    """The left box of NLVR's scenes, until there are as many with each count from 1 to 6."""
    rows: list[Row] = []
    left = [ROWS // len(NUMBERS)] * len(NUMBERS)
    seen = set()
    scenes = [(part, scene) for part in ("dev", "test") for scene in read(source / f"nlvr/{part}/{part}.json")]
    for part, scene in scenes:
        box = scene["structured_rep"][0]
        if len(box) > len(NUMBERS) or not left[len(box) - 1] or json.dumps(box) in seen:
            continue
        left[len(box) - 1] -= 1
        seen.add(json.dumps(box))
        file = source / f"nlvr/{part}/images/{scene['directory']}/{part}-{scene['identifier']}-0.png"
        Image.open(file).convert("RGB").crop((0, 0, 100, 100)).save(to / "images" / file.name)
        question = "How many shapes are there? Answer with the number only."
        answer = [str(len(box)), NUMBERS[len(box) - 1]]
        rows.append({"image": f"images/{file.name}", "question": question, "answer": answer})
    write(to, "pool", rows)
    (to / "choices.txt").write_text("".join(f"{i + 1}, {name}\n" for i, name in enumerate(NUMBERS)))


def words(source: Path, to: Path) -> None:
    """The first crops of Street View Text."""
    question = "Which word is written here? Answer with the word only."
    for part, count in (("train", 120), ("test", 150)):
        folder = source / f"svt_{part}"
        files = sorted((folder / "IMG").iterdir(), key=lambda file: int(file.stem))[:count]
        labels = [(folder / "label" / f"{file.stem}.txt").read_text().strip() for file in files]
        write(to, part, [copied(file, to, question, [label]) for file, label in zip(files, labels)])


def useless(name: str, data: Path, to: Path) -> None:
    """The answers of a voter that draws from the list at random, or always gives its first answer."""
    names = [line.split(", ")[0] for line in (data / "choices.txt").read_text().splitlines()]
    draw, among = random.Random(0), names if name == "random" else names[:1]
    lines = [{"image": row["image"], "label": draw.choice(among)} for row in read(data / "pool.jsonl")]
    (to / f"{name}.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))


SETS: dict[str, Callable[[Path, Path], None]] = {f.__name__: f for f in (grocery, cifar, waste, counting, words)}

if __name__ == "__main__":
    wanted, given, directory = sys.argv[1], Path(sys.argv[2]), Path(sys.argv[3])
    if wanted in SETS:
        (directory / "images").mkdir(parents=True, exist_ok=True)
        SETS[wanted](given, directory)
    else:
        useless(wanted, given, directory)
