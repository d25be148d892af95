"""`learner --ranks-per-node`, as a pod of the Helm chart starts it."""

import os
import subprocess
from urllib.request import urlopen

import psutil
import pytest
from ports import reserve_port
from runs import BIN, ROOT, TIMEOUT, TORCH, Run, coordinator, sets


def node(tmp_path, *flags):
    command = [BIN / "learner", f"--coordinator-file={tmp_path}/run/endpoints.json", "--backend=torch", *flags]
    with open(tmp_path / "node.log", "a") as log:
        return subprocess.Popen(command, cwd=ROOT, stderr=log, env=os.environ | {"TEST_RUN": f"{tmp_path}/run"})


@pytest.mark.quick
def test_ranks_get_their_own_gpus_and_end_together(tmp_path):
    idle = Run.at(tmp_path / "run")
    for victim, status in [("rank", 128 + 9), ("parent", 0)]:
        idle.process = node(tmp_path, "--ranks-per-node=2", "--device=cuda", f"--metrics=127.0.0.1:{reserve_port()}")
        idle.wait("both ranks", lambda: len(psutil.Process(idle.process.pid).children()) == 2)
        ranks = psutil.Process(idle.process.pid).children()
        idle.wait("their pages", lambda ranks=ranks: all(rank.net_connections() for rank in ranks))
        assert {rank.environ()["QUORUM_LOCAL_RANK"] for rank in ranks} == {"0", "1"}
        (ranks[1].kill if victim == "rank" else idle.process.terminate)()
        idle.finish(status)
    assert node(tmp_path, "--ranks-per-node=2", "--device=cuda:0").wait(TIMEOUT) == 1
    assert "would put all ranks on one GPU" in (tmp_path / "node.log").read_text()


def test_two_nodes_of_two_ranks_learn_what_one_native_rank_does(tmp_path, request):
    ports = [reserve_port(1), reserve_port(1)]
    flags = ["--ranks-per-node=2", "--world=4", "--stay", "--join-seconds=600"]
    nodes = [node(tmp_path, *flags, f"--node-rank={i}", f"--metrics=127.0.0.1:{ports[i]}") for i in range(2)]
    worker = subprocess.Popen([BIN / "rollout-worker", f"--coordinator-file={tmp_path}/run/endpoints.json"])
    for process in (*nodes, worker):
        request.addfinalizer(process.kill)
    own = sets(TORCH, f"run.dir={tmp_path}/run", "run.steps=2", "eval.enabled=false", "cluster.heartbeat_seconds=2")
    coordinator("--config=tests/configs/small.toml", "--ranks=4", *own)
    assert [urlopen(f"http://127.0.0.1:{port + 1}/healthz").status for port in ports] == [200, 200]
    for process in nodes:
        process.terminate()
    assert [process.wait(60) for process in nodes] == [0, 0]
    runs = Run.at(tmp_path / "run"), Run(tmp_path / "native", "run.steps=2").finish()
    ours, native = ([row["grad_norm"] for row in run.metrics()] for run in runs)
    assert ours == pytest.approx(native, rel=1e-3)
