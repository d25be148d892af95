"""The runner of bench/gpu, on a kit whose trials are shell commands."""

import json
import random
import shutil
import subprocess
import sys
import tarfile
import time
from pathlib import Path

import psutil
import pytest

pytestmark = pytest.mark.quick
BENCH = Path(__file__).parents[2] / "bench/gpu"
WRITE_PART = "import parts, pathlib, sys; parts.write_part('photographs', *map(pathlib.Path, sys.argv[1:]), 1000)"
CONTENT = random.Random(0).randbytes(5000)


@pytest.fixture
def kit(tmp_path):
    (tmp_path / "tree").mkdir()
    (tmp_path / "tree/photo").write_bytes(CONTENT)
    kit = tmp_path / "a kit"
    subprocess.run([sys.executable, BENCH / "pack.py", kit, "--parts"], check=True)
    subprocess.run([sys.executable, "-c", WRITE_PART, tmp_path / "tree", kit], cwd=BENCH, check=True)
    return kit


def start(kit, trials, *flags):
    listed = [f"[{name}]\ncommand = '{command}'\nneeds = {needs}\nseconds = {seconds}" for name, command, needs, seconds in trials]
    (kit / "list.toml").write_text("\n".join(listed))
    return subprocess.Popen([sys.executable, kit / "scripts/bench/gpu/run.py", "--list", kit / "list.toml", *flags])


def read_archive(kit, name):
    with tarfile.open(kit / "work/logs.tar.gz") as archive:
        return archive.extractfile(f"logs/{name}").read()


def read_verdict(kit, trial):
    return json.loads(read_archive(kit, f"{trial}/outcome.json"))["verdict"]


def test_a_failure_or_a_deadline_stops_no_other_trial_and_leaves_no_process(kit):
    # Job control gives the server a process group of its own, as Quorum does.
    hang = 'bash -mc "sleep 600 & echo \\$! > server; wait"'
    trials = [("fails", "echo broken; exit 7", [], 60), ("hangs", hang, [], 3), ("passes", "echo ran >> ../count", [], 60)]
    assert start(kit, trials).wait(120) == 1
    verdicts = [read_verdict(kit, name) for name, *_ in trials]
    assert verdicts == ["failed with status 7", "ended at its deadline", "passed"]
    server = int(read_archive(kit, "hangs/server"))
    assert not psutil.pid_exists(server) or psutil.Process(server).status() == psutil.STATUS_ZOMBIE

    repaired = [(name, "echo ran >> ../count", [], 60) for name, *_ in trials]
    assert start(kit, repaired).wait(120) == 0
    assert read_archive(kit, "count") == b"ran\n" * 3
    assert read_archive(kit, "fails.1/output.log") == b"broken\n"


def test_a_trial_runs_while_the_next_ones_pieces_travel(kit):
    piece = kit / "pieces/photographs.03"
    whole = piece.read_bytes()
    piece.write_bytes(whole[:10])
    runner = start(kit, [("first", "true", [], 60), ("second", 'cp "$WORK/photo" .', ["photographs"], 60)])
    deadline = time.monotonic() + 60
    while not (kit / "work/logs.tar.gz").exists() and time.monotonic() < deadline:
        time.sleep(0.1)
    assert read_verdict(kit, "first") == "passed" and runner.poll() is None
    piece.write_bytes(whole)
    assert runner.wait(120) == 0
    assert read_archive(kit, "second/photo") == CONTENT


def test_a_wrong_piece_is_named(kit):
    shutil.copy(kit / "pieces/photographs.01", kit / "pieces/photographs.02")
    assert start(kit, [("needy", "true", ["photographs"], 60), ("other", "true", [], 60)], "--wait=1").wait(120) == 1
    assert "photographs.02 is missing, incomplete or from another kit" in read_verdict(kit, "needy")
    assert read_verdict(kit, "other") == "passed"
