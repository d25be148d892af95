"""--colocate against a server that refuses requests while it sleeps."""

import json
import re
import subprocess
import sys
import time
from datetime import datetime

import pytest
from ports import reserve_port
from runs import RANDOM, ROOT, TORCH, Run, questions

MODEL = "tests/fixtures/qwen2_text"


def server(tmp_path):
    return f"{sys.executable} tests/torch/server.py serve {MODEL} --events {tmp_path}/events"


def events(tmp_path, *kinds):
    path = tmp_path / "events"
    lines = path.read_text().split("\n")[:-1] if path.exists() else []
    return [event for event in map(json.loads, lines) if event["event"] in kinds]


def colocated(tmp_path, *settings, port=None):
    flags = ["--colocate", f"--engine-url=http://127.0.0.1:{port or reserve_port()}", "--log=info,quorum_learner=debug"]
    flags += [] if port else [f"--engine-launch={server(tmp_path)}"]
    own = [f"model.path={MODEL}", *RANDOM, *questions(tmp_path, [0] * 4), "optim.learning_rate=1e-2", TORCH]
    return Run(tmp_path / "run", *own, *settings, flags=flags)


def check_turns(tmp_path, run, kills=()):
    """Replays who held the GPU. `kills`: when a server or a rank lost its memory without saying so."""
    timeline = [(e["time"], "server", e["event"] != "sleep") for e in events(tmp_path, "start", "wake", "sleep")]
    for log in run.dir.glob("logs/learner-*"):
        said = r"^(\S+) .*(optimiser sharded|micro-batches|to the host.*state_bytes=0|joining again)"
        for when, what in re.findall(said, log.read_text(), re.MULTILINE):
            holds = what in ("optimiser sharded", "micro-batches")
            timeline.append((datetime.fromisoformat(when).timestamp(), log.stem, holds))
    holders = set()
    for when, who, holds in sorted([*timeline, *kills]):
        (holders.add if holds else holders.discard)(who)
        assert "server" not in holders or len(holders) == 1, (when, holders)
    assert {"server", "learner-0"} <= {who for _, who, holds in timeline if holds}
    assert not events(tmp_path, "violation")


def test_they_take_turns_and_the_server_reads_the_learners_own_files(tmp_path):
    run = colocated(tmp_path, "learner.ranks=2", "train.precision=bf16").finish()
    run.check_steps(4)
    check_turns(tmp_path, run)
    assert [event["level"] for event in events(tmp_path, "sleep")] == ["level=2"] * 4
    assert [(e["linked"], e["dtypes"]) for e in events(tmp_path, "reload")] == [(True, ["torch.bfloat16"])] * 4
    assert max(row["mismatch_nats_mean"] for row in run.metrics()) < 0.05


@pytest.mark.parametrize("launched", [True, False])
def test_a_kill_in_either_phase_recovers(tmp_path, launched, request):
    port = None if launched else reserve_port()
    if port:
        outside = subprocess.Popen(f"{server(tmp_path)} --port {port} --enable-sleep-mode".split(), cwd=ROOT)
        request.addfinalizer(outside.kill)
    victims = ["server.py", "rollout-worker"] if launched else ["quorum_torch", "rollout-worker", "--workers"]
    run, kills = colocated(tmp_path, "run.steps=24", "sentinel.on_trip=note", 'train.freeze=["embeddings"]', port=port), []
    for victim in victims:
        for phase in ("wake", "sleep"):
            seen = len(events(tmp_path, phase))
            run.wait(phase, lambda phase=phase, seen=seen: len(events(tmp_path, phase)) > seen + 1)
            processes = [p for p in run.processes(victim) if victim != "server.py" or p.name().startswith("python")]
            for process in processes:
                process.kill()
            if launched or victim != "rollout-worker":
                kills.append((time.time(), "server" if launched else "learner-0", False))
            if victim == "--workers":
                run.finish(status=-9).resume()
    run.finish().check_steps(24)
    check_turns(tmp_path, run, kills)
    assert max(row["mismatch_nats_mean"] for row in run.metrics()) < 1e-4
    assert {event["level"] for event in events(tmp_path, "sleep")} == {"level=1"}
    assert launched or events(tmp_path, "sleep", "wake")[-1]["event"] == "wake"
