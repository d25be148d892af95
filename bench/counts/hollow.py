"""Runs PyTorch at the shapes of a large model without its arithmetic, and counts what a GPU would have to do.

A tensor is *hollow* if its memory is allocated and never touched. Uninitialised floats are hollow, and so is all that
is computed from them. Everything else is really computed, because transformers reads token ids, grids and masks.
"""

import math
import weakref
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Any
from unittest import mock

import torch
import torch.distributed as dist
from quorum_torch import attention
from torch import Tensor
from torch._subclasses import FakeTensor
from torch.distributed.tensor import DTensor
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves, tree_map_only
from torch.utils.flop_counter import flop_registry

# Operations of one query with one key, for each number of a head: two matrix products, and five in the backward pass.
FORWARD_OPERATIONS = 4
BACKWARD_OPERATIONS = 10
# These read only the rows that they return.
LOOKUPS = {"embedding", "index_select", "index", "gather"}
# These read nothing but a shape.
FACTORIES = ("empty", "new_empty", "zeros", "new_zeros")


@dataclass
class Counts:
    """Floating-point operations, and bytes."""

    products: int = 0
    attention: int = 0
    # What each operation reads and writes, once.
    traffic: int = 0
    peak: int = 0
    # The name of each collective, and the size of its whole tensor.
    collectives: list[tuple[str, int]] = field(default_factory=list)


def list_tensors(tree: Any) -> list[Tensor]:
    return [leaf for leaf in tree_leaves(tree) if isinstance(leaf, Tensor)]


