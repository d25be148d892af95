"""Runs of the real executables on tests/configs/small.toml."""

import json
import os
import shutil
import sqlite3
import subprocess
import time
from contextlib import closing, suppress
from pathlib import Path

import numpy as np
import psutil
from safetensors.numpy import load_file

ROOT = Path(__file__).resolve().parents[2]
BIN = Path(os.environ.get("QUORUM_BIN", ROOT / "target/release"))
TORCH = "learner.backend=torch"
TIMEOUT = 900
# Gives a gradient whatever the model says. The built-in rewards need a response that has ended.
BY_TEXT = ["rollout.reward=function", f"rollout.reward_functions=['{ROOT}/tests/torch/by_text.py:score']"]
# For models with random weights.
RANDOM = [*BY_TEXT, "vote.extract.whole=true", "view.count=1", "rollout.max_new_tokens=6"]


def coordinator(*args, check=True, **options):
    command = [BIN / "coordinator", *map(str, args)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=TIMEOUT, check=False, **options)
    assert not check or done.returncode == 0, done.stdout + done.stderr
    return done


def sets(*settings):
    return [f"--set={setting}" for setting in settings]


def questions(tmp_path, images):
    """A data set whose rows have these numbers of images."""
    files = [shutil.copy(ROOT / f"tests/fixtures/images/img_{size}.png", tmp_path) for size in ("84x56", "100x75")]
    rows = [{"question": f"What is {i}?" * (1 + i % 3), "images": files[2 - n :]} for i, n in enumerate(images)]
    path = tmp_path / "questions.jsonl"
    path.write_text("".join(json.dumps(row) + "\n" for row in rows))
    return [f"data.train={path}", "data.test=", f"rollout.prompts_per_step={len(images)}"]


class Run:
    def __init__(self, directory, *settings, flags=()):
        self.dir, self.flags = directory, list(flags)
        self.output = directory.with_suffix(".log")
        own = sets(f"run.dir={directory}", "eval.enabled=false", "cluster.heartbeat_seconds=1", *settings)
        self.start("--config", "tests/configs/small.toml", *own)

    @classmethod
    def at(cls, directory):
        """A run that exists already."""
        run = cls.__new__(cls)
        run.dir, run.flags, run.output = directory, [], directory.with_suffix(".log")
        return run

    def start(self, *args):
        command = [BIN / "coordinator", *map(str, args), "--workers=1", "--progress=plain", *self.flags]
        with self.output.open("a") as log:
            marked = os.environ | {"TEST_RUN": str(self.dir)}
            self.process = subprocess.Popen(command, cwd=ROOT, stdout=log, stderr=log, env=marked)
        return self

    def resume(self, *args):
        return self.start("resume", self.dir, *args)

    def finish(self, status=0):
        try:
            assert self.process.wait(TIMEOUT) == status, self.logs()
        finally:
            self.process.kill()
        self.wait("all its processes to end", lambda: not self.processes(), seconds=20, running=False)
        return self

    def wait(self, what, look, seconds=TIMEOUT, running=True):
        deadline = time.monotonic() + seconds
        while not (found := look()):
            if time.monotonic() > deadline or (running and self.process.poll() is not None):
                self.process.kill()
                raise AssertionError(f"waited for {what}\n{self.logs()}")
            time.sleep(0.02)
        return found

    def processes(self, word=""):
        """Those of this run that have `word` in their command, wherever they are in the process tree."""
        found = []
        for process in psutil.process_iter():
            with suppress(psutil.Error):
                if process.environ().get("TEST_RUN") == str(self.dir) and word in " ".join(process.cmdline()):
                    found.append(process)
        return found

    def logs(self):
        return "\n".join(f"{log}:\n{log.read_text()[-4000:]}" for log in [self.output, *self.dir.glob("logs/*")])

    def log(self, name):
        return (self.dir / "logs" / f"{name}.log").read_text()

    def metrics(self):
        path = self.dir / "metrics.jsonl"
        return [json.loads(line) for line in path.read_text().split("\n")[:-1]] if path.exists() else []

    def ledger(self, query):
        with closing(sqlite3.connect(f"file:{self.dir}/ledger.db?mode=ro", uri=True)) as ledger:
            return ledger.execute(query).fetchall()

    def check_steps(self, steps):
        """No step or group is lost or counted twice, and no draft is left."""
        metrics = self.metrics()
        assert [row["step"] for row in metrics] == list(range(1, steps + 1))
        groups = self.ledger("SELECT COUNT(*) FROM groups GROUP BY step")
        assert len(groups) == steps and len(set(groups)) == 1
        assert not [*self.dir.glob("checkpoints/.tmp*"), *self.dir.glob("weights/.tmp*"), *self.dir.glob(".ranks*")]

    def adapters(self):
        """As the newest checkpoint has them."""
        files = max(self.dir.glob("checkpoints/step-*")).glob("**/*.safetensors")
        return {name: x for file in files if "optim" not in file.name for name, x in load_file(file).items()}

    def weights(self):
        """The exported model."""
        to = self.dir.with_suffix(f".step{len(self.metrics())}")
        if not to.exists():
            coordinator("export", self.dir, "--step=last", "--to", to, "--dtype", "f32")
        return load_file(to / "model.safetensors")


def cosine(start, a, b):
    """Of the updates from `start` to `a` and to `b`."""
    sums = np.zeros(3)
    for name in a:
        x, y = ((side[name] - start[name]).ravel().astype(np.float64) for side in (a, b))
        sums += x @ y, x @ x, y @ y
    return sums[0] / np.sqrt(sums[1] * sums[2])
