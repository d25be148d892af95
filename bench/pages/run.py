"""Compares the first pages that Quorum draws with PDFium's, and measures the memory that a folder of PDFs takes.

    apt-get install time
    pip install numpy pillow pypdfium2
    python3 bench/pages/run.py FOLDER... > pages.csv

Quorum's time is what `label` takes with an empty cache, less what it takes with a full one. That includes a process
for each document, its checks and a PNG file. The executables are in $QUORUM_BIN, or target/release.
"""

import io
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import pypdfium2
from PIL import Image

COORDINATOR = Path(os.environ.get("QUORUM_BIN", "target/release")).resolve() / "coordinator"
ROUNDS = 3
# Pages are compared at this width.
LOW_RESOLUTION = 200


@dataclass
class Usage:
    seconds: float
    megabytes: float


def label(work: Path, data: Path, *flags: str) -> Usage:
    """Labels a PDF or a folder of them by a file's vote, with the cache in `work`."""
    names = [file.name for file in data.iterdir()] if data.is_dir() else [data.name]
    out = Path(tempfile.mkdtemp(dir=work))
    (out / "voter.jsonl").write_text("".join(json.dumps({"image": name, "label": "a"}) + "\n" for name in names))
    command = [str(COORDINATOR), "label", str(data), "--question", "Which?", "--voter", "voter.jsonl", "--to", "o.csv"]
    # A child of this process would start with its peak memory.
    timed = ["/usr/bin/time", "-f", "%U %S %M", "-o", "usage", *command, *flags]
    environment = {**os.environ, "QUORUM_CACHE_DIR": str(work / "cache")}
    subprocess.run(timed, cwd=out, env=environment, check=True, capture_output=True, text=True)
    user, system, kilobytes = map(float, (out / "usage").read_text().split())
    return Usage(user + system, kilobytes / 1000)


def draw_with_pdfium(file: Path, width: int) -> Image.Image:
    document = pypdfium2.PdfDocument(file)
    document.init_forms()
    page = document[0]
    return page.render(scale=width / page.get_width()).to_pil()


def correlate(ours: Image.Image, theirs: Image.Image) -> float:
    size = (LOW_RESOLUTION, LOW_RESOLUTION * ours.height // ours.width)
    levels = [np.ravel(page.convert("L").resize(size, Image.Resampling.BILINEAR)) for page in (ours, theirs)]
    return float(np.corrcoef(levels)[0, 1])


def compare_pages(work: Path, folder: Path) -> dict[Path, int]:
    """Returns the width of each first page that Quorum draws."""
    widths = {}
    correlations = {}
    files = sorted(folder.glob("*.pdf"))
    for file in files:
        shutil.rmtree(work / "cache", ignore_errors=True)
        try:
            label(work, file, "--pages", "1")
        except subprocess.CalledProcessError as refusal:
            print(refusal.stderr, file=sys.stderr)
            continue
        with Image.open(next(work.glob("cache/pages/*/*/1.image"))) as ours:
            widths[file] = ours.width
            correlations[file] = correlate(ours, draw_with_pdfium(file, ours.width))
    worst = min(correlations, key=correlations.__getitem__)
    print(f"the least alike is {worst}", file=sys.stderr)
    print(f"{folder.name},refused,{len(files)},{len(files) - len(widths)}")
    print(f"{folder.name},lowest correlation,{len(widths)},{correlations[worst]:.3f}")
    print(f"{folder.name},median correlation,{len(widths)},{statistics.median(correlations.values()):.3f}")
    return widths


def compare_times(work: Path, name: str, widths: dict[Path, int]) -> None:
    folder = Path(tempfile.mkdtemp(dir=work))
    for file in widths:
        shutil.copy(file, folder)
    rounds = []
    for _ in range(ROUNDS):
        shutil.rmtree(work / "cache")
        cold = label(work, folder, "--pages", "1")
        warm = label(work, folder, "--pages", "1")
        seconds = {"Quorum": cold.seconds - warm.seconds, "PDFium": 0.0, "PDFium and a PNG": 0.0}
        for file, width in widths.items():
            start = time.process_time()
            page = draw_with_pdfium(file, width)
            seconds["PDFium"] += time.process_time() - start
            page.save(io.BytesIO(), "png", compress_level=1)
            seconds["PDFium and a PNG"] += time.process_time() - start
        rounds.append(seconds)
    for renderer in rounds[0]:
        median = statistics.median(seconds[renderer] for seconds in rounds)
        print(f"{name},CPU ms a page: {renderer},{len(widths)},{1000 * median / len(widths):.0f}")


def measure_memory(work: Path, name: str, files: list[Path], documents: int) -> None:
    folder = Path(tempfile.mkdtemp(dir=work))
    for number in range(documents):
        # A comment makes each copy a document of its own.
        content = files[number % len(files)].read_bytes() + f"\n% {number} of {documents}\n".encode()
        (folder / f"{number}.pdf").write_bytes(content)
    for cache in ["empty", "full"]:
        print(f"{name},peak MB of any process: cache {cache},{documents},{label(work, folder).megabytes:.0f}")


def main() -> None:
    folders = [Path(name).absolute() for name in sys.argv[1:]]
    if not folders:
        sys.exit(__doc__)
    print("folder,measure,n,value")
    with tempfile.TemporaryDirectory() as scratch:
        work = Path(scratch)
        for folder in folders:
            compare_times(work, folder.name, compare_pages(work, folder))
        for documents in [100, 1000]:
            measure_memory(work, folders[0].name, sorted(folders[0].glob("*.pdf")), documents)


if __name__ == "__main__":
    main()
