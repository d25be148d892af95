"""A step of the torch backend against a plain PyTorch loop on the same batches, and the bytes that a rank holds.

    taskset -c 0 python3 bench/fsdp/step.py [--bin target/release] [ARGUMENTS OF THE RUN]

The backend's time is a real run's, from the batch's arrival to the published weights. This script stands in for the
run's python3, to see the batches. It runs the plain loop on each as soon as the backend has finished with it, so both
meet the same load, and that time is taken out of the backend's.
"""

import argparse
import json
import os
import re
import runpy
import shlex
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

# Without a reference policy and with one gradient batch, a step is one forward and one backward pass.
SETTINGS = ["learner.backend=torch", "objective.beta=0", "optim.gradient_batches=1", "eval.enabled=false"]
SETTINGS += ["rollout.prompts_per_step=32", "view.count=1", "run.steps=9", "checkpoint.every=1000"]
SETTINGS += ["cluster.listen=127.0.0.1:0", "cluster.http=127.0.0.1:0"]


class Plain:
    """An unsharded model with one padded row for each response, as trainers built on transformers have it."""

    def __init__(self, model_dir: str, vision: Any) -> None:
        import torch
        from transformers import AutoModelForImageTextToText

        self.vision = vision
        self.model = AutoModelForImageTextToText.from_pretrained(model_dir, dtype=torch.float32)
        self.optimizer = torch.optim.AdamW(self.model.parameters(), lr=1e-6, fused=True)

    def inputs(self, packs: list[Any], data: bytes) -> tuple[dict[str, Any], Any]:
        """With the mask of the response tokens."""
        import torch
        from torch.nn.utils.rnn import pad_sequence

        sizes = [sum(t * h * w for t, h, w in pack["grids"]) * self.vision.patch_numbers for pack in packs]
        pixels = torch.frombuffer(data, dtype=torch.float32).split(sizes)
        rows = [(pack, own, tokens) for pack, own in zip(packs, pixels, strict=True) for tokens in pack["responses"]]
        ids = pad_sequence([torch.tensor(pack["ids"] + tokens) for pack, _, tokens in rows], True)
        kinds = pad_sequence([torch.tensor([1] * len(pack["ids"]) + [2] * len(t)) for pack, _, t in rows], True)
        images = self.vision.inputs(torch.cat([row[1] for row in rows]), [g for row in rows for g in row[0]["grids"]])
        types = {} if self.vision.tile else {"mm_token_type_ids": (ids == self.vision.token).int()}
        return {"input_ids": ids, "attention_mask": kinds > 0, **images, **types}, kinds[:, 1:] == 2

    def step(self, passes: list[tuple[list[Any], bytes]]) -> float:
        """Its seconds, without collating."""
        import torch

        batches = [self.inputs(*one) for one in passes]
        start = time.perf_counter()
        for inputs, responses in batches:
            hidden = self.model.model(**inputs, use_cache=False).last_hidden_state[:, :-1][responses]
            targets = inputs["input_ids"][:, 1:][responses]
            torch.nn.functional.cross_entropy(self.model.lm_head(hidden), targets).backward()
        torch.nn.utils.clip_grad_norm_(self.model.parameters(), 1.0)
        self.optimizer.step()
        self.optimizer.zero_grad()
        return time.perf_counter() - start


def as_python() -> None:
    """Runs the package as the learner asks, and logs the plain loop's time for each step."""
    from quorum_torch import batch, serve

    class Watched(serve.Rank):
        def build(self, settings: dict[str, Any], vision: Any, optimizer: dict[str, Any]) -> int:
            self.plain = Plain(settings["model_dir"], batch.Vision(**vision))
            self.passes: list[tuple[list[Any], bytes]] = []
            return super().build(settings, vision, optimizer)

        def forward(self, packs: list[Any], tower: bool, train: bool, data: bytes = b"") -> tuple[None, bytes]:
            self.passes += [(packs, data)] * train
            return super().forward(packs, tower, train, data)

        def step(self, rate: float, steps: int) -> dict[str, object]:
            result, start = super().step(rate, steps), time.perf_counter()
            print(f"plain {self.plain.step(self.passes)} of {time.perf_counter() - start}", file=sys.stderr)
            self.passes = []
            return result

    vars(serve)["Rank"] = Watched
    del sys.argv[1:3]
    runpy.run_module("quorum_torch")


def run(command: list[str], directory: Path, path: str) -> list[str]:
    """The logs of its ranks."""
    command = [*command, f"--set=run.dir={directory}"]
    subprocess.run(command, env=os.environ | {"PATH": path}, stdout=subprocess.DEVNULL, check=True, timeout=7200)
    return [log.read_text() for log in directory.glob("logs/learner-*")]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", default="target/release")
    parser.add_argument("--time-only", action="store_true", help="leave out the run on two ranks")
    args, own = parser.parse_known_args()
    command = [
        f"{args.bin}/coordinator",
        "--preset=digits-grpo",
        "--workers=1",
        *(f"--set={s}" for s in SETTINGS),
        *own,
    ]
    with tempfile.TemporaryDirectory() as scratch:
        python, script = shlex.quote(sys.executable), shlex.quote(__file__)
        shim = Path(scratch, "python3")
        shim.write_text(f'#!/bin/sh\n[ "$3" != serve ] || set -- {script} "$@"\nexec {python} "$@"\n')
        shim.chmod(0o755)
        [log] = run(command, Path(scratch, "one"), f"{scratch}:{os.environ['PATH']}")
        timings = map(json.loads, Path(scratch, "one/timing.jsonl").read_text().splitlines())
        steps = [
            (t["train_seconds"] - t.get("checkpoint_seconds", 0) - float(spent), float(plain))
            for t, (plain, spent) in zip(timings, re.findall(r"plain (\S+) of (\S+)", log), strict=True)
        ][1:]
        ratios = sorted(ours / plain for ours, plain in steps)
        ours, plain = map(statistics.median, zip(*steps, strict=True))
        print(f"step: {ours:.2f} s, plain loop {plain:.2f} s, ratio {statistics.median(ratios):.2f}", end=" ")
        print(f"({ratios[0]:.2f} to {ratios[-1]:.2f} over {len(ratios)} steps)", flush=True)
        if args.time_only:
            return
        two = run([*command, "--ranks=2", "--set=run.steps=1"], Path(scratch, "two"), os.environ["PATH"])
        whole, *halves = (int(re.findall(r"state_bytes=(\d+)", text)[0]) for text in [log, *two])
        print(f"parameters and optimiser: {whole} bytes on one rank, at most {max(halves) / whole:.1%} on each of two")


if __name__ == "__main__":
    if sys.argv[1:2] == ["-m"]:
        as_python()
    else:
        main()
