"""`quorum train --report-to` with the executables in QUORUM_BIN."""

import json
import os
import subprocess
from pathlib import Path

import pytest
from conftest import WandbReader, kill_group, wait_until

SETTINGS = [
    "run.steps=8",
    "rollout.prompts_per_step=4",
    "rollout.group_size=4",
    "view.count=1",
    "optim.gradient_batches=1",
    "eval.questions=4",
    "eval.samples=2",
    "eval.every=4",
    "checkpoint.every=2",
]


@pytest.fixture
def quorum(monkeypatch):
    monkeypatch.setenv("QUORUM_SET", "cluster.listen=127.0.0.1:0;cluster.http=127.0.0.1:0")
    executable = Path(os.environ["QUORUM_BIN"]) / "quorum"
    assert executable.exists(), f"{executable} is missing: cargo build --release, or set QUORUM_BIN"
    return executable


def train_command(quorum, directory, trackers):
    command = [quorum, "train", "--preset", "digits-grpo", "--out", directory, "--report-to", trackers]
    for setting in SETTINGS:
        command += ["--set", setting]
    return command


def count_lines(path):
    return path.read_text().count("\n") if path.exists() else 0


def read_history(path, section):
    history = {}
    for line in path.read_text().splitlines():
        fields = json.loads(line)
        for name, value in fields.items():
            if name not in ("step", "version") and type(value) in (int, float):
                history.setdefault(f"{section}/{name}", []).append((fields["step"], value))
    return history


def only(history, section):
    return {name: points for name, points in history.items() if name.startswith(f"{section}/")}


def steps_of(points):
    return [step for step, _ in points]


def test_both_trackers_hold_each_step_once_after_a_kill_and_a_resume(quorum, mlflow, tmp_path):
    directory = tmp_path / "run"
    metrics = directory / "metrics.jsonl"
    first = subprocess.Popen(train_command(quorum, directory, "wandb,mlflow"), start_new_session=True)
    try:
        wait_until(lambda: count_lines(metrics) >= 3 or first.poll() is not None, "three steps", seconds=600)
    finally:
        kill_group(first)
    assert 3 <= count_lines(metrics) < 8

    subprocess.run([quorum, "resume", directory], check=True, timeout=600)

    wandb = WandbReader(directory)
    for history in (wandb.history(), mlflow.history()):
        assert only(history, "train") == read_history(metrics, "train")
        assert only(history, "eval") == read_history(directory / "evaluations.jsonl", "eval")
        # A step that ran twice took two different times, so only the steps can be compared.
        assert steps_of(history["time/step_seconds"]) == list(range(1, 9))
        assert steps_of(history["eval/greedy"]) == [0, 4, 8]
        assert list(range(1, 9)) in [steps_of(points) for points in only(history, "train").values()]
    assert len({record["run"]["run_id"] for record in wandb.records("run")}) == 1
    assert wandb.config()["rollout.group_size"] == 4
    assert mlflow.run().data.params["rollout.group_size"] == "4"
    assert mlflow.run().info.status == "FINISHED"


def test_an_unreachable_mlflow_server_does_not_stop_training(quorum, tmp_path):
    directory = tmp_path / "run"
    subprocess.run(train_command(quorum, directory, "mlflow"), check=True, timeout=600)
    assert count_lines(directory / "metrics.jsonl") == 8
    assert "`quorum resume` logs them" in (directory / "logs/mlflow.log").read_text().splitlines()[-1]
