"""Real vLLM on the CPU. VLLM_PYTHON is the python of an environment that bench/engines/install.sh has made."""

import json
import os
import shutil

import pytest
from ports import reserve_port
from runs import ROOT, TORCH, Run
from safetensors.torch import load_file, save_file
from test_parity import LORA
from test_setup import doctor

pytestmark = pytest.mark.skipif("VLLM_PYTHON" not in os.environ, reason="VLLM_PYTHON is not set")


def vllm(model):
    cpu = "VLLM_TARGET_DEVICE=cpu VLLM_CPU_KVCACHE_SPACE=1 VLLM_CPU_OMP_THREADS_BIND=nobind OMP_NUM_THREADS=1"
    serve = f"TORCH_COMPILE_DISABLE=1 VLLM_NO_USAGE_STATS=1 {os.environ['VLLM_PYTHON']} -m vllm.entrypoints.cli.main serve {model}"
    options = "--dtype float32 --max-model-len 512 --enforce-eager --limit-mm-per-prompt.image 2 --skip-mm-profiling"
    options += " --limit-mm-per-prompt.video 0 --limit-mm-per-prompt.audio 0 --max-num-seqs 16"
    return [f"--engine-url=http://127.0.0.1:{reserve_port()}", f"--engine-launch={cpu} {serve} {options}"]


def check(run, steps):
    run.finish().check_steps(steps)
    assert "starting it again" not in run.output.read_text(), run.logs()
    mismatch = max(row["mismatch_nats_mean"] for row in run.metrics())
    print(f"\nlargest mean mismatch {mismatch:.1e} nats, KL at the end {run.metrics()[-1]['kl']:.1e}")
    assert mismatch < 1e-4 and run.metrics()[-1]["kl"] > 1e-4


def test_adapters(tmp_path):
    check(Run(tmp_path / "run", TORCH, "learner.ranks=2", "run.steps=12", *LORA, flags=vllm("assets/model")), 12)


def test_all_parameters_colocated(tmp_path):
    # On the CPU, vLLM does not renew a tied head.
    model = shutil.copytree(ROOT / "assets/model", tmp_path / "untied")
    weights, config = load_file(model / "model.safetensors"), json.loads((model / "config.json").read_text())
    save_file(weights | {"lm_head.weight": weights["model.embed_tokens.weight"].clone()}, model / "model.safetensors")
    (model / "config.json").write_text(json.dumps(config | {"tie_word_embeddings": False}))
    check(Run(tmp_path / "run", TORCH, f"model.path={model}", flags=[*vllm(model), "--colocate"]), 4)


def test_doctor():
    status, detail = doctor(*vllm("assets/model"))["engine 0"]
    assert status == "ok", detail
