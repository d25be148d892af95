"""Answers a trial's test with its adapter, in transformers on a CPU, and compares the accuracy with the run's own.

It fails unless that accuracy lies within the run's 95 % interval.
"""

import argparse
import json
import re
import sys
from pathlib import Path
from typing import Any

import torch
from pack import SMOLVLM
from peft import PeftModel
from PIL import Image
from transformers import AutoModelForImageTextToText, AutoProcessor, GenerationConfig


def read_rows(file: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in file.read_text().splitlines()]


def is_right(response: str, names: list[str]) -> bool:
    """Case, punctuation and the plural do not count."""
    said = " ".join(re.findall(r"\w+", response.casefold()))
    return any(said in (name, f"{name}s", f"{name}es") for name in names)


class AdaptedModel:
    """The adapter's folder has the run's image size, prompt and limit of tokens."""

    def __init__(self, adapter: Path) -> None:
        self._processor = AutoProcessor.from_pretrained(adapter)
        base = AutoModelForImageTextToText.from_pretrained(SMOLVLM, dtype=torch.float32)
        base.generation_config = GenerationConfig.from_pretrained(adapter)
        self._model = PeftModel.from_pretrained(base, adapter)

    def answer(self, image: Path, question: str) -> str:
        content = [{"type": "image", "image": Image.open(image)}, {"type": "text", "text": question}]
        inputs = self._processor.apply_chat_template(
            [{"role": "user", "content": content}],
            add_generation_prompt=True,
            tokenize=True,
            return_dict=True,
            return_tensors="pt",
        )
        tokens = self._model.generate(**inputs)[0, inputs["input_ids"].shape[1] :]
        return str(self._processor.decode(tokens, skip_special_tokens=True))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trial", type=Path, help="the trial's folder among the logs")
    parser.add_argument("photographs", type=Path, help="the folder that pack.py was given")
    arguments = parser.parse_args()
    model = AdaptedModel(arguments.trial / "adapter")
    rows = read_rows(arguments.trial / "test.jsonl")

    right = 0
    same = 0
    for row, in_run in zip(rows, read_rows(arguments.trial / "eval-after.jsonl"), strict=True):
        response = model.answer(arguments.photographs / row["image"], row["question"])
        right += is_right(response, row["answer"])
        same += response.strip() == in_run["response"].strip()

    run = json.loads((arguments.trial / "report.json").read_text())["eval"]["after"]
    low, high = run["greedy_interval"]
    accuracy = right / len(rows)
    print(f"transformers has {accuracy:.1%} right, and the run had {run['greedy']:.1%} [{low:.1%}, {high:.1%}]")
    print(f"{same} of {len(rows)} responses are the same")
    sys.exit(not low <= accuracy <= high)


if __name__ == "__main__":
    main()
