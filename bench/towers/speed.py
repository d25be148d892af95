"""Frozen vision towers in Quorum, PyTorch, ONNX Runtime and llama.cpp on one core, and Quorum on two.

    cargo build --release --workspace
    pip install torch transformers pillow onnx onnxruntime sentencepiece
    pip download --no-deps --no-binary llama-cpp-python llama-cpp-python==0.3.38
    pip install llama_cpp_python-0.3.38.tar.gz    # builds llama.cpp for this CPU
    python bench/towers/speed.py PHOTOS --llama-cpp llama_cpp_python-0.3.38.tar.gz > towers.csv

Every runtime gets the same pixels, and they take turns on new photographs in each round. `seconds` is the median over
the rounds of the wall time for an image; the machine must be idle. `speedup` is the median of the rounds' ratios to
the first runtime. `peak_share` is the share of one core's f32 peak. `cosine` is the mean over all tokens, against
PyTorch. The peers are warmed up, while Quorum starts a new process in each round.
"""

import argparse
import json
import re
import statistics
import subprocess
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
import peers
import torch
from huggingface_hub import snapshot_download
from PIL import Image

MODELS = {"SmolVLM-256M": ("HuggingFaceTB/SmolVLM-256M-Instruct", 2), "SigLIP 2": ("google/siglip2-base-patch16-224", 12)}
"""Each with the images of a round."""
REFERENCE = "PyTorch f32"

Measure = Callable[[list[Path]], tuple[float, Any]]
"""Seconds an image, and the features of all."""


def prepared(name: str, folder: Path) -> Path:
    """The checkpoint, with a processor that leaves an image of the tower's size as it is.

    SmolVLM's would enlarge it first.
    """
    source, config = Path(snapshot_download(name, ignore_patterns=["onnx/*"])), "preprocessor_config.json"
    if not (folder / config).exists():
        folder.mkdir(parents=True, exist_ok=True)
        for file in source.iterdir():
            if file.name != config:
                (folder / file.name).symlink_to(file)
        settings = json.loads((source / config).read_text())
        (folder / config).write_text(json.dumps(settings | {"size": settings.get("max_image_size", settings["size"])}))
    return folder


def peer(runtime: peers.Runtime, size: int) -> Measure:
    runtime(Image.new("RGB", (size, size)))

    def measure(files: list[Path]) -> tuple[float, Any]:
        images, began = [Image.open(file).convert("RGB") for file in files], time.perf_counter()
        features = [runtime(image) for image in images]
        return (time.perf_counter() - began) / len(files), np.concatenate(features, axis=None)

    return measure


def quorum(command: list[str], processes: int, files: list[Path]) -> tuple[float, Any]:
    parts = [(part, part[0].with_suffix(".f32")) for part in np.array_split(np.array(files), processes)]
    running = [subprocess.Popen([*command, "--features", to, *part], stdout=subprocess.PIPE) for part, to in parts]
    seconds = max(json.loads(process.communicate()[0])["wall"] for process in running) / processes
    return seconds, np.concatenate([np.fromfile(to, "<f4") for _, to in parts])


def runtimes(args: argparse.Namespace, folder: Path, work: Path, tower: peers.Tower, width: int) -> dict[str, Measure]:
    others = {REFERENCE: partial(peers.pytorch, tower)}
    others |= {f"ONNX Runtime {dtype}": partial(peers.onnx_runtime, tower, work, dtype == "int8") for dtype in ["f32", "int8"]}
    # llama.cpp has no contrastive models.
    for dtype in ["f32", "q8_0"] if args.llama_cpp and tower.connector is not None else []:
        files = peers.converted(folder, args.llama_cpp, work, dtype)
        others |= {f"llama.cpp {dtype}{' flash attention' * on}": partial(peers.llama_cpp, *files, width, on) for on in [False, True]}
    found = {name: peer(load(), tower.config.image_size) for name, load in others.items() if re.search(args.only, name)}
    for dtype, flags in [("f32", []), ("int8", ["--int8"])]:
        command = [str(args.bin / "quorum-bench"), "tower", str(folder), *flags]
        found[f"Quorum {dtype}"] = partial(quorum, command, 1)
        found[f"Quorum {dtype} two threads"] = partial(quorum, [*command, "--threads=2"], 1)
        found[f"Quorum {dtype} two processes"] = partial(quorum, command, 2)
    return {name: measure for name, measure in found.items() if re.search(args.only, name)}


def compare(args: argparse.Namespace, model: str, peak: float) -> None:
    (name, count), work = MODELS[model], args.work / model
    folder = prepared(name, work / "checkpoint")
    tower = peers.Tower(folder)
    size = tower.config.image_size
    width = tower.config.hidden_size if tower.connector is None else tower.connector.modality_projection.proj.out_features
    measures, photos = runtimes(args, folder, work, tower, width), sorted(args.photos.iterdir())
    results: dict[str, list[tuple[float, Any]]] = {runtime: [] for runtime in measures}
    for first in range(0, args.rounds * count, count):
        files = [work / f"{i}.png" for i in range(first, first + count)]
        for photo, file in zip(photos[first : first + count], files, strict=True):
            Image.open(photo).convert("RGB").resize((size, size), Image.Resampling.LANCZOS).save(file)
        for runtime, measure in measures.items():
            results[runtime].append(measure(files))
    features = {runtime: torch.from_numpy(np.concatenate([x for _, x in rounds])).view(-1, width) for runtime, rounds in results.items()}
    for runtime, rounds in results.items():
        seconds = [seconds for seconds, _ in rounds]
        speedups = [first / own for (first, _), own in zip(next(iter(results.values())), seconds, strict=True)]
        figures = [f"{of(values):.3f}" for values in (seconds, speedups) for of in (statistics.median, min, max)]
        share = tower.operations() / statistics.median(seconds) / peak
        cosine = f"{torch.cosine_similarity(features[runtime], features[REFERENCE]).mean():.4f}" if REFERENCE in features else ""
        print(model, runtime, args.rounds * count, *figures[:3], f"{share:.2f}", cosine, *figures[3:], sep=",", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("photos", type=Path, help="a folder of photographs; the first by name are used")
    parser.add_argument("--llama-cpp", type=Path, help="the source archive of the installed llama-cpp-python; without it, it is left out")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--model", choices=MODELS, action="append", help="default: both")
    parser.add_argument("--only", default="", help="a regular expression for the runtimes; fewer take turns faster, which a noisy machine needs")
    parser.add_argument("--bin", type=Path, default=Path("target/release"), help="where Quorum's executables are")
    parser.add_argument("--work", type=Path, default=Path("target/towers"), help="keeps the converted models")
    args = parser.parse_args()
    torch.set_num_threads(1)
    torch.set_grad_enabled(False)
    peak = json.loads(subprocess.check_output([args.bin / "quorum-bench", "peak"]))["gflops_one_core"] * 1e9
    print("model,runtime,images,seconds,least,most,peak_share,cosine,speedup,least_speedup,most_speedup")
    for model in args.model or MODELS:
        compare(args, model, peak)


if __name__ == "__main__":
    main()
