"""Records how much of the card and of the RAM a trial uses."""

import shutil
import subprocess
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path

INTERVAL_SECONDS = 0.25
QUERY = ["nvidia-smi", "--query-compute-apps=pid,process_name,used_memory", "--format=csv,noheader,nounits"]
QUERY_SECONDS = 10


@dataclass
class Peaks:
    """In GiB. A peak that is shorter than the interval may be missed."""

    gpu: float = 0
    ram: float = 0
    gpu_by_program: dict[str, float] = field(default_factory=dict)


class MemoryWatch(threading.Thread):
    def __init__(self, log: Path) -> None:
        super().__init__(daemon=True)
        self._log = log
        self._peaks = Peaks()
        self._is_done = threading.Event()

    def run(self) -> None:
        began = time.monotonic()
        with self._log.open("w", buffering=1) as log:
            while not self._is_done.wait(INTERVAL_SECONDS):
                by_program = read_gpu_use()
                ram = read_ram_use()
                print(f"{time.monotonic() - began:.1f} s: RAM {ram} GiB, GPU {by_program}", file=log)
                self._record(by_program, ram)

    def _record(self, by_program: dict[str, float], ram: float) -> None:
        peaks = self._peaks
        peaks.ram = max(peaks.ram, ram)
        peaks.gpu = max(peaks.gpu, round(sum(by_program.values()), 1))
        for program, used in by_program.items():
            peaks.gpu_by_program[program] = max(peaks.gpu_by_program.get(program, 0), used)

    def finish(self) -> Peaks:
        self._is_done.set()
        self.join()
        return self._peaks


def read_gpu_use() -> dict[str, float]:
    """GiB by the name of the program. It is empty without a GPU."""
    if not shutil.which(QUERY[0]):
        return {}
    try:
        table = subprocess.run(QUERY, check=False, capture_output=True, text=True, timeout=QUERY_SECONDS).stdout
    except subprocess.TimeoutExpired:
        return {}
    by_program: dict[str, float] = {}
    for line in table.splitlines():
        fields = line.split(", ")
        if fields[-1].isdigit():
            program = Path(fields[1]).name
            by_program[program] = round(by_program.get(program, 0) + int(fields[-1]) / 1024, 1)
    return by_program


def read_ram_use() -> float:
    kibibytes = {line.split(":")[0]: int(line.split()[1]) for line in Path("/proc/meminfo").read_text().splitlines()}
    return round((kibibytes["MemTotal"] - kibibytes["MemAvailable"]) / 2**20, 1)
