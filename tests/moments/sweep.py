#!/usr/bin/env python3
"""Kills a real run once at each write, sync, rename and removal in its directory, from its start to its end, and likewise one that is resumed. Each time the
same command must go on, and end with the same bits. Needs a C compiler for failpoints.c, and the executables (cargo build --release)."""
import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
# The least that has an evaluation, sampling ahead, a replay, and a checkpoint that is pruned.
SETS = ["run.steps=5", "rollout.prompts_per_step=2", "rollout.max_lag=1", "eval.questions=1", "checkpoint.keep=2"]
# Where the run that is resumed was killed: one step after a checkpoint.
HALF_WAY = ("coordinator write ./metrics.jsonl", 3)


class Trial:
    """A run directory: an empty one, or a copy of another trial's."""

    def __init__(self, options, begun=None):
        self.options, self.home = options, Path(tempfile.mkdtemp(dir=options.scratch))
        self.dir = self.home / "run"
        if begun:
            shutil.copytree(begun.dir, self.dir)

    def run(self, point="", nth=0):
        command = [self.options.bin / "coordinator", "--config", "tests/configs/small.toml", "--workers", "1", "--continue"]
        command += [f"--set={setting}" for setting in [*SETS, f"run.dir={self.dir}"]]
        fail = {"DIR": self.dir, "TRACE": self.home / "trace", "MARK": self.home / "mark", "POINT": point, "NTH": nth}
        env = {**os.environ, "LD_PRELOAD": self.options.library, **{f"FAIL_{name}": str(value) for name, value in fail.items()}}
        return subprocess.run(command, cwd=HERE.parents[1], env=env, capture_output=True, text=True, timeout=300)

    def end(self, *moment):
        """What must not differ, or why the run does not get there."""
        ran = self.run(*moment)
        if ran.returncode == -signal.SIGKILL:
            ran = self.run()
        if ran.returncode:
            return f"does not go on: {ran.stderr.strip()}"
        files = [(self.dir / name).read_text() for name in ["metrics.jsonl", "eval-before.jsonl", "eval-after.jsonl"]]
        return json.loads((self.dir / "report.json").read_text())["weights_sha256"], files


def moments(trial, most):
    """(point, n) for each time that the trial passed a point; of a point at most so many, spread evenly."""
    for point, times in Counter((trial.home / "trace").read_text().splitlines()).items():
        tried = min(times, most)
        yield from ((point, 1 + i * (times - 1) // max(tried - 1, 1)) for i in range(tried))


def sweep(options, name, begun, wanted):
    def killed_at(moment):
        trial = Trial(options, begun)
        end, reached = trial.end(*moment), (trial.home / "mark").exists()
        shutil.rmtree(trial.home)
        if end != wanted:
            print(f"{name}, killed at {moment}: {end if isinstance(end, str) else 'ends elsewhere'}", flush=True)
        # How answers share the ledger's transactions differs from run to run.
        return "failed" if end != wanted else "same bits" if reached else "not reached"

    undisturbed = Trial(options, begun)
    assert undisturbed.end() == wanted
    planned = list(moments(undisturbed, options.most))
    print(f"{name}: {len(planned)} moments at {len(dict(planned))} points", flush=True)
    with ThreadPoolExecutor(options.jobs) as pool:
        outcomes = Counter(pool.map(killed_at, planned))
    print(f"{name}: {dict(outcomes)}", flush=True)
    return not outcomes["failed"] and outcomes["same bits"] > outcomes["not reached"]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=lambda path: Path(path).resolve(), default=HERE.parents[1] / "target/release")
    parser.add_argument("--most", type=int, default=sys.maxsize, help="kills at one kind of call on one file (default: all)")
    parser.add_argument("--jobs", type=int, default=2 * os.cpu_count())
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        options.scratch, options.library = Path(scratch).resolve(), f"{scratch}/failpoints.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-Wall", "-o", options.library, HERE / "failpoints.c", "-ldl"], check=True)
        wanted, begun = Trial(options).end(), Trial(options)
        assert not isinstance(wanted, str), wanted
        assert begun.run(*HALF_WAY).returncode == -signal.SIGKILL
        passed = [sweep(options, "a new run", None, wanted), sweep(options, "a resumed run", begun, wanted)]
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
