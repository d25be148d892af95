"""An outage only pauses a run with the native learner."""

import time

import jobs
from checks import assert_trained_each_step_once, keep_cut
from harness.cluster import Member


def list_hosts(members):
    return sorted(member["host"] for member in members)


def test_the_coordinator_is_cut_off_for_90_seconds(cluster, native_weights):
    cluster.train(jobs.NATIVE)
    learner = cluster.add_learner()
    worker = cluster.add_worker()
    cluster.reach_step(3)
    keep_cut(cluster, cluster.host, seconds=90)
    assert cluster.finish() == native_weights
    assert "lost" in cluster.coordinator.output
    assert_trained_each_step_once(learner.process)
    worker.process.finish()


def test_a_learner_that_is_cut_off_for_15_seconds_keeps_its_steps(network, cluster, native_weights):
    cluster.train(jobs.NATIVE)
    learner = cluster.add_learner()
    cluster.add_worker()
    cluster.reach_step(3)
    with network.cut(learner.host):
        time.sleep(15)
        cluster.coordinator.expect(r"lost.*learner|learner.*lost")
        status = cluster.fetch_status()
    assert list_hosts(status["lost_members"]) == ["learner"]
    assert list_hosts(status["members"]) == ["worker"]
    assert cluster.finish() == native_weights
    assert_trained_each_step_once(learner.process)


def test_a_killed_coordinator_resumes_with_the_same_members(cluster, native_weights):
    cluster.train(jobs.NATIVE)
    first_lines = cluster.lines
    learner = cluster.add_learner()
    worker = cluster.add_worker()
    cluster.reach_step(3)
    cluster.kill_and_resume()
    assert cluster.lines == first_lines
    assert cluster.finish() == native_weights
    assert_trained_each_step_once(learner.process)
    worker.process.finish()
    assert list(cluster.run_folder.glob("logs/*")) == [], "the coordinator started processes of its own"


def test_a_learner_that_restarts_after_a_second_takes_the_place_of_the_old_one(cluster, native_weights):
    cluster.train(jobs.NATIVE)
    learner = cluster.add_learner()
    cluster.add_worker()
    cluster.reach_step(3)
    learner.process.kill()
    time.sleep(1)
    restarted = Member(learner.host, cluster.lines.learner)
    assert "step committed" in restarted.process.finish()
    assert cluster.finish() == native_weights
