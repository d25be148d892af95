"""A transformers model, sharded by FSDP2, that gives the log-probs of responses."""

import math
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

from . import SetupError, attention, delta, stored
from .batch import MicroBatch, Vision
from .group import Group


@dataclass(frozen=True)
class Settings:
    model_dir: str
    tied: bool
    # Shapes of tensors by their names on the hub.
    trainable: dict[str, list[int]]
    frozen: dict[str, list[int]]
    lora_rank: int
    lora_alpha: float
    precision: str
    checkpointing: bool
    temperature: float
    forbidden: list[int]
    # How many logits may exist at once.
    logits: int
    own_processor: bool = False
    # If the projector has an adapter: the name of its last `weight`, and the adapter's `scale`.
    projector: dict[str, Any] | None = None


class ProjectorAdapter(nn.Module):
    """A forward hook that turns the projector's output x into x + scale * B A x."""

    def __init__(self, rank: int, width: int, scale: float) -> None:
        super().__init__()
        self.lora_A = nn.Linear(width, rank, bias=False, device="meta")
        self.lora_B = nn.Linear(rank, width, bias=False, device="meta")
        self.scale = scale

    def hook(self, _module: nn.Module, _inputs: Any, x: Tensor) -> Any:
        return x + self.lora_B(self.lora_A(x) * self.scale)


