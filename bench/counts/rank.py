"""One rank of the torch backend with a published model's shapes, among fake ranks. Use it within `count_work`."""

import json
import math
import shutil
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import torch
import torch.distributed as dist
from quorum_torch.batch import MicroBatch, Pack, Vision, collate
from quorum_torch.policy import Policy, Settings
from quorum_torch.state import AdamW, State
from torch.distributed.device_mesh import DeviceMesh
from torch.testing._internal.distributed.fake_pg import FakeStore
from transformers import AutoConfig, AutoModelForImageTextToText

SHAPES = Path(__file__).resolve().parents[2] / "cli/preflight/src/plan/auto/shapes"
CPU = torch.device("cpu")
# The adapters of the recipe `mm_upt_lora`.
LORA_RANK = 8
LORA_TARGETS = ("q_proj.weight", "v_proj.weight", "down_proj.weight")
# As `GPU_LOGITS` in core/src/footprint.rs.
LOGITS = 1 << 27
TEXT_TOKEN = 5


@dataclass(frozen=True)
class Setup:
    # The name of a file in `SHAPES`.
    model: str
    lora: bool
    ranks: int = 1
    precision: str = "bfloat16"
    checkpointing: bool = True


@dataclass(frozen=True)
class Prompt:
    text_tokens: int
    # For each image or tile, its patches along time, height and width.
    grids: list[list[int]]


def describe_vision(config: Any) -> Vision:
    tower = config.vision_config
    numbers = 3 * tower.patch_size**2
    if config.model_type == "idefics3":
        side = tower.image_size // tower.patch_size
        return Vision(config.image_token_id, tower.patch_size, numbers, config.scale_factor, side, True)
    numbers *= tower.temporal_patch_size
    return Vision(config.image_token_id, tower.patch_size, numbers, tower.spatial_merge_size, 0, False)


def list_weights(config: Any) -> dict[str, list[int]]:
    with torch.device("meta"):
        model = AutoModelForImageTextToText.from_config(config)
    return {name: list(weight.shape) for name, weight in model.named_parameters()}


def list_adapters(weights: dict[str, list[int]]) -> dict[str, list[int]]:
    adapters = {}
    for name, shape in weights.items():
        if name.endswith(LORA_TARGETS) and ".vis" not in name:
            adapters[name.replace(".weight", ".lora_A.weight")] = [LORA_RANK, shape[1]]
            adapters[name.replace(".weight", ".lora_B.weight")] = [shape[0], LORA_RANK]
    return adapters


class Rank:
    def __init__(self, setup: Setup, index: int = 0, policy_class: Any = Policy) -> None:
        if dist.is_initialized():
            dist.destroy_process_group()
        dist.init_process_group("fake", store=FakeStore(), rank=index, world_size=setup.ranks)
        mesh = DeviceMesh("cpu", list(range(setup.ranks)))
        group = SimpleNamespace(device=CPU, rank=index, world=setup.ranks, mesh=mesh)
        with tempfile.TemporaryDirectory() as folder:
            file = shutil.copy(SHAPES / f"{setup.model}.json", Path(folder, "config.json"))
            config = AutoConfig.from_pretrained(folder)
            weights = list_weights(config)
            settings = Settings(
                model_dir=folder,
                tied=json.loads(Path(file).read_text())["tie_word_embeddings"],
                trainable=list_adapters(weights) if setup.lora else weights,
                frozen=weights if setup.lora else {},
                lora_rank=LORA_RANK if setup.lora else 0,
                lora_alpha=16,
                precision=setup.precision,
                checkpointing=setup.checkpointing,
                temperature=0.7,
                forbidden=[config.image_token_id],
                logits=LOGITS,
            )
            self.vision = describe_vision(config)
            self.policy = policy_class(settings, self.vision, group)
        self.state = State(self.policy.tensors, AdamW(0.9, 0.999, 1e-8, 0.01, 1), CPU)

    def make_pack(self, prompt: Prompt, response_lengths: Sequence[int]) -> Pack:
        image_tokens = sum(map(math.prod, prompt.grids)) // self.vision.merge**2
        ids = [self.vision.token] * image_tokens + [TEXT_TOKEN] * prompt.text_tokens
        return Pack(
            ids=ids,
            positions=[list(range(len(ids)))] * 3,
            next_position=len(ids),
            grids=prompt.grids,
            sizes=[],
            responses=[[TEXT_TOKEN] * length for length in response_lengths],
        )

    def collate(self, packs: list[Pack], *, tower: bool = True) -> MicroBatch:
        patches = sum(math.prod(grid) for pack in packs for grid in pack["grids"])
        return collate(packs, torch.ones(patches * self.vision.patch_numbers), self.vision, tower, CPU)

    def run_pass(self, packs: list[Pack], *, train: bool, tower: bool = True) -> None:
        with torch.set_grad_enabled(train):
            logprobs, _ = self.policy(self.collate(packs, tower=tower))
        if train:
            logprobs.backward(torch.ones_like(logprobs))
