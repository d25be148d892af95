"""Families that only PyTorch and a server compute, on tiny checkpoints; and exports in transformers."""

import copy
import os
import runpy
import shlex
import sys

import pytest
import torch
from peft import PeftModel
from ports import reserve_port
from runs import RANDOM, ROOT, TORCH, Run, coordinator, questions, sets
from safetensors.torch import load_file
from test_parity import PROJECTOR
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
    return [f"--engine-url=http://127.0.0.1:{reserve_port()}", f"--engine-launch={server}"]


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


@pytest.mark.parametrize("family", ["qwen3_5", "internvl"])
def test_native_exports(tmp_path, family):
    assert not any(train(tmp_path, ROOT / "tests/fixtures" / family))


@pytest.mark.parametrize("family", ["smolvlm", "qwen2_5_vl", "qwen3_vl", "internvl", "gemma3", "gemma4", "qwen3_vl_moe"])
def test_the_projector_is_trained_and_exported(tmp_path, family):
    """The merged model and the PEFT adapter are one model, whose image tokens are x + scale * B A x."""
    model, flags = ROOT / "tests/fixtures" / family, []
    if family in FAMILIES:
        write_model(family, model := tmp_path / "model")
        flags = served(tmp_path, model)[:1] + [served(tmp_path, model)[1].removesuffix(" --swap-after 6")]
    taught = ["objective.kind=imitation", "teacher.samples=2", "vote.min_votes=1", "vote.extract.whole=true"]
    own = [f"model.path={model}", *questions(tmp_path, [2, 0, 1]), *PROJECTOR, "run.steps=2", "objective.beta=0"]
    labels = tmp_path / "labels.jsonl"
    labels.write_text("".join(f'{{"row": {row}, "label": "a"}}\n' for row in range(3)))
    voter = [f"--voter={labels}", "--voter-weight=start=0", "--recipe=lmsi"]
    run = Run(tmp_path / "run", *own, *taught, TORCH, "learner.ranks=2", flags=[*flags, *voter]).finish()
    coordinator("export", run.dir, "--to", merged := tmp_path / "merged", "--dtype=f32")
    coordinator("export", run.dir, "--to", adapter := tmp_path / "adapter", "--adapter")
    before, after = (AutoModelForImageTextToText.from_pretrained(path, dtype=torch.float32) for path in (model, merged))
    start, trained = copy.deepcopy(before).state_dict(), after.state_dict()
    adapted = PeftModel.from_pretrained(before, adapter).merge_and_unload().state_dict()
    assert all(torch.allclose(adapted[name], trained[name], atol=1e-6) for name in trained)
    a, b = (torch.tensor(run.adapters()[f"projector.lora_{matrix}.weight"]) for matrix in "AB")
    changed = [name for name in trained if "layers" not in name and not torch.equal(start[name], trained[name])]
    assert 1 <= len(changed) <= 2, changed
    for name in changed:
        old, new = (tensor.T if family == "gemma3" else tensor for tensor in (start[name], trained[name]))
        assert torch.allclose(new, old + 4 * b @ (a @ old), atol=1e-6), name


@pytest.mark.parametrize("family", FAMILIES)
def test_a_refusal_names_the_command_that_works(tmp_path, family):
    write_model(family, model := tmp_path / "model")
    settings = sets(f"model.path={model}", f"run.dir={tmp_path}/run", *questions(tmp_path, [1]))
    given = ["--config=tests/configs/small.toml", "--workers", 2, *settings]
    planned, started = (coordinator(*command, *given, check=False) for command in (["plan"], []))
    assert planned.returncode and started.returncode and "--device auto" in planned.stdout + planned.stderr
    assert not (tmp_path / "run").exists()
    _, *advised = shlex.split(started.stderr.partition("run:")[2])
    # Without a GPU, that command is refused too, with one that names the backends.
    without_gpu = coordinator(*advised, check=False, env={**os.environ, "CUDA_VISIBLE_DEVICES": ""})
    assert without_gpu.returncode and TORCH in without_gpu.stderr
    _, *advised = shlex.split(without_gpu.stderr.partition("run:")[2])
    assert "parameters" in coordinator("plan", *advised).stdout
