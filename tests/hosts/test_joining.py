"""The printed lines make a cluster of hosts that have copied nothing to each other."""

import jobs
from harness.cluster import RUN, Member
from harness.printed import find_secret


def test_the_lines_on_a_terminal_train_with_a_worker_behind_nat(network, cluster, native_weights):
    cluster.train_on_terminal(jobs.NATIVE)

    # The certificate is from a private CA, so a browser asks before it goes on.
    laptop = network.add_host("laptop")
    page = laptop.run(f"curl -fsS -m 30 --insecure --location --cookie-jar cookies {cluster.lines.dashboard}")
    assert "<html" in page
    assert cluster.fetch_status()["members"] == []

    learner = cluster.add_learner()
    worker = Member(network.add_host_behind_nat("worker"), cluster.lines.worker)
    assert cluster.finish() == native_weights
    learner.process.finish()
    worker.process.finish()
    cluster.host.run(f"quorum export {RUN} --to trained")


def test_members_read_their_secrets_from_files(network, cluster, native_weights):
    cluster.train(jobs.NATIVE)
    for name, line in [("learner", cluster.lines.learner), ("worker", cluster.lines.worker)]:
        host = network.add_host(name, shares_folder=name == "learner")
        secret_file = host.locate("secret")
        secret_file.touch(mode=0o600)
        secret_file.write_text(find_secret(line) + "\n")
        _, command = line.split(" ", 1)
        host.start(f"{command} --secret-file secret")
    assert cluster.finish() == native_weights


def test_the_lines_of_quorum_certs_train(network, cluster, native_weights):
    learner = network.add_host("learner", shares_folder=True)
    worker = network.add_host("worker")
    members = cluster.train_with_certificates(jobs.NATIVE, learner, worker)
    for member in members:
        member.finish()
    assert cluster.finish() == native_weights
