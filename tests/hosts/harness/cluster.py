"""A coordinator's host, and the members that join it with the lines that it prints."""

import json
import shutil
from typing import Any

from .host import SHARED, Host
from .network import Network
from .printed import JoinLines, find_line, find_secret
from .process import Process

NAME = "coordinator.example"
RUN = SHARED / "run"


class Cluster:
    """`coordinator` and `lines` are those of the command that was started last."""

    coordinator: Process
    lines: JoinLines

    def __init__(self, network: Network) -> None:
        self.network = network
        self.host = network.add_host("coordinator", shares_folder=True)
        self.run_folder = self.host.locate(RUN)

    def train(self, job: str) -> None:
        self.start(f"quorum train {job} --host {NAME} --out {RUN}")

    def train_on_terminal(self, job: str) -> None:
        """Takes the join lines from what the coordinator shows."""
        self.coordinator = self.host.start(f"quorum train {job} --host {NAME} --out {RUN}", terminal=True)
        self.coordinator.expect(r"&& prometheus .*\n")
        self.lines = JoinLines(self.coordinator.output)

    def start(self, line: str) -> None:
        """Starts a coordinator with its output in a pipe, and reads the file of join lines that it names."""
        self.coordinator = self.host.start(line)
        self.lines = read_join_file(self.host, self.coordinator)

    def kill_and_resume(self) -> None:
        self.coordinator.kill()
        assert not (self.run_folder / "report.json").exists(), "the run was over before the kill"
        self.start(f"quorum resume {RUN}")

    def add_learner(self) -> "Member":
        host = self.network.add_host("learner", shares_folder=True)
        return Member(host, self.lines.learner)

    def add_worker(self, name: str = "worker") -> "Member":
        host = self.network.add_host(name)
        return Member(host, self.lines.worker)

    def read_steps(self, file: str = "metrics.jsonl") -> list[dict[str, Any]]:
        """A row for each committed step."""
        path = self.run_folder / file
        if not path.exists():
            return []
        whole_lines = path.read_text().split("\n")[:-1]
        return [json.loads(line) for line in whole_lines]

    def reach_step(self, step: int) -> None:
        self.coordinator.run_until(f"step {step}", lambda: len(self.read_steps()) >= step)

    def finish(self) -> str:
        """Waits for the run to succeed, and returns the digest of its weights."""
        self.coordinator.finish()
        report = json.loads((self.run_folder / "report.json").read_text())
        return str(report["weights_sha256"])

    def fetch(self, path: str) -> str:
        """A page of the coordinator, read with the dashboard's token."""
        token = find_secret(self.lines.dashboard)
        return self.host.run(f"curl -fsS -m 30 --insecure -H 'Authorization: Bearer {token}' https://{NAME}:7071{path}")

    def fetch_status(self) -> dict[str, Any]:
        status: dict[str, Any] = json.loads(self.fetch("/status"))
        return status

    def train_with_certificates(self, job: str, learner: Host, worker: Host) -> list[Process]:
        """Follows what `quorum certs` prints, and returns the members' processes."""
        printed = self.host.run(f"quorum certs certs --host {NAME}")
        shutil.copytree(self.host.locate("certs/learner"), learner.locate("certs/learner"))
        shutil.copytree(self.host.locate("certs/worker"), worker.locate("certs/worker"))
        coordinator_line = find_line(printed, "quorum ")
        self.coordinator = self.host.start(f"{coordinator_line} {job} --out {RUN}")
        return [learner.start(find_line(printed, "learner ")), worker.start(find_line(printed, "rollout-worker "))]


class Member:
    """A learner or a worker, started on its host."""

    def __init__(self, host: Host, line: str) -> None:
        self.host = host
        self.process = host.start(line)


def read_join_file(host: Host, coordinator: Process) -> JoinLines:
    named = coordinator.expect(r"/[\w./-]+/join-7070\.txt")
    return JoinLines(host.locate(named[0]).read_text())
