"""The tracker script, started as the coordinator starts it, on run directories that the tests write."""

import json
import os
import signal
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
import venv
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from conftest import WandbReader, kill_group, wait_until
from ports import reserve_port

SOURCE = (Path(__file__).parents[2] / "coordinator/store/src/record/tracker.py").read_text()
RUN_ID = "0123456789abcdef"
SETTINGS = {"rollout.group_size": 10, "run.steps": 4, "model.path": "digits", "lora.on": True, "data.sets": ["a"]}


class Run:
    """Stands in for the coordinator."""

    def __init__(self, directory):
        self.directory = directory
        self.processes = []
        (directory / "logs").mkdir(parents=True)

    def start(self, tracker, settings=SETTINGS, python=sys.executable, project="", name=""):
        with (self.directory / "logs" / f"{tracker}.log").open("a") as log:
            process = subprocess.Popen(
                [python, "-c", SOURCE, tracker, str(self.directory)],
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                text=True,
                start_new_session=True,
                env={**os.environ, "PYTHONSAFEPATH": "1"},
            )
        self.processes.append(process)
        process.stdin.write(json.dumps({"run_id": RUN_ID, "project": project, "name": name, "settings": settings}))
        process.stdin.write("\n")
        process.stdin.flush()
        return process

    def log(self, tracker):
        return (self.directory / "logs" / f"{tracker}.log").read_text()

    def append(self, file, text):
        with (self.directory / file).open("a") as opened:
            opened.write(text)

    def train(self, steps):
        for step in steps:
            metrics = {"step": step, "version": step, "loss": step / 8, "kl": None, "phase": "a", "late": True}
            self.append("metrics.jsonl", json.dumps(metrics) + "\n")
            self.append("timing.jsonl", json.dumps({"step": step, "step_seconds": step * 2}) + "\n")

    def evaluate(self, step):
        self.append("evaluations.jsonl", json.dumps({"step": step, "greedy_by_set/north": step / 16}) + "\n")

    def rewind(self, lines):
        for file in ("metrics.jsonl", "timing.jsonl"):
            kept = (self.directory / file).read_text().splitlines(keepends=True)[:lines]
            (self.directory / "new").write_text("".join(kept))
            (self.directory / "new").replace(self.directory / file)


@pytest.fixture
def run(tmp_path):
    run = Run(tmp_path / "digits")
    yield run
    for process in run.processes:
        kill_group(process)


@pytest.fixture(params=["wandb", "mlflow"])
def tracker(request):
    return request.param


@pytest.fixture
def reader(tracker, run, request):
    return WandbReader(run.directory) if tracker == "wandb" else request.getfixturevalue("mlflow")


def end(process, outcome="finished"):
    process.communicate(f"{outcome}\n" if outcome else "", timeout=60)
    return process.returncode


def expected(steps, evaluations=()):
    history = {
        "train/loss": [(step, step / 8) for step in range(1, steps + 1)],
        "time/step_seconds": [(step, step * 2) for step in range(1, steps + 1)],
    }
    if evaluations:
        history["eval/greedy_by_set/north"] = [(step, step / 16) for step in evaluations]
    return history


def wait_for_steps(reader):
    """Waits until the tracker has stored some steps. W&B writes in blocks, so it needs a few hundred for that."""
    if isinstance(reader, WandbReader):
        wait_until(lambda: any(file.stat().st_size > 30_000 for file in reader.files()), "a block of records")
    else:
        wait_until(lambda: any(run.data.metrics for run in reader.runs()), "a metric")


def test_a_killed_tracker_and_its_successor_log_each_step_once(run, tracker, reader):
    run.evaluate(0)
    run.train(range(1, 701))
    first = run.start(tracker)
    wait_for_steps(reader)
    kill_group(first)
    run.rewind(600)
    second = run.start(tracker)
    run.train(range(601, 801))
    run.evaluate(800)
    assert end(second) == 0
    assert reader.history() == expected(800, [0, 800])


def test_a_tracker_that_outlives_its_coordinator_finishes_before_the_next_starts(run, tracker, reader):
    run.train(range(1, 301))
    first = run.start(tracker)
    wait_for_steps(reader)
    second = run.start(tracker)
    run.train([301])
    time.sleep(2)
    assert end(first, outcome=None) == 0
    run.train([302])
    assert end(second) == 0
    assert reader.history() == expected(302)


def test_half_written_lines_rewinds_late_evaluations_and_sigterm_lose_nothing(run, tracker, reader):
    process = run.start(tracker)
    run.train(range(1, 301))
    run.evaluate(8)
    run.append("metrics.jsonl", '{"step": 301, "lo')
    wait_for_steps(reader)
    time.sleep(2)
    process.send_signal(signal.SIGTERM)
    run.append("metrics.jsonl", 'ss": 37.625}\nnot JSON\n')
    run.append("timing.jsonl", '{"step": 301, "step_seconds": 602}\n')
    time.sleep(2)
    run.rewind(290)
    run.train(range(291, 301))
    run.train([302])
    run.evaluate(4)
    assert end(process) == 0
    assert reader.history() == expected(302, [4, 8])


