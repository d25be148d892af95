"""The CPU time of `label` on one core, beside fewer fields and beside transformers.

Quorum's times include its start. That of transformers leaves out imports and loading. It computes in f32, and its
vision tower sees each receipt once.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import torch
from PIL import Image
from transformers import AutoModelForImageTextToText, AutoProcessor
from work import SCHEMA, SEEING, SMOLVLM, Work, count_child_seconds

RECEIPTS = 6
# What `label` asks of each field.
SUFFIX = "\nGive a very brief answer."
SAMPLES = 4
NEW_TOKENS = 64
LONGEST_EDGE = 1024


def copy_receipts(source: Path, count: int, to: Path) -> Path:
    to.mkdir()
    for receipt in sorted(source.glob("*.jpg"))[:count]:
        shutil.copy(receipt, to)
    return to


def time_cold(command: list[str | Path], scratch: Path) -> float:
    """The CPU seconds of a command that writes a table, from an empty cache."""
    with tempfile.TemporaryDirectory(dir=scratch) as folder:
        environment = {**os.environ, "QUORUM_CACHE_DIR": folder}
        began = count_child_seconds()
        subprocess.run([*command, "--to", f"{folder}/out.jsonl"], check=True, env=environment, stdout=sys.stderr)
        return count_child_seconds() - began


def time_transformers(receipts: Path) -> float:
    torch.set_grad_enabled(False)
    torch.set_num_threads(1)
    processor = AutoProcessor.from_pretrained(SMOLVLM, size={"longest_edge": LONGEST_EDGE})
    model = AutoModelForImageTextToText.from_pretrained(SMOLVLM, dtype=torch.float32)
    questions = [field["description"] + SUFFIX for field in json.loads(SCHEMA.read_text())["properties"].values()]
    began = time.process_time()
    for receipt in sorted(receipts.iterdir()):
        image = Image.open(receipt)
        features = None
        for question in questions:
            messages = [{"role": "user", "content": [{"type": "image"}, {"type": "text", "text": question}]}]
            text = processor.apply_chat_template(messages, add_generation_prompt=True)
            inputs = processor(text=text, images=[image], return_tensors="pt")
            if features is None:
                features = torch.cat(list(model.get_image_features(inputs["pixel_values"]).pooler_output))
            embedded = model.get_input_embeddings()(inputs["input_ids"])
            embedded[inputs["input_ids"] == model.config.image_token_id] = features
            prompt = {"inputs_embeds": embedded, "attention_mask": inputs["attention_mask"], "max_new_tokens": NEW_TOKENS}
            model.generate(**prompt, do_sample=False)
            model.generate(**prompt, do_sample=True, temperature=1.0, top_k=0, num_return_sequences=SAMPLES)
    return time.process_time() - began


def measure_speed(work: Work) -> list[list[object]]:
    os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
    with tempfile.TemporaryDirectory(dir=work.out) as folder:
        scratch = Path(folder)
        few = copy_receipts(work.out / "test", RECEIPTS, scratch / "few")
        one_field = scratch / "total.json"
        one_field.write_text(json.dumps({"properties": {"total": json.loads(SCHEMA.read_text())["properties"]["total"]}}))

        def label(receipts: Path, schema: Path) -> list[str | Path]:
            return [work.coordinator, "label", "--voter", SMOLVLM, *SEEING, "--data", receipts, "--schema", schema]

        one = time_cold(label(few, one_field), scratch) / RECEIPTS
        three = time_cold(label(few, SCHEMA), scratch) / RECEIPTS
        theirs = time_transformers(few) / RECEIPTS
    figures = {
        "label, one field, CPU seconds a receipt": one,
        "label, three fields, CPU seconds a receipt": three,
        "transformers, three fields, CPU seconds a receipt": theirs,
        "three fields over one": three / one,
        "transformers over label": theirs / three,
    }
    lines: list[list[object]] = [[name, f"{value:.2f}"] for name, value in figures.items()]
    return [["measure", "value"], *lines]
