"""Gives each test a network of its own, and the weights of undisturbed runs."""

from contextlib import closing

import jobs
import pytest
from harness.cluster import RUN, Cluster
from harness.network import Network

pytest.register_assert_rewrite("checks")


@pytest.fixture
def network(tmp_path):
    with closing(Network(tmp_path / "disks")) as network:
        yield network
        # pytest shows this only for a test that fails.
        print(network.describe_processes())


@pytest.fixture
def cluster(network):
    return Cluster(network)


def train_on_one_host(folder, job):
    with closing(Network(folder)) as network:
        cluster = Cluster(network)
        cluster.coordinator = cluster.host.start(f"quorum train {job} --workers 1 --out {RUN}")
        return cluster.finish()


@pytest.fixture(scope="session")
def native_weights(tmp_path_factory):
    return train_on_one_host(tmp_path_factory.mktemp("native"), jobs.NATIVE)


@pytest.fixture(scope="session")
def torch_weights(tmp_path_factory):
    return train_on_one_host(tmp_path_factory.mktemp("torch"), jobs.TORCH)
