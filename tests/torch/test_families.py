"""Families that only PyTorch and a server compute, on tiny checkpoints; and exports in transformers."""

import os
import runpy
import shlex
import sys

import pytest
import torch
from runs import RANDOM, ROOT, TORCH, Run, coordinator, free_port, questions, sets
from safetensors.torch import load_file
from test_vllm import vllm
from transformers import AutoModelForImageTextToText, AutoProcessor

write_model = runpy.run_path(ROOT / "tests/fixtures/make_family.py")["write_model"]
needs_vllm = pytest.mark.skipif("VLLM_PYTHON" not in os.environ, reason="VLLM_PYTHON is not set")
FAMILIES = ["gemma3", "gemma4", "qwen3_vl_moe", "qwen3_5_moe"]
LORA = ["train.lora.rank=8", "train.checkpointing=true"]


def train(tmp_path, model, *settings, flags=()):
    """The largest mismatch of each step. The export must load in transformers, whole and trained."""
    own = [f"model.path={model}", *RANDOM, *questions(tmp_path, [2, 0, 1]), "optim.learning_rate=1e-3", "run.steps=2"]
    run = Run(tmp_path / "run", *own, *settings, flags=flags)
    run.wait("its end", lambda: run.process.poll() is not None or "died" in run.output.read_text(), running=False)
    run.process.terminate()
    run.finish()
    coordinator("export", run.dir, "--to", to := tmp_path / "export", "--dtype=f32")
    AutoProcessor.from_pretrained(to)
    after, problems = AutoModelForImageTextToText.from_pretrained(to, output_loading_info=True)
    assert not any(problems.values()), problems
    before = AutoModelForImageTextToText.from_pretrained(model, dtype=torch.float32)
    assert 1e-4 < max((a - b).abs().max() for a, b in zip(after.parameters(), before.parameters(), strict=True)) < 0.05
    mismatch = [row["mismatch_nats"] for row in run.metrics()]
    print(f"\n{tmp_path.name}: {mismatch}")
    return mismatch


def served(tmp_path, model):
    server = f"{sys.executable} tests/torch/server.py serve {model} --events {tmp_path}/events --swap-after 6"
    return [f"--engine-url=http://127.0.0.1:{free_port()}", f"--engine-launch={server}"]


@pytest.mark.parametrize("family", FAMILIES)
@pytest.mark.parametrize("tuning", ["full", "lora"])
def test_with_transformers(tmp_path, family, tuning):
    write_model(family, model := tmp_path / "model", tied=tuning == "lora")
    settings = LORA if tuning == "lora" else ["learner.ranks=2"]
    *same, swapped = train(tmp_path, model, TORCH, "run.steps=3", *settings, flags=served(tmp_path, model))
    assert max(same) < 1e-3 < swapped


@pytest.mark.parametrize(("precision", "tolerance"), [("f32", 1e-3), ("bf16", 3)])
def test_gemma4_with_experts_and_an_audio_tower(tmp_path, precision, tolerance):
    experts = {"enable_moe_block": True, "num_experts": 3, "top_k_experts": 3, "moe_intermediate_size": 16}
    audio = {"hidden_size": 16, "num_hidden_layers": 1, "num_attention_heads": 2, "output_proj_dims": 16}
    text = experts | {"use_bidirectional_attention": "vision"}
    write_model("gemma4", model := tmp_path / "model", more_text=text, audio_config=audio)
    settings = [TORCH, "learner.ranks=2", f"train.precision={precision}", "optim.weight_decay=1"]
    assert max(train(tmp_path, model, *settings, flags=served(tmp_path, model))) < tolerance
    before, after = (load_file(folder / "model.safetensors") for folder in (model, tmp_path / "export"))
    assert {bool((after[name] == before[name]).all()) for name in before if "audio" in name} == {True}


# On a CPU, vLLM lets no token of a Gemma 3 image see later ones.
@needs_vllm
@pytest.mark.parametrize(
    ("family", "settings", "tolerance"), [("gemma3", [], 0.5), ("gemma4", [], 1e-3), ("gemma4", LORA, 1e-3)]
)
def test_with_vllm(tmp_path, family, settings, tolerance):
    write_model(family, model := tmp_path / "model", tied=bool(settings))
    assert max(train(tmp_path, model, TORCH, *settings, flags=vllm(model))) < tolerance


@needs_vllm
def test_experts_with_vllm_are_refused_on_a_cpu(tmp_path):
    write_model("qwen3_vl_moe", model := tmp_path / "model")
    run = Run(tmp_path / "run", f"model.path={model}", *questions(tmp_path, [1]), TORCH, flags=vllm(model))
    run.wait("the worker's end", lambda: "died" in run.output.read_text())
    run.process.terminate()
    assert "mixture of experts" in run.output.read_text() and not run.metrics(), run.logs()


@pytest.mark.quick
@pytest.mark.parametrize("family", ["qwen3_5", "internvl"])
def test_native_exports(tmp_path, family):
    assert not any(train(tmp_path, ROOT / "tests/fixtures" / family))


@pytest.mark.quick
@pytest.mark.parametrize("family", FAMILIES)
def test_a_refusal_names_the_command_that_works(tmp_path, family):
    write_model(family, model := tmp_path / "model")
    settings = sets(f"model.path={model}", f"run.dir={tmp_path}/run", *questions(tmp_path, [1]))
    given = ["--config=tests/configs/small.toml", "--workers", 2, *settings]
    planned, started = (coordinator(*command, *given, check=False) for command in (["plan"], []))
    assert planned.returncode and started.returncode and TORCH in planned.stdout + planned.stderr
    assert not (tmp_path / "run").exists()
    _, *advised = shlex.split(started.stderr.partition("run:")[2])
    assert "parameters" in coordinator("plan", *advised).stdout
