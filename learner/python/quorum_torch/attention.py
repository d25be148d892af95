"""PyTorch's fused attention over packed tokens.

All layers see one flat sequence without padding, in which a prompt stands once. Each token is a query once. Only a
prompt's keys and values are copied, for each response that follows it.
"""

import math
from collections import Counter
from collections.abc import Sequence
from functools import lru_cache
from itertools import accumulate, pairwise
from typing import Any, NamedTuple

import numpy as np
import torch
from torch import Tensor
from torch.nn.attention.bias import causal_lower_right
from torch.nn.attention.varlen import varlen_attn
from torch.nn.functional import scaled_dot_product_attention
from transformers import AttentionInterface

DECODER = "quorum_rows"
# Qwen's towers pass the bounds of their windows only to an implementation with "flash" in its name. Any other is called
# once for each window.
TOWER = "quorum_flash_windows"
# The windows of `varlen_attn`. The causal one aligns a row's last query with its last key.
CAUSAL_WINDOW = (-1, 0)
# This one holds every key. PyTorch gives a row without any window to cuDNN, which builds a plan for each new shape.
WHOLE_WINDOW = (1 << 30, 1 << 30)


class Shape(NamedTuple):
    queries: int
    keys: int


class Row(NamedTuple):
    """Tokens that attend to each other, and to `earlier` ones that belong to another row."""

    own: range
    earlier: range = range(0)

    @property
    def shape(self) -> Shape:
        return Shape(len(self.own), len(self.earlier) + len(self.own))


class Rows:
    """Rows that hold every token once, sorted by their shapes."""

    def __init__(self, rows: Sequence[Row], causal: bool, device: torch.device) -> None:
        rows = sorted((row for row in rows if row.own), key=lambda row: row.shape)
        self.causal = causal
        self.shapes = Counter(row.shape for row in rows)
        self.queries = _join([row.own for row in rows], device)
        self.keys = _join([part for row in rows for part in (row.earlier, row.own)], device)
        self.places = self.queries.argsort()
        self.query_bounds = _list_bounds([row.shape.queries for row in rows], device)
        self.key_bounds = _list_bounds([row.shape.keys for row in rows], device)
        self._masks: dict[Shape, Tensor] = {}

    def attend(self, query: Tensor, key: Tensor, value: Tensor, scale: float) -> Tensor:
        """From [1, heads, tokens, width] each to [1, tokens, heads, width]."""
        query = query.squeeze(0).transpose(0, 1).index_select(0, self.queries)
        key = key.squeeze(0).transpose(0, 1).index_select(0, self.keys)
        value = value.squeeze(0).transpose(0, 1).index_select(0, self.keys)
        attend = self._attend_at_once if has_flash_kernel(query) else self._attend_by_shape
        return attend(query, key, value, scale).index_select(0, self.places).unsqueeze(0)

    def _attend_at_once(self, query: Tensor, key: Tensor, value: Tensor, scale: float) -> Tensor:
        result: Tensor = varlen_attn(
            query,
            key,
            value,
            self.query_bounds,
            self.key_bounds,
            max(shape.queries for shape in self.shapes),
            max(shape.keys for shape in self.shapes),
            scale=scale,
            window_size=CAUSAL_WINDOW if self.causal else WHOLE_WINDOW,
            enable_gqa=query.shape[1] != key.shape[1],
        )
        return result

    def _attend_by_shape(self, query: Tensor, key: Tensor, value: Tensor, scale: float) -> Tensor:
        """Makes one call for all rows of a shape."""
        if query.is_cuda:
            # The fused kernel for f32 and for old GPUs takes no grouped heads.
            key, value = (x.repeat_interleave(query.shape[1] // x.shape[1], 1) for x in (key, value))
        query_sizes = [count * shape.queries for shape, count in self.shapes.items()]
        key_sizes = [count * shape.keys for shape, count in self.shapes.items()]
        stacks = zip(query.split(query_sizes), key.split(key_sizes), value.split(key_sizes), strict=True)
        results = []
        for (shape, count), stack in zip(self.shapes.items(), stacks, strict=True):
            q, k, v = (x.unflatten(0, (count, -1)).transpose(1, 2) for x in stack)
            mask = self._find_mask(shape, q) if self.causal and shape.queries < shape.keys else None
            is_causal = self.causal and mask is None
            is_grouped = q.shape[1] != k.shape[1]
            out = scaled_dot_product_attention(q, k, v, mask, is_causal=is_causal, scale=scale, enable_gqa=is_grouped)
            results.append(out.transpose(1, 2).flatten(0, 1))
        return torch.cat(results)

    def _find_mask(self, shape: Shape, query: Tensor) -> Tensor:
        """Hides later keys from queries that stand at the end of their row."""
        if query.is_cuda:
            return causal_lower_right(*shape)
        # The CPU's kernel needs a real mask, which all layers share.
        if shape not in self._masks:
            self._masks[shape] = query.new_full(shape, -math.inf).triu_(shape.keys - shape.queries + 1)
        return self._masks[shape]


def has_flash_kernel(query: Tensor) -> bool:
    width = query.shape[-1]
    is_new_gpu = query.is_cuda and torch.cuda.get_device_capability(query.device) >= (8, 0)
    # Consumer cards lack the shared memory for wider heads.
    return bool(is_new_gpu and query.dtype == torch.bfloat16 and width % 8 == 0 and width <= 192)


def _join(parts: Sequence[range], device: torch.device) -> Tensor:
    return torch.from_numpy(np.concatenate([np.arange(part.start, part.stop) for part in parts])).to(device)


def _list_bounds(lengths: Sequence[int], device: torch.device) -> Tensor:
    return torch.tensor([0, *accumulate(lengths)], dtype=torch.int32, device=device)


def _decoder(_module: object, q: Tensor, k: Tensor, v: Tensor, *_mask: object, **given: Any) -> tuple[Tensor, None]:
    return given["packed_rows"].attend(q, k, v, given["scaling"]), None


def _tower(_module: object, q: Tensor, k: Tensor, v: Tensor, **given: Any) -> tuple[Tensor, None]:
    return _windows(tuple(given["cu_seq_lens_q"].tolist()), q.device).attend(q, k, v, given["scaling"]), None


@lru_cache(maxsize=2)
def _windows(bounds: tuple[int, ...], device: torch.device) -> Rows:
    return Rows([Row(range(*ends)) for ends in pairwise(bounds)], causal=False, device=device)


AttentionInterface.register(DECODER, _decoder)
AttentionInterface.register(TOWER, _tower)
