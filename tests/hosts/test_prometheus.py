"""A real Prometheus on a host of its own, started by the printed line."""

import shutil
from contextlib import suppress

import jobs
from harness.cluster import Member
from harness.host import REPOSITORY
from harness.prometheus import Prometheus, list_panel_expressions
from harness.waiting import wait_for


def start_prometheus(cluster):
    return Prometheus(cluster.network.add_host("monitor"), cluster.lines.prometheus)


def test_one_target_fills_every_panel(network, cluster):
    # Some panels show evaluations, checkpoints and the accuracy of votes, which needs labels.
    shutil.copy(REPOSITORY / "assets/data/validation.parquet", cluster.host.locate("labelled.parquet"))
    evaluations = "--set eval.enabled=true --set eval.questions=8 --set eval.every=5"
    cluster.train(f"{jobs.ENDLESS} {evaluations} --set checkpoint.every=2 --data labelled.parquet")
    prometheus = start_prometheus(cluster)
    cluster.add_learner()
    Member(network.add_host_behind_nat("worker"), cluster.lines.worker)

    empty = {expression for expression in list_panel_expressions() if "gpu_memory" not in expression}
    assert len(empty) >= 60

    def all_have_data():
        filled = [expression for expression in empty if prometheus.has_data(expression)]
        empty.difference_update(filled)
        return not empty

    with suppress(TimeoutError):
        wait_for("data in every panel", all_have_data, seconds=120, pause=5)
    assert empty == set()
    assert prometheus.read_values("up") == [1]
    groups = prometheus.request("rules")["groups"]
    errors = [rule["lastError"] for group in groups for rule in group["rules"] if rule["health"] == "err"]
    assert errors == []


def test_trained_tokens_are_counted_once(cluster):
    cluster.train(jobs.ENDLESS)
    prometheus = start_prometheus(cluster)
    cluster.add_learner()
    worker = cluster.add_worker()
    cluster.reach_step(3)
    # Without a worker, the learner's count stands still.
    worker.process.kill()

    def counts_agree():
        trained = sum(step["tokens"] for step in cluster.read_steps())
        return prometheus.read_values("sum(quorum_learner_tokens_total)") == [trained]

    wait_for("the tokens of the committed steps", counts_agree, seconds=60, pause=1)


def test_a_lost_learner_raises_an_alert_and_generated_tokens_are_counted_once(network, cluster):
    cluster.train(jobs.ENDLESS)
    prometheus = start_prometheus(cluster)
    learner = cluster.add_learner()
    cluster.add_worker()
    cluster.reach_step(3)
    wait_for("the learner's metrics", lambda: prometheus.read_values("quorum_learner_step"), pause=1)
    assert not prometheus.is_firing("LearnerLost")

    with network.cut(learner.host):
        wait_for("LearnerLost", lambda: prometheus.is_firing("LearnerLost"), seconds=90, pause=1)
        # Without a learner, the worker's count stands still.
        (worker,) = cluster.fetch_status()["members"]
        assert worker["generated_tokens"] > 0
        assert prometheus.read_values("sum(quorum_rollout_generated_tokens_total)") == [worker["generated_tokens"]]
    wait_for("the end of LearnerLost", lambda: not prometheus.is_firing("LearnerLost"), pause=1)