def count_pairs(queries: int, keys: int, *, causal: bool) -> int:
    """The pairs of a query and a key that a fused kernel computes in one row."""
    return queries * keys - (queries * (queries - 1) // 2 if causal else 0)


def count_attention(name: str, given: dict[str, Any]) -> int:
    query = given["query"]
    causal = given.get("is_causal", False)
    if "varlen" in name:
        rows = zip(given["cu_seq_q"].diff().tolist(), given["cu_seq_k"].diff().tolist(), strict=True)
        pairs = query.shape[1] * sum(count_pairs(*row, causal=causal) for row in rows)
    else:
        pairs = math.prod(query.shape[:2]) * count_pairs(query.shape[2], given["key"].shape[2], causal=causal)
    return int(pairs * query.shape[-1] * (BACKWARD_OPERATIONS if "backward" in name else FORWARD_OPERATIONS))


def expand_mask(index: Tensor | None) -> Sequence[Tensor | None]:
    return index.nonzero(as_tuple=True) if index is not None and index.dtype == torch.bool else [index]


def to_meta(tensor: Tensor) -> Tensor:
    return torch.empty_strided(tensor.shape, tensor.stride(), dtype=tensor.dtype, device="meta")


def allocate(tensor: Tensor) -> Tensor:
    return torch.empty_strided(tensor.shape, tensor.stride(), dtype=tensor.dtype)


class Counter(TorchDispatchMode):
    def __init__(self) -> None:
        super().__init__()
        self.counts = Counts()
        self._bytes = 0
        # By the ids of the storages that are alive.
        self._sizes: dict[int, int] = {}
        self._hollow: set[int] = set()
        self._known_results: dict[str, Any] = {}

    def restart(self) -> Counts:
        """Returns the counts that all further work adds to."""
        self.counts = Counts(peak=self._bytes)
        return self.counts

    def track(self, storage: Any) -> None:
        if id(storage) not in self._sizes:
            weakref.finalize(storage, self._forget, id(storage))
        self._bytes += storage.nbytes() - self._sizes.get(id(storage), 0)
        self._sizes[id(storage)] = storage.nbytes()
        self.counts.peak = max(self.counts.peak, self._bytes)

    def _forget(self, key: int) -> None:
        self._bytes -= self._sizes.pop(key)
        self._hollow.discard(key)

    def record_collective(self, name: str, *args: Any, **kwargs: Any) -> None:
        self.counts.collectives.append((name, max(tensor.nbytes for tensor in list_tensors((args, kwargs)))))

    def __torch_dispatch__(self, op: Any, types: Sequence[type], args: Any = (), kwargs: Any = None) -> Any:
        if DTensor in types:
            # It comes back with its local tensors.
            return NotImplemented
        kwargs = kwargs or {}
        name = op.overloadpacket.__name__
        inputs = list_tensors((args, kwargs))
        devices = [kwargs["device"]] if kwargs.get("device") else [tensor.device for tensor in inputs]
        is_symbolic = torch.device("meta") in devices or any(isinstance(tensor, FakeTensor) for tensor in inputs)
        if is_symbolic or op.is_view or name == "_unsafe_view" or op.namespace == "profiler":
            return op(*args, **kwargs)
        if op.namespace == "c10d":
            self.record_collective(name, args)
            return op(*args, **kwargs)

        is_factory = name.startswith(FACTORIES)
        is_hollow = is_factory or any(id(tensor.untyped_storage()) in self._hollow for tensor in inputs)
        result: Any = self._skip(op, args, kwargs) if is_hollow else None
        if not is_hollow or (is_factory and not result.is_floating_point()):
            is_hollow = False
            result = op(*args, **kwargs)
        outputs = list_tensors(result)
        for tensor in outputs:
            self.track(tensor.untyped_storage())
            if is_hollow:
                self._hollow.add(id(tensor.untyped_storage()))
        self._count(op, args, kwargs, result)
        return result

    def _skip(self, op: Any, args: Any, kwargs: Any) -> Any:
        """Returns hollow tensors in the shapes of the result."""
        name = op.overloadpacket.__name__
        if name == "all_gather_copy_in":
            _, whole, _, size, rank = args
            return whole[rank * size : (rank + 1) * size], whole
        if op._schema.is_mutable:
            return kwargs.get("out", args[0]) if op._schema.returns else None
        if name == "masked_select":
            return args[0].new_empty(int(args[1].expand_as(args[0]).sum()))
        if name == "_local_scalar_dense":
            raise RuntimeError("the model reads a value that is not computed")

        if name == "index":
            # The size of the result depends on the values of a mask.
            args = (args[0], [part for index in args[1] for part in expand_mask(index)])
        key = repr((op, tree_map_only(Tensor, lambda x: (x.shape, x.stride(), x.dtype), (args, kwargs))))
        if key not in self._known_results:
            meta_args, meta_kwargs = tree_map_only(Tensor, to_meta, (args, kwargs))
            if "device" in kwargs or not list_tensors(args):
                meta_kwargs["device"] = "meta"
            self._known_results[key] = op(*meta_args, **meta_kwargs)
        return tree_map_only(Tensor, allocate, self._known_results[key])

    def _count(self, op: Any, args: Any, kwargs: Any, result: Any) -> None:
        name = op.overloadpacket.__name__
        if "attention" in name or "attn" in name:
            names = (argument.name for argument in op._schema.arguments)
            self.counts.attention += count_attention(name, dict(zip(names, args, strict=False)) | kwargs)
        elif op.overloadpacket in flop_registry:
            self.counts.products += flop_registry[op.overloadpacket](*args, **kwargs, out_val=result)
        if "empty" in name:
            return
        written = sum(tensor.nbytes for tensor in list_tensors(result))
        read = sum(tensor.nbytes for tensor in list_tensors((args, kwargs)))
        self.counts.traffic += written + (0 if name.startswith(FACTORIES) else written if name in LOOKUPS else read)


@contextmanager
def count_work() -> Iterator[Counter]:
    """Within it, attention runs as on a GPU with bf16, and FSDP's collectives are only recorded."""
    counter = Counter()
    resize: Callable[..., Any] = torch.UntypedStorage.resize_

    def resize_and_track(storage: Any, size: int) -> None:
        resize(storage, size)
        counter.track(storage)

    with (
        mock.patch.object(torch.UntypedStorage, "resize_", resize_and_track),
        mock.patch.object(dist, "all_gather_single", partial(counter.record_collective, "all_gather")),
        mock.patch.object(dist, "reduce_scatter_single", partial(counter.record_collective, "reduce_scatter")),
        mock.patch.object(attention, "has_flash_kernel", lambda query: query.dtype == torch.bfloat16),
        counter,
    ):
        yield counter
