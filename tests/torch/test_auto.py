"""`--device auto` with real PyTorch on the CPU, and a stand-in for nvidia-smi.

The tests with vllm in their name need VLLM_PYTHON, as test_vllm.py does. The others sample from server.py.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys

import pytest
from ports import reserve_port
from runs import (
    BIN,
    RANDOM,
    ROOT,
    TIMEOUT,
    Run,
    coordinator,
    questions,
    sets,
)
from test_colocate import events

SMOLVLM = "tests/fixtures/smolvlm"
AUTO = ["--device=auto", "--learner-device=cpu", "--colocate"]
needs_vllm = pytest.mark.skipif("VLLM_PYTHON" not in os.environ, reason="VLLM_PYTHON is not set")


@pytest.fixture
def install_vllm(tmp_path, monkeypatch):
    """Gives the machine a 4090, and returns a function that puts a shell script on the PATH as `vllm`."""
    monkeypatch.setenv("PATH", f"{tmp_path}:{ROOT}/tests/fixtures/gpus:{os.environ['PATH']}")
    monkeypatch.setenv("FAKE_GPUS", "4090")
    monkeypatch.setenv("QUORUM_SET", "cluster.listen=127.0.0.1:0;cluster.http=127.0.0.1:0")
    monkeypatch.delenv("CUDA_VISIBLE_DEVICES", raising=False)

    def install(script):
        (tmp_path / "vllm").write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / "vllm").chmod(0o755)

    return install


@pytest.fixture
def stand_in(tmp_path, install_vllm):
    install_vllm(f'exec {sys.executable} {ROOT}/tests/torch/server.py "$@" --events {tmp_path}/events')


def write_photos(tmp_path, count):
    """Rows that are both data and test."""
    images = [shutil.copy(ROOT / f"tests/fixtures/images/img_{size}.png", tmp_path) for size in ("84x56", "100x75")]
    rows = [{"question": f"Is it {i}?", "image": images[i % 2], "answer": "a"} for i in range(count)]
    (tmp_path / "photos.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    return tmp_path / "photos.jsonl"


def write_votes(tmp_path, count):
    (tmp_path / "votes.jsonl").write_text("".join(f'{{"row": {i}, "answer": "{"ab"[i % 2]}"}}\n' for i in range(count)))
    return tmp_path / "votes.jsonl"


@pytest.mark.quick
def test_a_killed_run_resumes_and_compares_on_the_same_gpus(tmp_path, stand_in):
    own = [f"model.path={SMOLVLM}", "data.tiles=false", *RANDOM, *questions(tmp_path, [1, 1]), "train.lora.rank=2"]
    run = Run(tmp_path / "run", *own, "run.steps=6", "checkpoint.every=1", flags=AUTO)
    run.wait("a checkpoint", lambda: run.metrics() and run.ledger("SELECT MAX(checkpoint) FROM steps")[0][0])
    run.process.kill()
    run.finish(status=-9)

    resumed = coordinator("resume", run.dir).stderr
    assert "1 FSDP2 rank on the CPU, and 1 server on 1 × NVIDIA GeForce RTX 4090" in resumed
    run.check_steps(6)
    assert not events(tmp_path, "violation")

    started = len(events(tmp_path, "start"))
    compared = coordinator("compare", run.dir, "--data", write_photos(tmp_path, 2), "--by-labels").stderr
    assert "a vLLM server on each of 1 × NVIDIA GeForce RTX 4090" in compared
    assert len(events(tmp_path, "start")) >= started + 2


def test_self_training_offloads_only_before_it_samples(tmp_path, stand_in):
    photos = write_photos(tmp_path, 8)
    train = ["train", photos, "--test", photos, "--model", SMOLVLM, "--choices=a,b", "--recipe=ensemble_replay"]
    settings = sets("run.steps=6", "eval.every=4", "eval.samples=1", "teacher.samples=2", "forgetting.check=false")
    settings += sets("replay.share=0", "rollout.max_new_tokens=2")
    voter = ["--voter", write_votes(tmp_path, 8), "--voter-weight=start=0"]
    said = coordinator(*train, *voter, *settings, *AUTO, "--out", tmp_path / "run").stderr
    assert "cannot score the listed answers" in said and "no adapter on the projector" in said

    log = Run.at(tmp_path / "run").log("learner-0")
    assert re.findall(r"moved to the host.*version=(\d+)", log) == ["0", "4", "6"]
    assert not events(tmp_path, "violation")


@pytest.mark.parametrize("has_auto", [True, False])
def test_a_remote_worker_serves_a_voter_only_if_it_can_start_any_model(tmp_path, stand_in, has_auto):
    fixed = [f"--engine-url=http://127.0.0.1:{reserve_port()}", f"--engine-launch=vllm serve {SMOLVLM}"]
    address = f"127.0.0.1:{reserve_port()}"
    worker = subprocess.Popen([BIN / "rollout-worker", f"--coordinator=http://{address}", *(["--device=auto"] if has_auto else fixed)], cwd=ROOT)
    try:
        label = ["label", write_photos(tmp_path, 2), "--model", SMOLVLM, "--voter=tests/fixtures/qwen2_5_vl"]
        # Random weights give no answers, so a file votes in their place.
        label += ["--voter", write_votes(tmp_path, 2), "--voter-weight=start=0", "--voter-weight=qwen=0"]
        settings = sets("teacher.samples=2", "teacher.scores=false", "rollout.max_new_tokens=2", "data.tiles=false")
        coordinator(*label, "--short-answers", "--workers=0", *settings, f"--set=cluster.listen={address}", "--to", tmp_path / "labels.csv")
        assert worker.wait(TIMEOUT) == 0
    finally:
        worker.kill()
    assert len(events(tmp_path, "start")) == (2 if has_auto else 1)


def test_doctor_tries_a_server_on_the_bundled_model(stand_in):
    report = coordinator("doctor", "--json", "--device=auto", "--learner-device=cpu", "--seconds=600").stdout
    checks = {check["name"]: check["status"] for check in json.loads(report)["checks"]}
    tried = ("--device auto", "driver", "torch gradient", "engine 0", "training adapters", "training all weights")
    assert [checks[name] for name in tried] == ["ok"] * 6


def test_doctor_sees_a_server_that_keeps_its_first_weights(tmp_path, install_vllm):
    install_vllm(f'exec {sys.executable} {ROOT}/tests/torch/server.py "$@" --events {tmp_path}/events --stale')
    done = coordinator("doctor", "--json", "--device=auto", "--learner-device=cpu", "--seconds=800", check=False)
    checks = json.loads(done.stdout)["checks"]
    failed = {check["name"]: check["detail"] for check in checks if check["status"] == "failed"}
    assert failed.keys() == {"training adapters", "training all weights"}, checks
    assert all("new weights do not reach it" in detail for detail in failed.values()), failed


PARSE = """
import json, sys
from vllm.entrypoints.cli.serve import ServeSubcommand
from vllm.utils.argparse_utils import FlexibleArgumentParser
parser, serve = FlexibleArgumentParser(), ServeSubcommand()
serve.subparser_init(parser.add_subparsers(dest="subparser"))
for arguments in json.load(sys.stdin):
    serve.validate(parser.parse_args(["serve", *arguments]))
