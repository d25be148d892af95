#!/usr/bin/env python3
"""A real run for hours, with a fault every few seconds: memory, descriptors and threads of the processes that live through it must stay flat.

usage: tests/soak.py [--minutes 120] [--seed 1] [--to target/soak]    QUORUM_BIN names the executables (default target/release)

Coordinator, learner and one worker are never killed, since a new process would hide what the old one piled up: they are stopped, at times for so
long that they must join again. A second worker is killed and comes back under another name. Strangers connect, and the page is read all along.
"""
import argparse
import contextlib
import json
import os
import random
import shlex
import signal
import socket
import statistics
import subprocess
import sys
import time
import urllib.request
from collections import Counter
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
BIN = Path(os.environ.get("QUORUM_BIN", ROOT / "target/release")).resolve()
LASTING = ["coordinator", "learner", "steady"]
# By how much the median of the last quarter may exceed that of the second: a share of it, and besides.
ALLOWED = {"megabytes": (0.1, 8), "descriptors": (0, 4), "threads": (0, 4)}
# Longest time without a step, seconds.
PATIENCE = 120
# Pays by vote, slowly: what piles up does so by calls and steps, and the cores stay free for other checks.
PAY = """import json, sys, time
for line in sys.stdin:
    group = json.loads(line)
    time.sleep(1)
    best = [v["answer"] for v in group["vote"][:1]]
    print(json.dumps({"rewards": [float(r["answer"] in best) for r in group["responses"]]}), flush=True)
"""


class Soak:
    def __init__(self, to, seed):
        self.to, self.random, self.processes, self.faults = to, random.Random(seed), {}, Counter()
        self.endpoints = to / "run/endpoints.json"

    def start(self, name, program, *arguments):
        with open(self.to / f"{name}.log", "a") as log:
            self.processes[name] = subprocess.Popen([BIN / program, *arguments], cwd=ROOT, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def member(self, name, program):
        self.start(name, program, "--coordinator-file", self.endpoints, "--threads", "1", "--id", f"{name}-{self.faults.total()}")

    def begin(self):
        (self.to / "pay.py").write_text(PAY)
        settings = [
            f"run.dir={self.to / 'run'}", "run.steps=1000000", "rollout.prompts_per_step=2", "rollout.reward=command",
            f"rollout.reward_command=python3 {shlex.quote(str(self.to / 'pay.py'))}", "optim.learning_rate=1e-6", "optim.gradient_batches=1",
            "learner.lanes=1", "checkpoint.every=10", "eval.every=200", "cluster.relay_fanout=1",
        ]
        self.start("coordinator", "coordinator", "--config", "tests/configs/small.toml", "--progress", "plain", *(w for s in settings for w in ["--set", s]))
        for name, program in [("learner", "learner"), ("steady", "rollout-worker"), ("victim", "rollout-worker")]:
            self.member(name, program)

    def address(self, kind):
        return json.loads(self.endpoints.read_text())[kind]

    def kill(self):
        self.processes["victim"].send_signal(self.random.choice([signal.SIGKILL, signal.SIGTERM]))
        self.processes["victim"].wait(PATIENCE)
        self.member("victim", "rollout-worker")

    def stop(self):
        process = self.random.choice(list(self.processes.values()))
        process.send_signal(signal.SIGSTOP)
        time.sleep(self.random.uniform(0.5, 5))
        process.send_signal(signal.SIGCONT)

    def strangers(self):
        for kind in ["grpc", "http"] * 20:
            with contextlib.suppress(OSError), socket.create_connection(tuple(self.address(kind).rsplit(":", 1)), 5) as stranger:
                stranger.sendall(self.random.randbytes(self.random.randrange(100)))

    def disturb(self):
        for path in ["metrics", "api/v1/run", "api/v1/groups", "api/v1/events"]:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{self.address('http')}/{path}", timeout=PATIENCE) as answer:
                answer.readline()
        fault = self.random.choice([self.kill, self.stop, self.strangers])
        self.faults[fault.__name__] += 1
        fault()

    def steps(self):
        metrics = self.to / "run/metrics.jsonl"
        return metrics.read_bytes().count(b"\n") if metrics.exists() else 0

    def sample(self, name):
        process = self.processes[name]
        if process.poll() is not None:
            sys.exit(f"{name} ended with {process.returncode}; see {self.to / name}.log")
        status = dict(line.split(":", 1) for line in Path(f"/proc/{process.pid}/status").read_text().splitlines())
        descriptors = len(os.listdir(f"/proc/{process.pid}/fd"))
        return {"megabytes": int(status["VmRSS"].split()[0]) * 1024 / 1e6, "descriptors": descriptors, "threads": int(status["Threads"])}

    def run(self, seconds):
        start = stepped = time.monotonic()
        samples, steps = [], 0
        while time.monotonic() - start < seconds:
            time.sleep(self.random.uniform(4, 12))
            if self.steps() > steps:
                steps, stepped = self.steps(), time.monotonic()
            if time.monotonic() - stepped > PATIENCE:
                sys.exit(f"no step for {PATIENCE} s after step {steps}; the logs are in {self.to}")
            samples.append({"seconds": round(time.monotonic() - start), "steps": steps, **{name: self.sample(name) for name in LASTING}})
            with open(self.to / "samples.jsonl", "a") as file:
                print(json.dumps(samples[-1]), file=file)
            if steps:
                self.disturb()
        return samples


def is_flat(samples):
    """Prints the medians of each quarter; the first one, in which caches fill, is not judged."""
    flat, n = True, len(samples)
    for name in LASTING:
        for figure, (share, besides) in ALLOWED.items():
            quarters = [statistics.median(s[name][figure] for s in samples[q * n // 4 : (q + 1) * n // 4]) for q in range(4)]
            grows = quarters[3] > quarters[1] * (1 + share) + besides
            print(f"{name:12}{figure:12}", *(f"{q:7.0f}" for q in quarters), "  GROWS" * grows)
            flat &= not grows
    return flat


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=int, default=120)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--to", type=Path, default=ROOT / "target/soak", help="new directory for the run, logs and samples.jsonl")
    options = parser.parse_args()
    if options.minutes < 2 or options.to.exists():
        parser.error(f"it takes at least 2 minutes, and {options.to} must not exist")
    options.to.mkdir(parents=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    soak = Soak(options.to.resolve(), options.seed)
    try:
        soak.begin()
        samples = soak.run(60 * options.minutes)
    finally:
        for process in soak.processes.values():
            process.kill()
    print(f"{options.minutes} minutes, {samples[-1]['steps']} steps, faults: {dict(soak.faults)}; medians by quarter:")
    return 0 if is_flat(samples) else 1


if __name__ == "__main__":
    sys.exit(main())
