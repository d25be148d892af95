"""`coordinator label` with SigLIP 2 against the same work in transformers, as whole processes in f32 with an
empty cache.

Usage: speed.py COORDINATOR SET. Writes SET/speed.csv, and checks that both give the same answers.
"""

import json
import os
import resource
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from data import read

MODEL = "google/siglip2-base-patch16-224"
IMAGES = int(os.environ.get("IMAGES", "200"))
ROUNDS = int(os.environ.get("ROUNDS", "3"))
BATCH = 16


def with_transformers(rows: Path, choices: Path) -> None:
    import torch
    from PIL import Image
    from transformers import AutoModel, AutoProcessor

    model, processor = AutoModel.from_pretrained(MODEL, dtype=torch.float32), AutoProcessor.from_pretrained(MODEL)
    names = [(line.split(", ")[0], name) for line in choices.read_text().splitlines() for name in line.split(", ")]
    captions = [f"a photo of a {name}." for _, name in names]
    files = [row["image"] for row in read(rows)]
    with torch.inference_mode():
        ids = processor(text=captions, padding="max_length", max_length=64, return_tensors="pt")["input_ids"]
        texts = torch.nn.functional.normalize(model.get_text_features(ids).pooler_output)
        for first in range(0, len(files), BATCH):
            images = [Image.open(file).convert("RGB") for file in files[first : first + BATCH]]
            seen = model.get_image_features(**processor(images=images, return_tensors="pt")).pooler_output
            print(*(names[i][0] for i in (seen @ texts.T).argmax(1)), sep="\n")


def timed(command: list[str | Path]) -> tuple[float, float, str]:
    """Wall seconds, CPU seconds and output."""
    began, before = time.monotonic(), resource.getrusage(resource.RUSAGE_CHILDREN)
    out = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.monotonic() - began, after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime, out


def compare(coordinator: str, folder: Path, scratch: Path) -> None:
    data, rows = (folder / "data").resolve(), scratch / "rows.jsonl"
    lines = [row | {"image": str(data / row["image"])} for row in read(data / "test.jsonl")[:IMAGES]]
    rows.write_text("".join(json.dumps(line) + "\n" for line in lines))
    table = ["images,quorum_seconds,transformers_seconds,ratio,quorum_cpu_seconds,transformers_cpu_seconds,same_answers"]
    for i in range(ROUNDS):
        to = scratch / f"{i}.jsonl"
        asked = [f"--data={rows}", f"--set=data.image_root={data}", f"--choices={data}/choices.txt"]
        ours = timed([coordinator, "label", "--voter", MODEL, *asked, "--set=cache.max_mb=0", "--to", to])
        theirs = timed([sys.executable, __file__, "transformers", rows, data / "choices.txt"])
        answers = [next(value for key, value in row.items() if key.startswith("voter")) for row in read(to)]
        same = sum(a == b for a, b in zip(answers, theirs[2].splitlines(), strict=True))
        figures = [ours[0], theirs[0], theirs[0] / ours[0], ours[1], theirs[1]]
        table.append(",".join([str(len(lines)), *(f"{figure:.2f}" for figure in figures), str(same)]))
    (folder / "speed.csv").write_text("\n".join(table) + "\n")
    print(*table, sep="\n")


if __name__ == "__main__":
    if sys.argv[1] == "transformers":
        with_transformers(Path(sys.argv[2]), Path(sys.argv[3]))
    else:
        with tempfile.TemporaryDirectory() as directory:
            compare(sys.argv[1], Path(sys.argv[2]), Path(directory))
