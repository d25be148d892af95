"""Faults and assertions that several tests share."""

import re
import time

from jobs import STEPS


def assert_trained_each_step_once(learner):
    """The learner has loaded its weights once, and has repeated no step."""
    log = learner.finish()
    assert log.count("learner ready") == 1
    committed = re.findall(r"step committed step=(\d+)", log)
    assert [int(step) for step in committed] == list(range(1, STEPS + 1))


def keep_cut(cluster, host, seconds):
    """Cuts a host off for a time in which the run must neither end nor give up."""
    with cluster.network.cut(host):
        time.sleep(seconds)
        assert cluster.coordinator.is_running()
        assert len(cluster.read_steps()) < STEPS, "the cut came after the last step"