class Policy(nn.Module):
    """Built without values: each rank allocates only its own shards, and reads them later."""

    def __init__(self, settings: Settings, vision: Vision | None, group: Group) -> None:
        super().__init__()
        self.settings, dtype = settings, getattr(torch, settings.precision)
        self.model = _empty_model(settings, vision)
        shapes, parameters = settings.trainable | settings.frozen, dict(self.model.named_parameters())
        paths = stored.paths(self.model, shapes)
        _check_complete(self.model, {name: shapes[name] for name in paths}, paths)
        # A parameter goes by the first of its names.
        names = {path: name for name, path in reversed(paths.items()) if path in parameters}
        for path, name in names.items():
            # Nothing runs an audio tower, so it must not decay either.
            parameters[path].requires_grad_(name in settings.trainable and "audio" not in path)
            if name in settings.frozen:
                parameters[path].data = parameters[path].data.to(dtype)
        # Inputs are not cast, because rotary tables must stay f32.
        mixed = MixedPrecisionPolicy(param_dtype=dtype, reduce_dtype=torch.float32, cast_forward_inputs=False)
        for unit in [*(m for m in self.modules() if isinstance(m, GradientCheckpointingLayer)), self]:
            fully_shard(unit, mesh=group.mesh, mp_policy=mixed)
        buffers = dict(self.named_buffers())
        self.to_empty(device=group.device)
        for name, buffer in self.named_buffers():
            buffer.copy_(buffers[name])
        self.tensors: dict[str, Any] = {name: self.model.get_parameter(path) for path, name in reversed(names.items())}
        self.stored: dict[str, stored.Stored] = {}
        for name, shape in shapes.items():
            if paths.get(name) in parameters:
                self.stored[name] = stored.sharded(name, shape, self.model.get_parameter(paths[name]), group)
            else:
                # What the model has no use for passes through, because servers may ask for it.
                held = self.model.get_buffer(paths[name]) if name in paths else torch.empty(shape)
                self.stored[name] = stored.constant(held.view(shape), group)
        self.softcap: float | None = getattr(self.model.config.get_text_config(), "final_logit_softcapping", None)
        self.vocabulary: int = self.model.config.get_text_config().vocab_size
        forbidden = [token for token in settings.forbidden if token < self.vocabulary]
        self.forbidden = torch.tensor(forbidden, dtype=torch.long, device=group.device)

    def forward(self, batch: MicroBatch) -> tuple[Tensor, Tensor]:
        """The log-prob and the entropy at each response token."""
        inputs = batch.inputs | ({"mm_encoder_outputs": {"image": self._see(*batch.images)}} if batch.images else {})
        hidden = self.model.model(**inputs, use_cache=False).last_hidden_state
        hidden = hidden.flatten(0, 1).index_select(0, batch.predictors)
        rows = max(1, self.settings.logits // self.vocabulary)
        *others, last = zip(hidden.split(rows), batch.targets.split(rows), strict=True)
        # Only the last chunk's logits are kept for the backward pass, which begins with them.
        chunks = [*(checkpoint(self._head, *chunk, use_reentrant=False) for chunk in others), self._head(*last)]
        return torch.cat([chunk[0] for chunk in chunks]), torch.cat([chunk[1] for chunk in chunks])

    def _see(self, pixels: dict[str, Tensor], shown: list[int]) -> Any:
        """Runs the tower once for each image."""
        seen = self.model.model.get_image_features(**pixels, return_dict=True)
        features = seen.pooler_output
        seen.pooler_output = features[shown] if isinstance(features, Tensor) else [features[i] for i in shown]
        return seen

    def _head(self, hidden: Tensor, targets: Tensor) -> tuple[Tensor, Tensor]:
        logits = self.model.lm_head(hidden).float()
        if self.softcap:
            logits = (logits / self.softcap).tanh() * self.softcap
        logits = logits / self.settings.temperature
        # Not minus infinity, whose product with a probability of zero is no number.
        logprobs = logits.index_fill_(1, self.forbidden, -1e30).log_softmax(1)
        with torch.no_grad():
            entropy = -logprobs.exp().mul_(logprobs).sum(1)
        return logprobs.gather(1, targets.unsqueeze(1)).squeeze(1), entropy


def _check_complete(model: nn.Module, shapes: dict[str, list[int]], paths: dict[str, str]) -> None:
    """Whatever the files did not fill would be left as it was allocated."""
    saved = model.state_dict().keys()
    lacking = {path: x.numel() for path, x in [*model.named_parameters(), *model.named_buffers()] if path in saved}
    for name, shape in shapes.items():
        if paths[name] in lacking:
            lacking[paths[name]] -= math.prod(shape)
    if wrong := [path for path, elements in lacking.items() if elements]:
        raise SetupError(f"the model's files lack {wrong[0]} in the size that config.json gives; copy them again")


def _empty_model(settings: Settings, vision: Vision | None) -> Any:
    config = AutoConfig.from_pretrained(settings.model_dir, trust_remote_code=False)
    config.tie_word_embeddings = config.get_text_config().tie_word_embeddings = settings.tied
    auto: Any = AutoModelForImageTextToText if vision or settings.own_processor else AutoModelForCausalLM
    with init_empty_weights(include_buffers=False):
        model = auto.from_config(config, dtype=torch.float32, trust_remote_code=False)
    if settings.tied:
        model.lm_head.weight = model.get_input_embeddings().weight
    # The padding token would otherwise get no gradient.
    model.get_input_embeddings().padding_idx = None
    if not settings.own_processor:
        model.get_decoder().config._attn_implementation = attention.DECODER
    for layer in model.get_decoder().layers:
        if hasattr(layer, "linear_attn"):
            layer.linear_attn.forward = MethodType(delta.forward, layer.linear_attn)
    if vision and not vision.tile:
        model.model.visual.config._attn_implementation = attention.TOWER
    if settings.lora_rank:
        from peft import LoraConfig, inject_adapter_in_model

        adapted = [name.replace(".lora_A", "") for name in settings.trainable if ".lora_A" in name]
        targets = [path.removesuffix(".weight") for path in stored.paths(model, adapted).values()]
        lora = LoraConfig(r=settings.lora_rank, lora_alpha=settings.lora_alpha, target_modules=targets)
        inject_adapter_in_model(lora, model, low_cpu_mem_usage=True)
    if settings.projector:
        weight = settings.projector["weight"]
        rank, width = settings.trainable["projector.lora_A.weight"]
        model.projector = ProjectorAdapter(rank, width, settings.projector["scale"])
        last = model.get_submodule(stored.paths(model, [weight])[weight].rpartition(".")[0])
        last.register_forward_hook(model.projector.hook)
    # Without dropout: the log-probs must be the sampler's.
    model.eval()
    if settings.checkpointing:
        model.gradient_checkpointing_enable({"use_reentrant": False})
        # Or the backward pass would run through frozen parts.
        model.disable_input_require_grads()
        for layer in model.modules():
            layer.training = isinstance(layer, GradientCheckpointingLayer)
    return model
