"""SFT has the tokens and the loss of TRL's SFTTrainer, with the loss on the assistant's turns."""

import json

import pytest
import torch
from datasets import Dataset
from PIL import Image
from runs import ROOT, coordinator, sets
from transformers import (
    AutoImageProcessor,
    AutoModelForCausalLM,
    AutoModelForImageTextToText,
    AutoProcessor,
    AutoTokenizer,
)
from trl import SFTConfig, SFTTrainer

pytestmark = pytest.mark.quick
BY_WHOLE_CHATS = ["qwen2_vl", "qwen2_5_vl", "qwen3_vl", "qwen2_text", "llama_text"]
# TRL cannot find the assistant's turns in these fixtures' templates. For Qwen3, it would take a template of its own.
BY_RESPONSES = ["qwen3_5", "smolvlm", "internvl", "qwen3_text"]
IMAGES = ["wide.png", "tall.png"]
TEXTS = ["What is it?", "A red dot.", "How many are there?", "There is 1.", "And this one?", "Two lines, so 2"]
QUESTIONS_WITH_IMAGES = [0, 4]


def write_messages(has_images):
    messages = []
    for index, text in enumerate(TEXTS):
        image = [{"type": "image"}] if index in QUESTIONS_WITH_IMAGES else []
        content = [*image, {"type": "text", "text": text}] if has_images else text
        messages.append({"role": "assistant" if index % 2 else "user", "content": content})
    return messages


def measure_in_trl(model, rows, scratch, **settings):
    """The summed loss of the rows, and each one's tokens with a loss."""
    has_images = "images" in rows[0]
    kind = AutoModelForImageTextToText if has_images else AutoModelForCausalLM
    processor = (AutoProcessor if has_images else AutoTokenizer).from_pretrained(model)
    if has_images:
        # Quorum resizes as Pillow does.
        processor.image_processor = AutoImageProcessor.from_pretrained(model, backend="pil")
    trainer = SFTTrainer(
        kind.from_pretrained(model, dtype=torch.float32),
        SFTConfig(scratch, use_cpu=True, bf16=False, max_length=None, report_to=[], loss_type="nll", **settings),
        train_dataset=Dataset.from_list(rows),
        processing_class=processor,
    )
    total = 0.0
    tokens = []
    for row in trainer.train_dataset:
        batch = trainer.data_collator([row])
        learned = batch["labels"][batch["labels"] != -100].tolist()
        with torch.no_grad():
            total += len(learned) * trainer.compute_loss(trainer.model.eval(), batch).item()
        tokens += learned
    return total, tokens


def split_at_responses(messages, images):
    """One row of TRL's prompts and completions for each response."""
    rows = []
    for end in range(1, len(messages), 2):
        shown = {"images": images[: sum(index < end for index in QUESTIONS_WITH_IMAGES)]} if images else {}
        rows.append({"prompt": messages[:end], "completion": [messages[end]], **shown})
    return rows


@pytest.mark.parametrize("family", BY_WHOLE_CHATS + BY_RESPONSES)
def test_the_tokens_and_the_loss_are_those_of_trl(tmp_path, family):
    model = ROOT / "tests/fixtures" / family
    names = [] if family.endswith("_text") else IMAGES
    wide = Image.open(ROOT / "tests/fixtures/images/img_84x56.png").convert("RGB")
    images = [wide, wide.rotate(90, expand=True)] if names else []
    for name, image in zip(names, images, strict=True):
        image.save(tmp_path / name)
    messages = write_messages(bool(images))
    data = tmp_path / "chat.jsonl"
    data.write_text(json.dumps({"messages": messages, "images": names}) + "\n")
    settings = sets("rollout.prompts_per_step=1", "data.tiles=true", "cluster.listen=127.0.0.1:0", "cluster.http=127.0.0.1:0")
    coordinator("train", data, "--model", model, "--recipe=sft", "--test", data, "--steps=1", "--out", tmp_path / "run", *settings)
    ours = json.loads((tmp_path / "run/metrics.jsonl").read_text())

    if family in BY_WHOLE_CHATS:
        chat = {"messages": messages, **({"images": images} if images else {})}
        total, tokens = measure_in_trl(model, [chat], tmp_path, assistant_only_loss=True)
    else:
        total, tokens = measure_in_trl(model, split_at_responses(messages, images), tmp_path)
    assert ours["tokens"] == len(tokens)
    assert ours["loss"] == pytest.approx(total / len(tokens), rel=1e-6)
    assert ours["held_out_loss_before"] == pytest.approx(ours["loss"], rel=1e-6)
