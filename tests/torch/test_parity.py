"""The torch backend against the native learner. Our own engine samples for both, so they get the same batches."""

import re
import tomllib
from pathlib import Path

import pytest
from runs import RANDOM, TORCH, Run, cosine, questions
from safetensors.torch import load_file

LORA = ["train.lora.rank=4", "train.lora.alpha=12", "optim.learning_rate=1e-3"]
PROJECTOR = [*LORA, "train.lora.projector_rank=3", "train.lora.projector_alpha=12"]
METHODS = {
    "grpo": ["objective.beta=0.5", "rollout.temperature=0.9"],
    "self-training": ["objective.kind=imitation", "teacher.samples=4", "view.count=1"],
    "dpo": ["objective.kind=dpo", "objective.beta=0.1", "view.count=1"],
}


def compare(tmp_path, settings, ranks, tolerance=1e-3, flags=()):
    native = Run(tmp_path / "native", "run.steps=2", *settings).finish()
    model = tomllib.loads((native.dir / "config.resolved.toml").read_text())["model"]["path"]
    files = Path(model).glob("model*.safetensors")
    start = {name: tensor.float().numpy() for file in files for name, tensor in load_file(file).items()}
    start = {name.replace("language_model.lm_head", "lm_head"): tensor for name, tensor in start.items()}
    for n in ranks:
        run = Run(tmp_path / f"torch{n}", "run.steps=2", *settings, TORCH, f"learner.ranks={n}", flags=flags).finish()
        assert "starting it again" not in run.output.read_text(), run.logs()
        steps = list(zip(run.metrics(), native.metrics(), strict=True))
        for ours, theirs in steps:
            assert list(ours) == list(theirs)
            assert (ours["tokens"], ours["reward_mean"]) == (theirs["tokens"], theirs["reward_mean"])
            assert ours["entropy"] == pytest.approx(theirs["entropy"], abs=tolerance)
        loss = max(abs(a["loss"] - b["loss"]) for a, b in steps)
        norm = max(abs(a["grad_norm"] / b["grad_norm"] - 1) for a, b in steps)
        alike = cosine(start, run.weights(), native.weights())
        print(f"\n{tmp_path.name}, {n} ranks: loss {loss:.1e}, gradient norm {norm:.1e}, cosine {alike:.6f}")
        assert loss < tolerance and norm < tolerance and alike > 1 - 10 * tolerance
    return run


@pytest.mark.parametrize(
    ("method", "adapters"),
    [
        pytest.param(method, adapters, marks=[pytest.mark.quick] if (method, adapters) == ("grpo", False) else [])
        for method in METHODS
        for adapters in (False, True)
    ],
)
def test_methods(tmp_path, method, adapters):
    compare(tmp_path, METHODS[method] + (LORA if adapters else []), ranks=[1, 2])


@pytest.mark.parametrize("family", ["smolvlm", "qwen3_vl", "internvl"])
def test_projector(tmp_path, family):
    model = [f"model.path=tests/fixtures/{family}", *questions(tmp_path, [2, 0, 1])]
    run = compare(tmp_path, model + RANDOM + PROJECTOR, ranks=[1, 2])
    assert abs(run.adapters()["projector.lora_B.weight"]).max() > 1e-4


@pytest.mark.parametrize("adapters", [False, True])
def test_smolvlm(tmp_path, adapters):
    model = ["model.path=HuggingFaceTB/SmolVLM-256M-Instruct", "data.tiles=false", "learner.lanes=1"]
    small = ["rollout.prompts_per_step=2", "optim.gradient_batches=1", "optim.learning_rate=1e-6"]
    # Version 0 samples both steps. Among 49,000 tokens, the rounding of an update is enough to draw another rare one.
    small += ["rollout.max_lag=1", "forgetting.check=false"]
    compare(tmp_path, model + RANDOM + small + (LORA if adapters else []), ranks=[1, 2])


@pytest.mark.parametrize(
    "family",
    ["qwen2_vl", "qwen3_vl", "qwen2_5_vl", "smolvlm", "qwen3_5", "internvl"],
)
def test_ranks_without_images_or_packs_stay_in_step(tmp_path, family):
    uneven = ["optim.gradient_batches=3", "train.micro_batch_tokens=24", "train.checkpointing=true"]
    settings = [f"model.path=tests/fixtures/{family}", *RANDOM, *questions(tmp_path, [2, 0, 0, 1, 0]), *uneven]
    # Version 0 samples both steps. With random weights, the rounding of an update is enough to change a token.
    run = compare(tmp_path, [*settings, "rollout.max_lag=1"], ranks=[2], flags=["--log=warn,quorum_learner=debug"])
    logs = run.log("learner-0") + run.log("learner-1")
    assert re.search(r"passes=[1-9] needed=0", logs) and "images=false tower=true" in logs


@pytest.mark.parametrize("family", ["qwen2_text", "qwen3_text", "llama_text"])
def test_text_models(tmp_path, family):
    compare(tmp_path, [f"model.path=tests/fixtures/{family}", *RANDOM, *questions(tmp_path, [0] * 4)], ranks=[1])


def test_optimiser_settings_and_frozen_parts(tmp_path):
    # With so large an epsilon, the size of a step depends on the clipping.
    optimiser = ["beta1=0.5", "beta2=0.6", "epsilon=1e-3", "weight_decay=1", "grad_clip=0.2", "learning_rate=1e-3"]
    compare(tmp_path, ['train.freeze=["vision", "embeddings"]', *(f"optim.{key}" for key in optimiser)], ranks=[1])


@pytest.mark.parametrize(
    "teacher",
    [
        ["recipe=distillation", "objective.teacher_rate=0.5"],
        ["teacher.samples=4", "teacher.every=1", "teacher.rate=0.1", "optim.learning_rate=1e-3"],
    ],
)
def test_ema_teachers(tmp_path, teacher):
    compare(tmp_path, teacher, ranks=[2])


@pytest.mark.parametrize("adapters", [False, True])
def test_bf16(tmp_path, adapters):
    # The native learner rounds only the weights.
    # The responses come from the start model, so rounding cannot change them.
    settings = [*METHODS["self-training"], "train.precision=bf16", *(LORA if adapters else [])]
    run = compare(tmp_path, settings, ranks=[2], tolerance=3e-2)
    masters = load_file(next(run.dir.glob("checkpoints/*/model-00001-*")))
    assert any((weight != weight.bfloat16().float()).any() for weight in masters.values())
