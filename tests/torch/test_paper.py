"""bench/paper/run.sh --small, and the GPU's commands with programs in place of the executables."""

import json
import os
import subprocess
import sys

import pytest
from runs import BIN, ROOT, Run


def paper(out, *args, **environment):
    command = ["bash", ROOT / "bench/paper/run.sh", "--out", out, *args]
    environment = os.environ | {"QUORUM_BIN": str(BIN)} | environment
    done = subprocess.run(command, capture_output=True, text=True, timeout=3600, check=False, env=environment)
    return done.returncode, done.stdout + done.stderr


def fake_machine(tmp_path, driver="580.65.06", cuda="13.0", python=(3, 14, 2), headers=True):
    """The environment of a machine with one GPU, on which apt-get and cargo only say that they were called."""
    programs = tmp_path / "machine"
    include = tmp_path / "include"
    include.mkdir()
    if headers:
        (include / "Python.h").touch()
    scripts = {
        "nvidia-smi": f"case $* in *index*) echo 0;; *driver*) echo {driver};; *) echo '| CUDA Version: {cuda} |';; esac",
        "apt-get": 'echo "apt-get $*"',
        "sudo": '"$@"',
        "cargo": 'echo "building, with sockets in $VLLM_RPC_BASE_PATH"; exit 1',
    }
    texts = {name: f"#!/bin/sh\n{script}\n" for name, script in scripts.items()}
    texts["python"] = f"""#!{sys.executable}
import ensurepip, sys, sysconfig
sys.version_info = {python}
sysconfig.get_path = lambda name: {str(include)!r}
print("Python", sys.version_info) if sys.argv[1] == "-V" else exec(sys.argv[2])
"""
    programs.mkdir()
    for name, text in texts.items():
        (programs / name).write_text(text)
        (programs / name).chmod(0o755)
    return {"PATH": f"{programs}:{os.environ['PATH']}", "PYTHON": str(programs / "python"), "VLLM_RPC_BASE_PATH": ""}


@pytest.mark.quick
@pytest.mark.parametrize(
    ("machine", "error"),
    [
        ({"driver": "570.172.08", "cuda": "12.8"}, "install driver 580 or newer"),
        ({"python": (3, 15, 0)}, "too new for vLLM"),
        ({"python": (3, 10, 12)}, "too old"),
        ({"headers": False}, "install Python.h"),
    ],
)
def test_an_unfit_machine_is_refused_before_the_build(tmp_path, machine, error):
    status, said = paper(tmp_path / "out", QUORUM_BIN="", **fake_machine(tmp_path, **machine))
    assert status == 1 and error in said and "building" not in said, said
    assert ("python3-dev" in said) == ("headers" in machine), said


@pytest.mark.quick
@pytest.mark.parametrize("driver", ["580.65.06", "535.261.03"], ids=["new driver", "compatibility package"])
def test_a_fit_machine_builds_and_keeps_sockets_out_of_a_long_folder(tmp_path, driver):
    environment = fake_machine(tmp_path, driver) | {"QUORUM_BIN": ""}
    _, said = paper(tmp_path / ("long" * 20), **environment)
    assert "building, with sockets in /tmp\n" in said and "apt-get" not in said, said
    _, said = paper(tmp_path / "out", **environment | {"VLLM_RPC_BASE_PATH": "/" + "x" * 70})
    assert "too long for a socket" in said and "building" not in said, said


def test_the_small_run_writes_the_table_and_resumes(tmp_path):
    out = tmp_path / "with a space"
    status, said = paper(out, "--small")
    assert status == 0, said
    table, run = (out / "table.md").read_text(), Run.at(out / "run")
    print(table)
    assert "not the paper's run" in table and "| Average |  | 49.47 | 51.2" in table
    for name, key in [("MathVision", "mathvision"), ("We-Math", "wemath")]:
        cells = next(line for line in table.splitlines() if name in line).split(" | ")
        for cell, when in [(5, "before"), (6, "after")]:
            rows = [json.loads(line) for line in (out / f"eval/{key}-{when}.jsonl").read_text().splitlines()]
            right = sum(row["correct"] / row["samples"] for row in rows) / len(rows)
            assert cells[1].startswith(f"{len(rows)} of") and cells[cell] == f"{100 * right:.2f}"
    first = json.loads((out / "run/timing.jsonl").read_text().splitlines()[0])
    assert f"| **Whole step** | {first['step_seconds']:.1f} |" in table
    assert any(row["grad_norm"] for row in run.metrics()) and len(list(run.dir.glob("checkpoints/*/*.distcp"))) >= 2
    events = (out / "events").read_text()
    assert events.count('"sleep"') > len(run.metrics()) and "violation" not in events

    (out / ".wemath-after").unlink()
    status, said = paper(out, "--small")
    assert status == 0 and (out / "events").read_text().count('"start"') == events.count('"start"') + 1, said
    status, said = paper(out, "--small", "--set", "run.seed=2")
    assert status == 1 and "other options" in said


@pytest.mark.quick
def test_each_visible_gpu_gets_a_rank_and_a_server(tmp_path):
    out, programs = tmp_path / "out", tmp_path / "bin"
    status, said = paper(out, CUDA_VISIBLE_DEVICES="", PATH=f"{programs}:/usr/bin:/bin")
    assert (status == 1 and "--small" in said and not out.exists()) or os.path.exists("/usr/bin/nvidia-smi")
    # The steps before the training count as done, and the training fails after it has run the second server's command.
    coordinator = f"""#!{sys.executable}
import subprocess, sys
print(*sys.argv[1:], flush=True)
if sys.argv[1] == "train":
    subprocess.run(sys.argv[-1].replace("{{n}}", "1"), shell=True)
    sys.exit(1)
"""
    vllm = '#!/bin/sh\necho "GPU $CUDA_VISIBLE_DEVICES: $*"'
    for path, text in [(programs / "coordinator", coordinator), (out / "vllm-env/bin/vllm", vllm)]:
        path.parent.mkdir(parents=True)
        path.write_text(text)
        path.chmod(0o755)
    for name in ("options", ".torch-env", ".vllm-env", ".model"):
        (out / name).touch()
    status, said = paper(out, QUORUM_BIN=str(programs), CUDA_VISIBLE_DEVICES="4,6,7", **fake_machine(tmp_path))
    (train,) = (line for line in said.splitlines() if line.startswith("train "))
    assert "--ranks 3 --learner-device cuda:0,cuda:1,cuda:2 --colocate" in train and train.count("http://") == 3
    assert status == 1 and f"GPU 6: serve {out}/model" in said and "the same command resumes" in said, said
