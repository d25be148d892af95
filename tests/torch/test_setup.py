"""What is missing or unsupported is said before sampling starts, by a run and by `quorum doctor`."""

import json
import os
import sys
import venv

import pytest
from ports import reserve_port
from runs import TORCH, Run, coordinator, sets
from test_colocate import server


def refusal(tmp_path, *args, **environment):
    run = ["--config=tests/configs/small.toml", "--workers=1", "--ranks=2", *sets(TORCH, f"run.dir={tmp_path}/run")]
    done = coordinator(*run, *args, check=False, env=os.environ | environment)
    assert done.returncode and done.stderr.count("error:") == 1 and "Traceback" not in done.stderr, done.stderr
    assert not (tmp_path / "run/ledger.db").exists()
    return " ".join(done.stderr.split())


def doctor(*args, **environment):
    done = coordinator("doctor", "--json", "--seconds=600", *args, check=False, env=os.environ | environment)
    checks = {check["name"]: (check["status"], check["detail"]) for check in json.loads(done.stdout)["checks"]}
    assert bool(done.returncode) == any(status == "failed" for status, _ in checks.values())
    return checks


@pytest.mark.quick
def test_missing_python_package_or_version(tmp_path):
    assert "python3 is not on PATH" in refusal(tmp_path, PATH=str(tmp_path))
    venv.create(tmp_path / "empty", symlinks=True)
    assert "pip install ./learner/python" in refusal(tmp_path, PATH=f"{tmp_path}/empty/bin")
    (old := tmp_path / "peft-0.1.dist-info").mkdir()
    (old / "METADATA").write_text("Name: peft\nVersion: 0.1\n")
    assert "peft 0.1 is installed, but" in refusal(tmp_path, PYTHONPATH=str(tmp_path))


@pytest.mark.quick
@pytest.mark.parametrize(
    ("flag", "named"),
    [
        ("--set=learner.reduction=fixed", "learner.reduction"),
        ("--learner-device=cuda:99,cuda:98", "CUDA"),
        ("--colocate", "--engine-url"),
    ],
)
def test_unsupported_settings(tmp_path, flag, named):
    assert named in refusal(tmp_path, flag)


def test_launched_ranks_get_the_group_deadline(tmp_path):
    run = Run(tmp_path / "run", TORCH, "learner.ranks=2", flags=["--group-seconds=1234"])
    run.wait("both ranks", lambda: len(run.processes("--group-seconds 1234")) == 2, seconds=60)
    run.process.terminate()
    run.finish(status=143)


@pytest.mark.quick
def test_doctor_names_the_fix(tmp_path):
    checks = doctor(PATH=str(tmp_path))
    assert (checks["native gradient"][0], checks["torch libraries"][0]) == ("ok", "skipped")
    (smi := tmp_path / "nvidia-smi").write_text(f"#!{sys.executable}\nexit('Driver/library version mismatch')")
    smi.chmod(0o755)
    checks = doctor(*sets(TORCH), f"--engine-url=http://127.0.0.1:{reserve_port()}", PATH=str(tmp_path))
    for name, fix in [("driver", "reboot"), ("torch libraries", "pip install"), ("engine 0", "--engine-launch")]:
        assert checks[name][0] == "failed" and fix in checks[name][1], checks


def test_doctor_tries_ranks_and_engine(tmp_path):
    checks = doctor(f"--engine-url=http://127.0.0.1:{reserve_port()}", f"--engine-launch={server(tmp_path)}")
    tried = ("torch gradient", "torch all-reduce", "torch bf16", "engine 0")
    assert [checks[name][0] for name in tried] == ["ok"] * 4, checks
    assert all(f'"{event}"' in (tmp_path / "events").read_text() for event in ("reload", "sleep", "wake"))


# Stands for a GPU on which the offload loses a tensor, and reports how the model was set up.
FAULTY_OFFLOAD = """
import sys
if "quorum_torch" in sys.orig_argv and "serve" in sys.orig_argv:
    from quorum_torch.serve import Rank, SetupError
    def offload(rank):
        raise SetupError(f"offload in {rank._policy.settings.precision}, {rank._policy.settings.checkpointing}")
    Rank.offload = offload
"""


def test_doctor_sees_faults_of_the_offload_and_of_the_first_reload(tmp_path):
    (tmp_path / "sitecustomize.py").write_text(FAULTY_OFFLOAD)
    engine = [f"--engine-url=http://127.0.0.1:{reserve_port()}", f"--engine-launch={server(tmp_path)} --faulty-reload"]
    checks = doctor(*sets(TORCH), *engine, PYTHONPATH=str(tmp_path))
    failed = {name: detail for name, (status, detail) in checks.items() if status == "failed"}
    assert failed.keys() == {"torch bf16", "engine 0"}, checks
    assert "offload in bfloat16, True" in failed["torch bf16"] and "after reloading" in failed["engine 0"]


def test_doctor_quotes_a_server_that_does_not_start():
    launch = "printf 'No module named %s' flashinfer >&2; echo; exit 1"
    status, detail = doctor(f"--engine-url=http://127.0.0.1:{reserve_port()}", f"--engine-launch={launch}")["engine 0"]
    assert status == "failed" and "server: No module named flashinfer" in detail, detail
