"""Peak memory of `coordinator label`, summed over its processes, on 100,000 images of 32 pixels.

Usage: memory.py COORDINATOR SET. Writes SET/memory.csv. The voter is SigLIP 2 cut down to one layer and four patches:
its width, tokenizer and vocabulary are the real ones.
"""

import contextlib
import io
import json
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import psutil
import pyarrow
import pyarrow.parquet
from huggingface_hub import snapshot_download
from PIL import Image
from safetensors.numpy import load_file, save_file

IMAGES = int(os.environ.get("IMAGES", "100000"))


def write_voter(to: Path) -> None:
    source = Path(snapshot_download("google/siglip2-base-patch16-224", allow_patterns=["*.json", "*.safetensors"]))
    shutil.copytree(source, to, ignore=shutil.ignore_patterns("*.safetensors"))
    config, images = (json.loads((to / name).read_text()) for name in ("config.json", "preprocessor_config.json"))
    config["text_config"]["num_hidden_layers"] = 1
    config["vision_config"] |= {"num_hidden_layers": 1, "image_size": 32}
    (to / "config.json").write_text(json.dumps(config))
    (to / "preprocessor_config.json").write_text(json.dumps(images | {"size": {"height": 32, "width": 32}}))
    tensors = load_file(source / "model.safetensors")
    tensors = {name: values for name, values in tensors.items() if "layers." not in name or "layers.0." in name}
    positions = "vision_model.embeddings.position_embedding.weight"
    save_file(tensors | {positions: tensors[positions][:4]}, to / "model.safetensors")


def write_images(to: Path) -> None:
    draw, images = random.Random(0), []
    for i in range(IMAGES):
        Image.frombytes("RGB", (32, 32), draw.randbytes(32 * 32 * 3)).save(file := io.BytesIO(), "JPEG")
        images.append({"bytes": file.getvalue(), "path": f"{i}.jpg"})
    pyarrow.parquet.write_table(pyarrow.table({"image": images}), to, row_group_size=100)


def resident(process: psutil.Process) -> int:
    total = 0
    with contextlib.suppress(psutil.Error):
        for one in [process, *process.children(recursive=True)]:
            total += one.memory_info().rss
    return total


def measure(coordinator: str, folder: Path, scratch: Path) -> None:
    write_voter(voter := scratch / "voter")
    write_images(data := scratch / "images.parquet")
    flags = [f"--voter={voter}", f"--data={data}", "--question=Which fruit?", f"--choices={folder}/data/choices.txt"]
    began, peak = time.monotonic(), 0
    label = subprocess.Popen([coordinator, "label", *flags, f"--set=cache.dir={scratch}", f"--to={scratch}/labels.csv"])
    process = psutil.Process(label.pid)
    while label.poll() is None:
        peak = max(peak, resident(process))
        time.sleep(0.1)
    if label.returncode:
        sys.exit(label.returncode)
    table = f"images,peak_mb,seconds\n{IMAGES},{peak / 1e6:.0f},{time.monotonic() - began:.0f}\n"
    (folder / "memory.csv").write_text(table)
    print(table)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        measure(sys.argv[1], Path(sys.argv[2]), Path(directory))
