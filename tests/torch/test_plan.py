"""`quorum plan` counts the tensors that PyTorch saves for the backward pass."""

import json
import shutil

import pytest
import torch
from PIL import Image
from quorum_torch.batch import Pack, Vision, collate
from quorum_torch.policy import Policy, Settings
from quorum_torch.state import local
from runs import ROOT, TORCH, coordinator, sets
from safetensors.torch import load_file
from transformers import AutoConfig, AutoModelForImageTextToText

pytestmark = pytest.mark.quick
RESPONSES, RESPONSE_TOKENS, RANK = 5, 40, 2
TARGETS = {"full": [], "lora": ["q_proj", "v_proj", "down_proj"]}


@pytest.fixture(scope="module", params=["qwen2_5_vl", "qwen3_vl", "smolvlm"])
def model(request, tmp_path_factory):
    """A fixture with the depth and the proportions of a real model, in which the layers outweigh the rest."""
    directory = shutil.copytree(ROOT / "tests/fixtures" / request.param, tmp_path_factory.mktemp("plan") / "model")
    config = AutoConfig.from_pretrained(directory)
    text = config.get_text_config()
    text.num_hidden_layers, text.intermediate_size = 12, 4 * text.hidden_size
    if getattr(text, "layer_types", None):
        text.layer_types = text.layer_types[:1] * 12
    (directory / "model.safetensors").unlink()
    AutoModelForImageTextToText.from_config(config).save_pretrained(directory)
    Image.new("RGB", (168, 112)).save(directory / "a.png")
    (directory / "data.jsonl").write_text(json.dumps({"question": "What is it? " * 8, "image": "a.png"}))
    return directory


def plan(model, targets, precision, checkpointing):
    settings = [TORCH, f"model.path={model}", f"data.train={model}/data.jsonl", "data.tiles=false", "view.count=1"]
    settings += [f"rollout.group_size={RESPONSES}", f"rollout.max_new_tokens={RESPONSE_TOKENS}"]
    settings += [f"train.precision={precision}", f"train.checkpointing={str(checkpointing).lower()}"]
    settings += [f"train.lora.rank={RANK}", f"train.lora.targets={json.dumps(targets)}"] if targets else ["train.lora.rank=0"]
    return json.loads(coordinator("plan", "--json", "--device=1x80GB", *sets(*settings)).stdout)


def describe_images(config, patches):
    """How the model takes images, and the grid of one with this many patches."""
    tower = config.vision_config
    if config.model_type == "idefics3":
        side = tower.image_size // tower.patch_size
        numbers = 3 * tower.patch_size**2
        return Vision(config.image_token_id, tower.patch_size, numbers, config.scale_factor, side, True), [1, side, side]
    if config.model_type == "internvl":
        patch = tower.patch_size[0]
        side = tower.image_size[0] // patch
        return Vision(config.image_token_id, patch, 3 * patch**2, 2, side, False), [1, side, side]
    numbers = 3 * tower.temporal_patch_size * tower.patch_size**2
    return Vision(config.image_token_id, tower.patch_size, numbers, 2, 0, False), [1, 4, patches // 4]


def build_policy(model, group, vision, targets, precision, checkpointing):
    shapes = {name: list(weight.shape) for name, weight in load_file(model / "model.safetensors").items()}
    adapters = {}
    for name, shape in shapes.items():
        if name.endswith(tuple(f"{target}.weight" for target in targets)) and "vis" not in name:
            adapters[name.replace(".weight", ".lora_A.weight")] = [RANK, shape[1]]
            adapters[name.replace(".weight", ".lora_B.weight")] = [shape[0], RANK]
    trainable, frozen = (adapters, shapes) if targets else (shapes, {})
    tied, dtype = "lm_head.weight" not in shapes, {"f32": "float32", "bf16": "bfloat16"}[precision]
    rank = RANK if targets else 0
    policy = Policy(Settings(str(model), tied, trainable, frozen, rank, 1, dtype, checkpointing, 1, [], 1 << 27), vision, group)
    for shard in local(policy.tensors.values()):
        shard.normal_(std=0.02)
    return policy


def count_saved_bytes(policy, batch):
    """Each storage counts once, and those of weights not at all."""
    storages = {}

    def remember(tensor):
        is_weight = isinstance(tensor, torch.nn.Parameter) or isinstance(tensor._base, torch.nn.Parameter)
        if not is_weight:
            storages[tensor.untyped_storage().data_ptr()] = tensor
        return tensor

    with torch.autograd.graph.saved_tensors_hooks(remember, lambda tensor: tensor):
        policy(batch)
    return sum(tensor.untyped_storage().nbytes() for tensor in storages.values())


@pytest.mark.parametrize("checkpointing", [False, True])
@pytest.mark.parametrize(("method", "precision"), [("full", "bf16"), ("lora", "bf16"), ("lora", "f32")])
def test_the_estimate_is_within_15_percent(model, group, method, precision, checkpointing):
    planned = plan(model, TARGETS[method], precision, checkpointing)
    tokens, image_tokens, patches = (planned["prompts"][key]["max"] for key in ("tokens", "image_tokens", "patches"))
    vision, grid = describe_images(AutoConfig.from_pretrained(model), patches)
    ids = [vision.token] * image_tokens + [5] * (tokens - image_tokens)
    responses = [[6] * RESPONSE_TOKENS] * RESPONSES
    positions = [list(range(tokens))] * 3
    pack = Pack(ids=ids, positions=positions, next_position=tokens, grids=[grid], sizes=[], responses=responses)
    batch = collate([pack], torch.rand(patches * vision.patch_numbers), vision, True, group.device)

    saved = count_saved_bytes(build_policy(model, group, vision, TARGETS[method], precision, checkpointing), batch)
    estimate = planned["gpus"]["learner"]["activations"]
    print(f"\nestimate / saved: {estimate / saved:.3f}")
    assert estimate == pytest.approx(saved, rel=0.15)
