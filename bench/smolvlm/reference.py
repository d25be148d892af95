"""SmolVLM in transformers (f32, PIL processor) and in `coordinator answer`, for the scripts that compare the two."""

import argparse
import json
import subprocess
from pathlib import Path
from typing import Any

import torch
from huggingface_hub import snapshot_download
from PIL import Image
from transformers import AutoModelForImageTextToText, AutoProcessor

QUESTION = "Which fruit or vegetable is this? Answer with its name only, in the singular."
# The limit that --short-answers sets.
NEW_TOKENS = 16


def parser(description: str | None) -> argparse.ArgumentParser:
    """The arguments that all scripts take."""
    arguments = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("photos", type=photographs, help="a folder of photographs; the first by name are used")
    arguments.add_argument("--model", type=directory, default="HuggingFaceTB/SmolVLM-256M-Instruct")
    arguments.add_argument("--bin", type=Path, default=Path("target/release"), help="where Quorum's executables are")
    return arguments


def photographs(folder: str) -> list[Path]:
    return sorted(path.resolve() for path in Path(folder).iterdir() if path.suffix.lower() in {".jpg", ".jpeg", ".png"})


def directory(model: str) -> Path:
    return Path(model if Path(model).is_dir() else snapshot_download(model, ignore_patterns=["onnx/*"])).resolve()


class Reference:
    """A checkpoint as transformers runs it."""

    def __init__(self, model: Path) -> None:
        torch.set_grad_enabled(False)
        self.processor: Any = AutoProcessor.from_pretrained(model, backend="pil")
        self.model: Any = AutoModelForImageTextToText.from_pretrained(model, dtype=torch.float32)

    def inputs(self, images: list[Path], **settings: bool) -> Any:
        content = [{"type": "image"} for _ in images] + [{"type": "text", "text": QUESTION}]
        text = self.processor.apply_chat_template([{"role": "user", "content": content}], add_generation_prompt=True)
        return self.processor(text=text, images=[Image.open(image) for image in images], return_tensors="pt", **settings)

    def after_tower(self, inputs: Any) -> dict[str, Any]:
        """The same inputs with the images embedded, so that several calls share one pass of the tower."""
        embedded = self.model.get_input_embeddings()(inputs["input_ids"])
        features = self.model.get_image_features(inputs["pixel_values"]).pooler_output
        embedded[inputs["input_ids"] == self.model.config.image_token_id] = torch.cat(list(features))
        return {"inputs_embeds": embedded, "attention_mask": inputs["attention_mask"]}

    def generate(self, inputs: Any, **sampling: float) -> list[str]:
        tokens = self.model.generate(**inputs, max_new_tokens=NEW_TOKENS, do_sample=bool(sampling), **sampling)
        prompt = inputs["input_ids"].shape[1] if "input_ids" in inputs else 0
        return list(self.processor.batch_decode(tokens[:, prompt:], skip_special_tokens=True))


def write_questions(file: Path, prompts: list[list[Path]]) -> Path:
    """The images must lie beside `file`."""
    rows = ({"images": [image.name for image in images], "question": QUESTION} for images in prompts)
    file.write_text("".join(json.dumps(row) + "\n" for row in rows))
    return file


def answer(executables: Path, data: Path, *flags: str | Path) -> list[str]:
    """Quorum's greedy responses."""
    to = data.with_name("answers.jsonl")
    to.unlink(missing_ok=True)
    subprocess.run([executables / "coordinator", "answer", "--data", data, "--to", to, "--short-answers", *flags], check=True)
    return [json.loads(line)["response"] for line in to.read_text().splitlines()]