def test_steps_with_other_results_are_logged_as_a_new_run(run, tracker, reader):
    run.train(range(1, 4))
    assert end(run.start(tracker), "stopped") == 0
    run.rewind(2)
    run.append("metrics.jsonl", json.dumps({"step": 3, "loss": 9}) + "\n")
    assert end(run.start(tracker)) == 0
    if tracker == "wandb":
        assert reader.history()["train/loss"].count((3, 9)) == 1
        assert reader.records("run")[-1]["run"]["run_id"] == f"{RUN_ID}-r2"
    else:
        assert sorted(held.data.metrics["train/loss"] for held in reader.runs()) == [3 / 8, 9]


@pytest.mark.parametrize(("status", "tries_again"), [(503, True), (403, False)])
def test_wandb_tries_again_after_an_outage_but_not_after_a_refusal(run, monkeypatch, status, tries_again):
    class Failing(BaseHTTPRequestHandler):
        def do_POST(self):
            self.send_error(status)

    server = ThreadingHTTPServer(("127.0.0.1", 0), Failing)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    monkeypatch.setenv("WANDB_BASE_URL", f"http://127.0.0.1:{server.server_port}")
    monkeypatch.setenv("WANDB_MODE", "online")
    monkeypatch.setenv("WANDB_API_KEY", "0" * 40)
    process = run.start("wandb")
    wait_until(lambda: process.poll() is not None or run.log("wandb").count("a request failed") >= 2, "a second attempt", 240)
    server.shutdown()
    assert (process.poll() is None) == tries_again, run.log("wandb")
    assert "is in use" not in run.log("wandb")


def test_wandb_continues_a_stopped_run_in_a_second_folder(run):
    run.evaluate(0)
    run.train(range(1, 5))
    assert end(run.start("wandb"), "stopped") == 0
    run.rewind(2)
    run.train(range(3, 7))
    run.evaluate(4)
    assert end(run.start("wandb", {**SETTINGS, "run.steps": 6})) == 0

    wandb = WandbReader(run.directory)
    assert wandb.history() == expected(6, [0, 4])
    assert [row["_step"] for row in wandb.rows()] == list(range(14))
    assert wandb.config() == {**SETTINGS, "run.steps": 6, "_wandb": {}}
    assert [record["exit"]["exit_code"] for record in wandb.records("exit")] == [255, 0]
    for record in wandb.records("run"):
        assert record["run"]["run_id"] == RUN_ID
        assert record["run"]["project"] == "quorum"
        assert record["run"]["display_name"] == "digits"
    axes = {
        record["metric"].get("glob_name"): record["metric"].get("step_metric") for record in wandb.records("metric")
    }
    assert axes["train/*"] == axes["time/*"] == axes["eval/*"] == "step"


def test_wandb_removes_only_this_runs_unclosed_folders(run, tmp_path, monkeypatch):
    monkeypatch.setenv("WANDB_DIR", str(tmp_path))
    own = tmp_path / f"wandb/offline-run-20250101_000000-{RUN_ID}"
    others = [own.with_name(own.name + "-copy"), own.with_name("offline-run-20250101_000000-fedcba9876543210")]
    for folder in [own, *others]:
        folder.mkdir(parents=True)
    run.train([1])
    assert end(run.start("wandb", project="birds", name="first")) == 0
    assert not own.exists()
    assert all(folder.exists() for folder in others)
    (record,) = WandbReader(tmp_path).records("run")
    assert record["run"]["project"] == "birds"
    assert record["run"]["display_name"] == "first"


def test_wandb_logs_again_what_its_killed_service_lost(run):
    wandb = WandbReader(run.directory)
    run.train(range(1, 301))
    first = run.start("wandb")
    wait_for_steps(wandb)
    time.sleep(2)
    (service,) = Path(f"/proc/{first.pid}/task/{first.pid}/children").read_text().split()
    os.kill(int(service), signal.SIGKILL)
    assert end(first) == 1
    assert end(run.start("wandb")) == 0
    assert wandb.history() == expected(300)


def test_wandb_without_a_login_says_what_to_do(run, monkeypatch):
    monkeypatch.setenv("WANDB_MODE", "online")
    assert run.start("wandb").wait(60) == 1
    sentence = run.log("wandb").splitlines()[-1]
    assert "`wandb login`" in sentence
    assert "WANDB_MODE=offline" in sentence


