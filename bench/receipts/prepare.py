"""Splits SROIE's receipts, crops each to its text, and writes the OCR voter's answers and the organisers' labels."""

import json
import random
import time
from pathlib import Path

from PIL import Image
from rapidocr_onnxruntime import RapidOCR
from rules import Box, find_fields

SIZES = {"validation": 40, "test": 120, "train": 250}
MARGIN = 20


def choose_receipts(sroie: Path, split: str) -> list[str]:
    """The names in a split. Of scans that are there twice, only the first is used."""
    by_content: dict[bytes, str] = {}
    for scan in sorted((sroie / "data/img").glob("*.jpg")):
        by_content.setdefault(scan.read_bytes(), scan.stem)
    names = list(by_content.values())
    random.Random(0).shuffle(names)
    start = sum(list(SIZES.values())[: list(SIZES).index(split)])
    return sorted(names[start : start + SIZES[split]])


def read_scan(ocr: RapidOCR, scan: Path, crop: Path) -> dict[str, str | float | None]:
    """Saves the part of the scan that has text, and returns what the rules find there and the CPU time of the OCR."""
    began = time.process_time()
    found, _ = ocr(str(scan))
    seconds = time.process_time() - began
    boxes = []
    for corners, text, _ in found or []:
        xs, ys = zip(*corners, strict=True)
        boxes.append(Box(text, min(xs), min(ys), max(xs), max(ys)))
    image = Image.open(scan).convert("RGB")
    if boxes:
        left = max(0, min(box.left for box in boxes) - MARGIN)
        top = max(0, min(box.top for box in boxes) - MARGIN)
        right = min(image.width, max(box.right for box in boxes) + MARGIN)
        bottom = min(image.height, max(box.bottom for box in boxes) + MARGIN)
        image = image.crop((int(left), int(top), int(right), int(bottom)))
    image.save(crop, quality=95)
    return {"image": crop.name, **find_fields(boxes), "seconds": seconds}


def prepare(sroie: Path, split: str, out: Path) -> None:
    """Writes `out`/SPLIT/, SPLIT.ocr.jsonl and SPLIT.truth.jsonl. It resumes after the last finished receipt."""
    (out / split).mkdir(parents=True, exist_ok=True)
    names = choose_receipts(sroie, split)
    answers = out / f"{split}.ocr.jsonl"
    done = answers.read_text().count("\n") if answers.exists() else 0
    ocr = RapidOCR(intra_op_num_threads=1, inter_op_num_threads=1)
    for name in names[done:]:
        line = read_scan(ocr, sroie / f"data/img/{name}.jpg", out / split / f"{name}.jpg")
        with answers.open("a") as file:
            file.write(json.dumps(line) + "\n")
    truths = [{"image": f"{name}.jpg", **json.loads((sroie / f"data/key/{name}.json").read_text())} for name in names]
    (out / f"{split}.truth.jsonl").write_text("".join(json.dumps(truth) + "\n" for truth in truths))
