"""A real MLflow server on loopback, and readers of what each tracker holds. Nothing here leaves the machine."""

import json
import os
import signal
import socket
import subprocess
import sys
import time
from collections import defaultdict
from contextlib import suppress

import pytest
from ports import reserve_port

# Set before a client is imported, and inherited by every process that the tests start.
for variable in list(os.environ):
    if variable.startswith(("WANDB_", "MLFLOW_")):
        del os.environ[variable]
os.environ.update(
    WANDB_MODE="offline",
    WANDB_ERROR_REPORTING="false",
    MLFLOW_DISABLE_TELEMETRY="true",
    MLFLOW_SERVER_ENABLE_JOB_EXECUTION="false",
    NO_PROXY="127.0.0.1",
    no_proxy="127.0.0.1",
)


def wait_until(condition, what, seconds=120):
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"waited {seconds} seconds for {what}"
        time.sleep(0.05)


def kill_group(process):
    if process.poll() is None:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def is_listening(port):
    with socket.socket() as connection:
        return connection.connect_ex(("127.0.0.1", port)) == 0


@pytest.fixture(scope="session")
def mlflow_url(tmp_path_factory):
    folder = tmp_path_factory.mktemp("mlflow")
    port = reserve_port()
    command = [sys.executable, "-m", "mlflow", "server", "--host", "127.0.0.1", "--port", str(port), "--workers", "1"]
    command += ["--backend-store-uri", f"sqlite:///{folder}/mlflow.db"]
    with (folder / "server.log").open("w") as log:
        server = subprocess.Popen(command, cwd=folder, stdout=log, stderr=log, start_new_session=True)
    try:
        wait_until(lambda: is_listening(port) or server.poll() is not None, "the MLflow server")
        assert server.poll() is None, (folder / "server.log").read_text()
        yield f"http://127.0.0.1:{port}"
    finally:
        kill_group(server)


@pytest.fixture(autouse=True)
def isolated(tmp_path, monkeypatch):
    """Hides the user's logins, and points both clients at a closed port unless a test says otherwise."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("NETRC", str(tmp_path / "netrc"))
    monkeypatch.setenv("WANDB_CONFIG_DIR", str(tmp_path / "config"))
    monkeypatch.setenv("WANDB_BASE_URL", f"http://127.0.0.1:{reserve_port()}")
    monkeypatch.setenv("MLFLOW_TRACKING_URI", f"http://127.0.0.1:{reserve_port()}")


class MlflowReader:
    def __init__(self, url, experiment):
        from mlflow import MlflowClient

        self.client = MlflowClient(url)
        self.experiment = experiment

    def runs(self):
        experiment = self.client.get_experiment_by_name(self.experiment)
        return self.client.search_runs([experiment.experiment_id]) if experiment else []

    def run(self):
        (run,) = self.runs()
        return run

    def history(self):
        """Each name's sorted pairs of step and value, with any duplicates."""
        run = self.run()
        history = {}
        for name in run.data.metrics:
            metrics = self.client.get_metric_history(run.info.run_id, name)
            history[name] = sorted((metric.step, metric.value) for metric in metrics)
        return history


@pytest.fixture
def mlflow(mlflow_url, tmp_path, monkeypatch, isolated):
    monkeypatch.setenv("MLFLOW_TRACKING_URI", mlflow_url)
    monkeypatch.setenv("MLFLOW_EXPERIMENT_NAME", tmp_path.name)
    return MlflowReader(mlflow_url, tmp_path.name)


class WandbReader:
    """Reads the offline folders under `root/wandb`, oldest first, with W&B's own `leet inspect`."""

    def __init__(self, root):
        self.root = root

    def files(self):
        return sorted(self.root.glob("wandb/offline-run-*/*.wandb"), key=lambda path: path.parent.name)

    def records(self, kind):
        records = []
        for file in self.files():
            command = [sys.executable, "-m", "wandb", "leet", "inspect", "--json", str(file)]
            output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
            records += [json.loads(line) for line in output.splitlines()]
        return [record for record in records if record["type"] == kind]

    def rows(self):
        return [record["history"]["item"] for record in self.records("history")]

    def config(self):
        return self.records("run")[-1]["run"]["config"]["update"]

    def history(self):
        """Each name's sorted pairs of step and value, with any duplicates."""
        history = defaultdict(list)
        for row in self.rows():
            for name, value in row.items():
                if name.startswith(("train/", "time/", "eval/")):
                    history[name].append((row["step"], value))
        return {name: sorted(points) for name, points in history.items()}
