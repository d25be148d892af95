"""What a rank holds between steps: its shards of the weights, of Adam's moments and of other versions of the policy."""

import math
import mmap
import platform
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

import torch
import torch.distributed as dist
from torch import Tensor
from torch.optim.adamw import adamw


@dataclass(frozen=True)
class AdamW:
    beta1: float
    beta2: float
    eps: float
    weight_decay: float
    max_grad_norm: float | None


def local(tensors: Iterable[Any]) -> list[Tensor]:
    """This rank's rows of sharded tensors, as views."""
    with torch.no_grad():
        return [tensor.to_local() for tensor in tensors]


def allocate_on_host(shards: list[Tensor], device: torch.device) -> list[Tensor]:
    """Host tensors like these f32 shards, which must never be freed. A GPU copies them faster, because they are pinned.

    PyTorch's own pinned memory rounds each size up to a power of two.
    """
    sizes = [shard.numel() for shard in shards]
    memory = torch.frombuffer(mmap.mmap(-1, torch.float32.itemsize * max(1, sum(sizes))), dtype=torch.float32)
    # WSL pins only a little.
    if device.type == "cuda" and "microsoft" not in platform.release().lower():
        torch.cuda.check_error(torch.cuda.cudart().cudaHostRegister(memory.data_ptr(), memory.nbytes, 0))
    return [part.view_as(shard) for part, shard in zip(memory[: sum(sizes)].split(sizes), shards, strict=True)]


class State:
    def __init__(self, tensors: dict[str, Any], optimizer: AdamW, device: torch.device) -> None:
        self.tensors, self.optimizer, self.device = tensors, optimizer, device
        self.trainable = {name: tensor for name, tensor in tensors.items() if tensor.requires_grad}
        self.moments = {kind: {name: torch.zeros_like(w) for name, w in self.trainable.items()} for kind in "mv"}
        # The reference policy and the EMA teacher, in host memory.
        self.copies: dict[str, list[Tensor]] = {}
        # A host buffer for each of `_storages`. They are kept, because filling fresh memory is several times slower.
        self._buffers: list[Any] = []
        self._is_offloaded = False

    def keep(self, copy: str) -> None:
        shards = local(self.trainable.values())
        if copy not in self.copies:
            self.copies[copy] = allocate_on_host(shards, self.device)
        for kept, shard in zip(self.copies[copy], shards, strict=True):
            kept.copy_(shard)

    def swap(self, copy: str) -> None:
        """Exchanges the trainable weights with a copy. Calling it again undoes that."""
        for kept, shard in zip(self.copies[copy], local(self.trainable.values()), strict=True):
            other = kept.to(self.device, copy=True)
            kept.copy_(shard)
            shard.copy_(other)

    def follow(self, copy: str, rate: float) -> None:
        for kept, shard in zip(self.copies[copy], local(self.trainable.values()), strict=True):
            kept.lerp_(shard.cpu(), rate)

    def clear(self) -> None:
        for weight in self.trainable.values():
            weight.grad = None

    def step(self, rate: float, steps: int) -> tuple[float | None, bool]:
        """Takes Adam's step after `steps` earlier ones.

        Returns the gradient's norm, if finite, and if it was clipped.
        """
        # A tensor that was not used still decays and follows its momentum.
        grads = local(torch.zeros_like(w) if w.grad is None else w.grad for w in self.trainable.values())
        self.clear()
        # Row by row, because one long f32 sum loses digits.
        squares = torch.cat([grad.norm(dim=-1).flatten() for grad in grads]).double().square().sum()
        dist.all_reduce(squares)
        norm, o = math.sqrt(squares.item()), self.optimizer
        if not math.isfinite(norm):
            return None, False
        excess = (norm + 1e-6) / (o.max_grad_norm or math.inf)
        adamw(
            local(self.trainable.values()),
            grads,
            local(self.moments["m"].values()),
            local(self.moments["v"].values()),
            max_exp_avg_sqs=[],
            state_steps=[torch.full((), float(steps), device=self.device) for _ in grads],
            fused=True,
            grad_scale=torch.full((), excess, device=self.device) if excess > 1 else None,
            amsgrad=False,
            beta1=o.beta1,
            beta2=o.beta2,
            lr=rate,
            weight_decay=o.weight_decay,
            eps=o.eps,
            maximize=False,
        )
        return norm, excess > 1

    def is_finite(self) -> bool:
        return bool(torch.stack([shard.sum() for shard in local(self.trainable.values())]).isfinite().all())

    def offload(self) -> None:
        """Moves weights and moments to the host. Their storages shrink in place, so FSDP's views stay valid.

        Frozen weights are copied only the first time.
        """
        if self._is_offloaded:
            return
        storages = self._storages()
        is_first = not self._buffers
        if is_first:
            self._buffers = [torch.UntypedStorage(storage.nbytes()) for storage in storages]
        frozen = {index for index, tensor in enumerate(self.tensors.values()) if not tensor.requires_grad}
        for index, (storage, buffer) in enumerate(zip(storages, self._buffers, strict=True)):
            if is_first or index not in frozen:
                buffer.copy_(storage)
            storage.resize_(0)
        self._is_offloaded = True
        if self.device.type == "cuda":
            torch.cuda.empty_cache()

    def restore(self) -> None:
        """Undoes `offload`, if it was called."""
        if not self._is_offloaded:
            return
        for storage, buffer in zip(self._storages(), self._buffers, strict=True):
            storage.resize_(buffer.nbytes())
            storage.copy_(buffer)
        self._is_offloaded = False

    def device_bytes(self) -> int:
        """What weights and moments occupy on the device now."""
        return sum(storage.nbytes() for storage in self._storages())

    def _storages(self) -> list[Any]:
        groups = (self.tensors, *self.moments.values())
        return [shard.untyped_storage() for group in groups for shard in local(group.values())]
