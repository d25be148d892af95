"""Measures how much better SmolVLM reads words in street scenes after MM-UPT, with and without views.

    git clone https://github.com/Jyouhou/Case-Sensitive-Scene-Text-Recognition-Datasets words
    python3 bench/forgetting/views.py words

The same command resumes. It takes about two CPU-hours, and writes OUT/views-SPLIT.csv.
"""

import argparse
import os
from pathlib import Path

from grading import compare_marks, score
from questions import (
    TEST,
    VALIDATION,
    Row,
    copy_words,
    read_lines,
    write_csv,
    write_questions,
)
from work import Work, to_flags

# The last words of the folder whose first words are the test.
TRAINING_WORDS = slice(-300, None)
MODELS = {"start": [], "views": [], "no-views": ["view.count=1"]}


def lay_out(words: Path, to: Path) -> None:
    (to / "images").mkdir(parents=True, exist_ok=True)
    write_questions(to, "train", copy_words(words / TEST.words_folder, TRAINING_WORDS, to))
    for split in (VALIDATION, TEST):
        write_questions(to, split.name, copy_words(words / split.words_folder, slice(split.words), to))


def mark_answers(work: Work, model: str, split: str) -> list[bool]:
    truths = read_lines(work.data / f"{split}.truth.jsonl")
    pairs = zip(work.answer(model, split), truths, strict=True)
    return [score(response, truth, fruit=[]) for response, truth in pairs]


def measure(work: Work, model: str, split: str) -> Row:
    minutes = 0
    if model != "start":
        work.train(model, work.data / "train.jsonl", ["--recipe", "mm_upt_views", "--int8", *to_flags(MODELS[model])])
        minutes = round(work.count_seconds(model) / 60)
    change = compare_marks("words", mark_answers(work, "start", split), mark_answers(work, model, split))
    return {"model": model} | change | {"training_cpu_minutes": minutes}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("words", type=Path, help="a checkout of the scene text")
    parser.add_argument("--models", nargs="+", choices=MODELS, default=list(MODELS))
    parser.add_argument("--split", choices=[VALIDATION.name, TEST.name], default=TEST.name)
    parser.add_argument("--out", type=Path, default=Path("target/views"))
    arguments = parser.parse_args()
    coordinator = Path(os.environ.get("QUORUM_BIN", "target/release")) / "coordinator"
    work = Work(arguments.out.resolve(), coordinator)
    lay_out(arguments.words, work.data)
    lines = [measure(work, model, arguments.split) for model in arguments.models]
    write_csv(work.out / f"views-{arguments.split}.csv", lines)


if __name__ == "__main__":
    main()
