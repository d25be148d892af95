"""The two sets of public questions: their prompts, and the grading of answers to them."""

import json
import re
from dataclasses import dataclass
from pathlib import Path
from string import ascii_uppercase

LONGEST_PROMPT = 450
"""Characters. Longer ScienceQA questions are left out, since they would take most of the time."""
CHART_INSTRUCTIONS = (
    "Follow these instructions for the question below:\n"
    "-Use as few words as possible in the answer.\n"
    "-Answer a yes-or-no question with Yes or No.\n"
    "-Leave all units out of the answer.\n"
    "-Name an entity by its full label in the chart.\n"
    "Question: "
)
"""With a shorter instruction, SmolVLM answers in sentences, and training would gain by teaching it to be brief."""
CHART_TOLERANCE = 0.05
"""The relative error that ChartQA allows in a number."""


@dataclass(frozen=True)
class Prompt:
    text: str
    answer: str


@dataclass(frozen=True)
class Question:
    id: str
    image: Path
    prompts: tuple[Prompt, ...]
    """One for each rotation of its options, the original first. A question without options has one."""


def read_questions(data: Path, name: str, split: str) -> list[Question]:
    """Reads DATA/NAME/SPLIT.jsonl, whose rows have `id`, `image`, `question`, `answer` and perhaps `choices`."""
    questions = []
    for line in (data / name / f"{split}.jsonl").read_text().splitlines():
        row = json.loads(line)
        if "choices" in row:
            prompts = rotate_options(row["question"], row["choices"], row["answer"])
        else:
            prompts = (Prompt(CHART_INSTRUCTIONS + row["question"], row["answer"]),)
        if len(prompts[0].text) < LONGEST_PROMPT:
            questions.append(Question(row["id"], (data / name / row["image"]).resolve(), prompts))
    return questions


def rotate_options(question: str, options: list[str], answer: str) -> tuple[Prompt, ...]:
    prompts = []
    for shift in range(len(options)):
        shown = options[shift:] + options[:shift]
        lines = "".join(f"{letter}. {option}\n" for letter, option in zip(ascii_uppercase, shown, strict=False))
        text = f"Question: {question}\nChoices:\n{lines}Answer with the letter."
        prompts.append(Prompt(text, ascii_uppercase[shown.index(answer)]))
    return tuple(prompts)


def write_rows(path: Path, questions: list[Question], *, all_orders: bool = False, labelled: bool = False) -> None:
    lines = []
    for question in questions:
        for prompt in question.prompts if all_orders else question.prompts[:1]:
            row = {"image": str(question.image), "question": prompt.text}
            if labelled:
                row["answer"] = prompt.answer
            lines.append(json.dumps(row) + "\n")
    path.write_text("".join(lines))


def is_right(question: Question, prompt: Prompt, answer: str | None) -> bool:
    text = (answer or "").strip().removeprefix("Answer:").strip().rstrip(".")
    if len(question.prompts) > 1:
        return re.match(rf"\(?{prompt.answer}\b", text) is not None
    given = parse_number(text)
    truth = parse_number(prompt.answer)
    if given is None or truth is None:
        return text.casefold() == prompt.answer.casefold()
    return abs(given - truth) <= CHART_TOLERANCE * abs(truth)


def parse_number(text: str) -> float | None:
    try:
        return float(text.rstrip("%").replace(",", ""))
    except ValueError:
        return None