def test_mlflow_continues_a_stopped_run_from_another_directory(run, mlflow, tmp_path):
    settings = {**SETTINGS, "prompt": "x" * 9000, **{f"many.key{number}": number for number in range(250)}}
    run.evaluate(0)
    run.train(range(1, 5))
    assert end(run.start("mlflow", settings), "stopped") == 0
    assert mlflow.run().info.status == "KILLED"

    restored = Run(tmp_path / "restored")
    restored.evaluate(0)
    restored.train(range(1, 7))
    restored.evaluate(4)
    assert end(restored.start("mlflow", {**settings, "run.steps": 6})) == 0

    assert mlflow.history() == expected(6, [0, 4])
    held = mlflow.run()
    assert held.info.status == "FINISHED"
    assert held.info.run_name == "digits"
    assert held.data.params.keys() == settings.keys()
    assert held.data.params["rollout.group_size"] == "10"
    assert held.data.params["data.sets"] == '["a"]'
    assert held.data.params["run.steps"] == "4"
    assert {key: value for key, value in held.data.tags.items() if key.startswith("current.")} == {
        "current.run.steps": "6"
    }


def test_mlflow_keeps_names_apart_that_it_does_not_allow(run, mlflow):
    names = ["part/a%", "part/a?", "part/a_", "part//a", "part/../a", "part/", "größe", "x" * 300, "x" * 301]
    run.append("metrics.jsonl", json.dumps({"step": 1, **{name: value for value, name in enumerate(names)}}) + "\n")
    assert end(run.start("mlflow", {"weights.a=b": 1}), "failed") == 0
    held = mlflow.run()
    assert sorted(held.data.metrics.values()) == list(range(len(names)))
    assert "train/größe" in held.data.metrics
    assert held.info.status == "FAILED"


class Relay(ThreadingHTTPServer):
    """Passes requests on to MLflow. `faults` says what happens to the next requests that carry metrics."""

    def __init__(self, port, url, faults=()):
        super().__init__(("127.0.0.1", port), RelayHandler)
        self.url = url
        self.faults = list(faults)
        self.delayed = []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def server_close(self):
        self.shutdown()
        super().server_close()

    def forward(self, path, body):
        request = urllib.request.Request(self.url + path, body or None, {"Content-Type": "application/json"})
        try:
            with urllib.request.urlopen(request, timeout=60) as response:
                return response.status, response.read()
        except urllib.error.HTTPError as error:
            return error.code, error.read()


class RelayHandler(BaseHTTPRequestHandler):
    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        fault = self.server.faults.pop(0) if b'"metrics"' in body and self.server.faults else None
        if fault == "delay":
            self.server.delayed.append((self.path, body))
            return
        status, answer = self.server.forward(self.path, body)
        if fault == "lose the answer":
            return
        self.send_response(status)
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)

    do_POST = do_GET


@pytest.fixture
def relay_port(mlflow, monkeypatch):
    port = reserve_port()
    monkeypatch.setenv("MLFLOW_TRACKING_URI", f"http://127.0.0.1:{port}")
    return port


def test_mlflow_catches_up_after_an_outage_and_lost_answers(run, mlflow, mlflow_url, relay_port):
    run.evaluate(0)
    run.train(range(1, 4))
    process = run.start("mlflow")
    wait_until(lambda: "a request failed" in run.log("mlflow"), "a failed request")
    with Relay(relay_port, mlflow_url, ["lose the answer"] * 3) as relay:
        wait_for_steps(mlflow)
        run.train(range(4, 7))
        assert end(process) == 0
    assert not relay.faults
    assert mlflow.history() == expected(6, [0])


def test_mlflow_drops_a_request_that_arrives_after_its_sender_was_replaced(run, mlflow, mlflow_url, relay_port):
    run.train(range(1, 4))
    with Relay(relay_port, mlflow_url, ["delay"] * 100) as relay:
        first = run.start("mlflow")
        wait_until(lambda: relay.delayed, "a request with metrics")
        kill_group(first)
        relay.faults.clear()
        run.train([4])
        assert end(run.start("mlflow")) == 0
        status, _ = relay.forward(*relay.delayed[0])
    assert status == 200
    assert mlflow.history() == expected(4)


def test_mlflow_gives_up_soon_after_the_run_if_the_server_stays_down(run):
    run.train([1])
    assert end(run.start("mlflow")) == 1
    assert "`quorum resume` logs them" in run.log("mlflow").splitlines()[-1]


def test_a_missing_client_is_named_with_its_fix(run, tracker, tmp_path):
    venv.create(tmp_path / "bare")
    python = tmp_path / "bare/bin/python3"
    assert run.start(tracker, python=python).wait(60) == 1
    sentence = f"{tracker} is not installed for {python}; run: {python} -m pip install {tracker}"
    assert run.log(tracker).splitlines()[-1] == sentence
