"""The peak memory of `label` on some receipts, and on ten copies of each, so that only the number of rows differs."""

import contextlib
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import psutil
from work import SCHEMA, SEEING, SMOLVLM, Work

RECEIPTS = 6


def measure_peak_megabytes(command: list[str | Path]) -> float:
    """The most resident memory that the command's processes had together."""
    process = psutil.Popen(command, stdout=sys.stderr)
    peak = 0
    while process.poll() is None:
        with contextlib.suppress(psutil.Error):
            peak = max(peak, sum(one.memory_info().rss for one in [process, *process.children(recursive=True)]))
        time.sleep(0.25)
    if process.returncode:
        raise subprocess.CalledProcessError(process.returncode, command)
    return peak / 1e6


def measure_memory(work: Work) -> list[list[object]]:
    lines: list[list[object]] = [["rows", "peak MB"]]
    for copies in (1, 10):
        with tempfile.TemporaryDirectory(dir=work.out) as folder:
            rows = Path(folder) / "rows"
            rows.mkdir()
            for copy in range(copies):
                for receipt in sorted((work.out / "test").glob("*.jpg"))[:RECEIPTS]:
                    # Bytes after the end of a JPEG make it another file with the same pixels.
                    (rows / f"{copy}-{receipt.name}").write_bytes(receipt.read_bytes() + bytes(copy))
            options: list[str | Path] = ["--voter", SMOLVLM, *SEEING, "--data", rows, "--schema", SCHEMA]
            peak = measure_peak_megabytes([work.coordinator, "label", *options, "--to", f"{rows}.csv"])
        lines.append([copies * RECEIPTS, round(peak)])
    return lines
