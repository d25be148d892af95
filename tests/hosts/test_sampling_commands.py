"""`eval` and `answer` leave the work to a remote worker."""

import zipfile

import pytest
from harness.cluster import NAME
from harness.host import REPOSITORY

COMMANDS = {
    "eval": "quorum eval --preset digits-grpo --set eval.questions=16",
    "answer": "quorum answer --preset digits-grpo --data photos --question 'What is the sum?' --samples 2",
}


@pytest.mark.parametrize("command", COMMANDS.values(), ids=COMMANDS.keys())
def test_a_remote_worker_gives_the_answers_of_a_local_one(cluster, command):
    with zipfile.ZipFile(REPOSITORY / "assets/samples/samples.zip") as samples:
        samples.extractall(cluster.host.locate("."))
    cluster.host.run(f"{command} --to local.jsonl")
    local_answers = cluster.host.locate("local.jsonl").read_text()
    assert local_answers

    cluster.start(f"{command} --to remote.jsonl --host {NAME}")
    worker = cluster.add_worker()
    cluster.coordinator.finish()
    assert "frozen weights fetched" in worker.process.finish()
    assert cluster.host.locate("remote.jsonl").read_text() == local_answers
