"""Two torch ranks on two hosts keep their steps, which this backend could not repeat exactly."""

import jobs
from checks import assert_trained_each_step_once, keep_cut
from harness.cluster import Member


def add_ranks(cluster):
    """Edits the printed line as a user does for ranks on two machines."""
    assert "--ranks-per-node 2" in cluster.lines.learner
    ranks = []
    for rank in range(2):
        host = cluster.network.add_host(f"rank{rank}", shares_folder=True)
        placement = f"--ranks-per-node 1 --node-rank {rank} --world 2 --insecure"
        ranks.append(Member(host, cluster.lines.learner.replace("--ranks-per-node 2", placement)))
    return ranks


def assert_no_step_was_discarded(cluster, ranks):
    assert "returning to" not in cluster.coordinator.output
    assert_trained_each_step_once(ranks[0].process)
    ranks[1].process.finish()


def test_each_rank_is_cut_off_for_15_seconds(cluster, torch_weights):
    cluster.train(jobs.TORCH)
    ranks = add_ranks(cluster)
    cluster.add_worker()
    cluster.reach_step(2)
    keep_cut(cluster, ranks[0].host, seconds=15)
    cluster.reach_step(6)
    keep_cut(cluster, ranks[1].host, seconds=15)
    assert cluster.finish() == torch_weights
    assert_no_step_was_discarded(cluster, ranks)


def test_the_coordinator_is_killed_and_resumed(cluster, torch_weights):
    cluster.train(jobs.TORCH)
    ranks = add_ranks(cluster)
    cluster.add_worker()
    cluster.reach_step(3)
    cluster.kill_and_resume()
    assert cluster.finish() == torch_weights
    assert_no_step_was_discarded(cluster, ranks)
