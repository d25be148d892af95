"""The Python side of `quorum-bench images`: photographs to the patches of Qwen2.5-VL with Pillow and the fast image processor of transformers, one thread.

    V/bin/python bench/peers/images.py FOLDER [repeats]        # V as for torch_speed.py, and torchvision

Prints one JSON line: images per second of processor time.
"""
import json, os, pathlib, sys, time
os.environ.update(OMP_NUM_THREADS="1", MKL_NUM_THREADS="1", CUDA_VISIBLE_DEVICES="")
import torch
from PIL import Image
from transformers import Qwen2VLImageProcessor
torch.set_num_threads(1)

files = sorted(p for p in pathlib.Path(sys.argv[1]).iterdir() if p.suffix in (".jpg", ".jpeg", ".png"))
processor = Qwen2VLImageProcessor(min_pixels=56 * 56, max_pixels=28 * 28 * 1280)
times = []
for _ in range((int(sys.argv[2]) if len(sys.argv) > 2 else 3) + 1):
    start = time.process_time()
    for file in files:
        processor(images=[Image.open(file).convert("RGB")], return_tensors="pt")
    times.append(time.process_time() - start)
times = sorted(times[1:])
print(json.dumps({"peer": f"{type(processor).__name__}, torch {torch.__version__}", "images": len(files),
                  "cpu_ms_median": times[len(times) // 2] / len(files) * 1e3, "images_per_cpu_second": len(files) / times[len(times) // 2]}))
