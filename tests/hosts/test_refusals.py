"""A member that cannot take part is told why, without retrying."""

import jobs
from harness.cluster import NAME, RUN, Member, read_join_file
from harness.printed import find_secret

# A member that retries goes on for 60 s.
AT_ONCE = 20


def read_refusal(process):
    """The error with which a process exits, on one line."""
    assert process.wait(AT_ONCE) != 0
    _, _, error = process.output.rpartition("error:")
    return " ".join(error.split())


def replace_secret(line, secret):
    return line.replace(find_secret(line), secret)


def test_a_wrong_secret_is_refused(network, cluster):
    cluster.train(jobs.NATIVE)
    secret = find_secret(cluster.lines.worker)
    wrong_digit = "1" if secret.endswith("0") else "0"
    line = replace_secret(cluster.lines.worker, secret[:-1] + wrong_digit)
    worker = Member(network.add_host("worker"), line)
    refusal = read_refusal(worker.process)
    assert "secret" in refusal
    assert "certificate" not in refusal
    assert cluster.fetch_status()["members"] == []


def test_a_learner_with_a_workers_secret_is_refused(network, cluster):
    cluster.train(jobs.NATIVE)
    line = replace_secret(cluster.lines.learner, find_secret(cluster.lines.worker))
    learner = Member(network.add_host("learner", shares_folder=True), line)
    assert "worker's secret" in read_refusal(learner.process)
    assert cluster.fetch_status()["members"] == []


def test_a_coordinator_with_another_ca_is_refused(network, cluster):
    cluster.train(jobs.NATIVE)
    # Its lines have the same address, but pin its own CA.
    other_host = network.add_host("other")
    other_coordinator = other_host.start(f"quorum train {jobs.NATIVE} --host {NAME} --out run")
    other_lines = read_join_file(other_host, other_coordinator)
    worker = Member(network.add_host("worker"), other_lines.worker)
    assert "certificate" in read_refusal(worker.process)
    assert cluster.fetch_status()["members"] == []


def test_a_learner_without_the_run_directory_ends_the_run(network, cluster):
    cluster.train(jobs.NATIVE)
    worker = cluster.add_worker()
    worker.process.expect("joined")
    learner = Member(network.add_host("learner", shares_folder=False), cluster.lines.learner)
    refusal = read_refusal(learner.process)
    assert str(RUN) in refusal
    assert refusal in read_refusal(cluster.coordinator)
    assert cluster.read_steps() == []
