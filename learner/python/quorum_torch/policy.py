"""A transformers model, sharded by FSDP2, that gives the log-probs of responses."""

from dataclasses import dataclass
from types import MethodType
from typing import Any

import torch
from accelerate import init_empty_weights
from torch import Tensor, nn
from torch.distributed.fsdp import MixedPrecisionPolicy, fully_shard
from torch.utils.checkpoint import checkpoint
from transformers import AutoConfig, AutoModelForCausalLM, AutoModelForImageTextToText
from transformers.modeling_layers import GradientCheckpointingLayer

from . import SetupError, attention, delta
from .batch import MicroBatch, Vision
from .group import Group


@dataclass(frozen=True)
class Settings:
    model_dir: str
    tied: bool
    # Tensors by their names on the hub.
    trainable: list[str]
    frozen: list[str]
    lora_rank: int
    lora_alpha: float
    precision: str
    checkpointing: bool
    temperature: float
    forbidden: list[int]
    # How many logits may exist at once.
    logits: int


class Policy(nn.Module):
    """Built without values: each rank allocates only its own shards, and reads them later."""

    def __init__(self, settings: Settings, vision: Vision | None, group: Group) -> None:
        super().__init__()
        self.settings, dtype = settings, getattr(torch, settings.precision)
        self.model = _empty_model(settings, vision)
        paths = _paths(self.model, settings.trainable + settings.frozen)
        if unknown := dict(self.model.named_parameters()).keys() - paths.values():
            raise SetupError(f"transformers' model has the tensor {min(unknown)}, which Quorum's lacks; {_NATIVE}")
        self.model.requires_grad_(True)
        for name in settings.frozen:
            frozen = self.model.get_parameter(paths[name]).requires_grad_(False)
            frozen.data = frozen.data.to(dtype)
        # Inputs are not cast, because rotary tables must stay f32.
        mixed = MixedPrecisionPolicy(param_dtype=dtype, reduce_dtype=torch.float32, cast_forward_inputs=False)
        for unit in [*(m for m in self.modules() if isinstance(m, GradientCheckpointingLayer)), self]:
            fully_shard(unit, mesh=group.mesh, mp_policy=mixed)
        buffers = dict(self.named_buffers())
        self.to_empty(device=group.device)
        for name, buffer in self.named_buffers():
            buffer.copy_(buffers[name])
        self.tensors: dict[str, Any] = {name: self.model.get_parameter(path) for name, path in paths.items()}
        self.vocabulary: int = self.model.config.get_text_config().vocab_size
        forbidden = [token for token in settings.forbidden if token < self.vocabulary]
        self.forbidden = torch.tensor(forbidden, dtype=torch.long, device=group.device)

    def forward(self, batch: MicroBatch) -> tuple[Tensor, Tensor]:
        """The log-prob and the entropy at each response token."""
        hidden = self.model.model(**batch.inputs, use_cache=False).last_hidden_state
        hidden = hidden.squeeze(0).index_select(0, batch.predictors)
        rows = max(1, self.settings.logits // self.vocabulary)
        *others, last = zip(hidden.split(rows), batch.targets.split(rows), strict=True)
        # Only the last chunk's logits are kept for the backward pass, which begins with them.
        chunks = [*(checkpoint(self._head, *chunk, use_reentrant=False) for chunk in others), self._head(*last)]
        return torch.cat([chunk[0] for chunk in chunks]), torch.cat([chunk[1] for chunk in chunks])

    def _head(self, hidden: Tensor, targets: Tensor) -> tuple[Tensor, Tensor]:
        logits = self.model.lm_head(hidden).float() / self.settings.temperature
        # Not minus infinity, whose product with a probability of zero is no number.
        logprobs = logits.index_fill_(1, self.forbidden, -1e30).log_softmax(1)
        with torch.no_grad():
            entropy = -logprobs.exp().mul_(logprobs).sum(1)
        return logprobs.gather(1, targets.unsqueeze(1)).squeeze(1), entropy


_NATIVE = 'train this model with learner.backend = "native"'


def _empty_model(settings: Settings, vision: Vision | None) -> Any:
    config = AutoConfig.from_pretrained(settings.model_dir, trust_remote_code=False)
    config.tie_word_embeddings = config.get_text_config().tie_word_embeddings = settings.tied
    auto: Any = AutoModelForImageTextToText if vision else AutoModelForCausalLM
    with init_empty_weights(include_buffers=False):
        model = auto.from_config(config, dtype=torch.float32, attn_implementation="sdpa", trust_remote_code=False)
    if settings.tied:
        model.lm_head.weight = model.get_input_embeddings().weight
    # The padding token would otherwise get no gradient.
    model.get_input_embeddings().padding_idx = None
    model.get_decoder().config._attn_implementation = attention.DECODER
    for layer in model.get_decoder().layers:
        if hasattr(layer, "linear_attn"):
            layer.linear_attn.forward = MethodType(delta.forward, layer.linear_attn)
    if vision and not vision.tile:
        model.model.visual.config._attn_implementation = attention.TOWER
    if settings.lora_rank:
        from peft import LoraConfig, inject_adapter_in_model

        adapted = [name.replace(".lora_A", "") for name in settings.trainable if ".lora_A" in name]
        targets = [path.removesuffix(".weight") for path in _paths(model, adapted).values()]
        lora = LoraConfig(r=settings.lora_rank, lora_alpha=settings.lora_alpha, target_modules=targets)
        inject_adapter_in_model(lora, model, low_cpu_mem_usage=True)
    # Without dropout: the log-probs must be the sampler's.
    model.eval()
    if settings.checkpointing:
        model.gradient_checkpointing_enable({"use_reentrant": False})
        # Or the backward pass would run through frozen parts.
        model.disable_input_require_grads()
        for layer in model.modules():
            layer.training = isinstance(layer, GradientCheckpointingLayer)
    return model


def _paths(model: nn.Module, names: list[str]) -> dict[str, str]:
    """Where each tensor of the hub is in the model."""
    known = {path.replace(".base_layer.", ".").replace(".default.", "."): path for path, _ in model.named_parameters()}
    paths = {}
    for name in names:
        spellings = (
            name,
            f"model.{name}".replace("language_model.model.", "language_model."),
            name.replace("model.", "model.language_model.", 1),
        )
        path = next((known[spelling] for spelling in spellings if spelling in known), None)
        if path is None:
            raise SetupError(f"transformers' model lacks the tensor {name}; {_NATIVE}")
        paths[name] = path
    return paths