"""


def record_commands(tmp_path, install_vllm, monkeypatch):
    """The arguments of the servers on several machines. Each names a copy of its model, which outlasts the run."""
    copy = f'model=$(mktemp -d -p {tmp_path}) && cp -rL "$2/." "$model" && shift 2'
    record = f'{sys.executable} -c "import shlex, sys; print(shlex.join(sys.argv[1:]))" "$model" "$@"'
    install_vllm(f"{copy} && {record} >> {tmp_path}/started")
    photos = write_photos(tmp_path, 512)
    lora = ["--model", SMOLVLM, "--recipe=mm_upt_lora", *sets("data.tiles=false")]
    full = ["--model=tests/fixtures/qwen2_5_vl", *sets("data.max_pixels=50176", "rollout.max_prompt_tokens=0")]
    cases = [("t4", lora), ("4090", full), ("unequal", lora), ("in-use", lora), ("mig", lora), ("8xh100", full)]
    for gpus, flags in cases:
        monkeypatch.setenv("FAKE_GPUS", gpus)
        coordinator("answer", photos, *flags, "--device=auto", "--to", tmp_path / f"{gpus}.jsonl", check=False)
        coordinator("train", photos, *flags, *AUTO, "--out", tmp_path / gpus, check=False)

    commands = [shlex.split(line) for line in (tmp_path / "started").read_text().splitlines()]
    flags = {word for command in commands for word in command}
    assert {"--enable-lora", "--enable-sleep-mode", "--max-num-seqs", "--max-model-len", "auto"} <= flags
    return commands


@needs_vllm
def test_vllm_parses_each_chosen_command(tmp_path, install_vllm, monkeypatch):
    commands = record_commands(tmp_path, install_vllm, monkeypatch)
    environment = os.environ | {"VLLM_TARGET_DEVICE": "cpu"}
    parse = [os.environ["VLLM_PYTHON"], "-c", PARSE]
    subprocess.run(parse, input=json.dumps(commands), text=True, env=environment, check=True, timeout=TIMEOUT)


@needs_vllm
def test_smolvlm_trains_with_vllm_resumes_and_exports(tmp_path, install_vllm, monkeypatch):
    on_cpu = {"VLLM_TARGET_DEVICE": "cpu", "VLLM_CPU_KVCACHE_SPACE": "1", "VLLM_CPU_OMP_THREADS_BIND": "nobind"}
    for name, value in (on_cpu | {"TORCH_COMPILE_DISABLE": "1", "VLLM_NO_USAGE_STATS": "1"}).items():
        monkeypatch.setenv(name, value)
    vllm = f"{os.environ['VLLM_PYTHON']} -m vllm.entrypoints.cli.main"
    install_vllm(f'exec {vllm} "$@" --enforce-eager --skip-mm-profiling')

    train = ["train", write_photos(tmp_path, 4), "--model=HuggingFaceTB/SmolVLM-256M-Instruct", "--recipe=mm_upt_lora"]
    train += sets("run.steps=2", "rollout.prompts_per_step=2", "rollout.group_size=4", "rollout.reward=random")
    train += sets("data.tiles=false", "checkpoint.every=1", "forgetting.check=false", "optim.warmup_steps=0")
    run = Run.at(tmp_path / "run")
    run.flags = AUTO
    run.start(*train, "--short-answers", "--out", run.dir)
    run.wait("a checkpoint", lambda: run.metrics() and run.ledger("SELECT MAX(checkpoint) FROM steps")[0][0])
    run.process.kill()
    run.finish(status=-9)

    run.resume().finish().check_steps(2)
    assert max(row["mismatch_nats_mean"] for row in run.metrics()) < 0.1
    assert any(weights.any() for name, weights in run.adapters().items() if "lora_B" in name)
    assert len(run.weights()) > 100
