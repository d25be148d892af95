"""Workers that have only a secret relay weights, and do without relays that they cannot reach."""

import jobs
from harness.cluster import Member

# The workers form a chain, so a newcomer is sent to a relay.
CHAIN = "--set cluster.relay_fanout=1"
RELAY_FAILED = "the next source is asked"


def add_hosts(network):
    return [network.add_host(f"worker{index}") for index in range(4)]


def start_relays(cluster, hosts):
    workers = [Member(host, f"{cluster.lines.worker} --threads 1 --relay {host.address}:7080") for host in hosts]
    for worker in workers:
        worker.process.expect("joined")
    return workers


def find_sources(cluster):
    """Where each worker that has weights got them, by the worker's host."""
    members = cluster.fetch_status()["members"]
    return {member["host"]: member["weights"]["from"] for member in members if member["weights"]}


def test_a_run_ends_although_its_relays_cannot_reach_each_other(network, cluster, native_weights):
    cluster.train(f"{jobs.NATIVE} {CHAIN}")
    hosts = add_hosts(network)
    with network.separate(hosts):
        workers = start_relays(cluster, hosts)
        cluster.add_learner()
        assert cluster.finish() == native_weights
        logs = [worker.process.finish() for worker in workers]
    assert RELAY_FAILED in "".join(logs)


def test_a_worker_uses_the_coordinator_after_one_unreachable_relay(network, cluster):
    # The first step outlasts the test, so no new version replaces the one that the newcomer fetches.
    cluster.train(f"{jobs.NATIVE} {CHAIN} --set rollout.prompts_per_step=8000")
    hosts = add_hosts(network)
    start_relays(cluster, hosts[:-1])
    cluster.add_learner()
    cluster.coordinator.run_until("weights on all relays", lambda: len(find_sources(cluster)) == len(hosts) - 1)
    assert set(find_sources(cluster).values()) != {"coordinator"}

    with network.separate(hosts):
        (newcomer,) = start_relays(cluster, hosts[-1:])
        source = newcomer.process.run_until("its weights", lambda: find_sources(cluster).get(newcomer.host.name))
    assert source == "coordinator"
    assert newcomer.process.output.count(RELAY_FAILED) == 1
