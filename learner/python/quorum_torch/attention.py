"""PyTorch's fused attention over packed tokens.

All other layers see one flat sequence without padding, in which a prompt stands once. Only attention needs the rows
that the tokens belong to, so it gathers them, and picks one result for each token.
"""

from collections import defaultdict
from collections.abc import Sequence
from functools import lru_cache
from itertools import pairwise
from typing import Any

import numpy as np
import torch
from torch import Tensor
from torch.nn.functional import scaled_dot_product_attention
from transformers import AttentionInterface

DECODER = "quorum_rows"
# Qwen's towers pass the bounds of their windows only to an implementation with "flash" in its name. Any other is called
# once for each window.
TOWER = "quorum_flash_windows"


class Rows:
    """Rows of token indices, stacked by length. Causal rows are padded at the end, where padding changes nothing."""

    def __init__(self, rows: Sequence[Sequence[int]], tokens: int, causal: bool, device: torch.device) -> None:
        alike: dict[int, list[Sequence[int]]] = defaultdict(list)
        for row in rows:
            alike[len(row).bit_length() if causal else len(row)].append(row)
        self.causal = causal
        self.stacks: list[Tensor] = []
        places, start = np.empty(tokens, np.int64), 0
        for members in alike.values():
            stack = np.zeros((len(members), max(map(len, members))), np.int64)
            for padded, row in zip(stack, members, strict=True):
                padded[: len(row)] = row
                places[padded[: len(row)]] = np.arange(start, start + len(row))
                start += len(padded)
            self.stacks.append(torch.from_numpy(stack).to(device))
        self.places = torch.from_numpy(places).to(device)

    def attend(self, query: Tensor, key: Tensor, value: Tensor, scale: float) -> Tensor:
        """From [1, heads, tokens, width] each to [1, tokens, heads, width]."""
        if query.is_cuda and query.dtype == torch.float32:
            # The fused f32 kernel takes no grouped heads.
            key, value = (x.repeat_interleave(query.shape[1] // x.shape[1], 1) for x in (key, value))
        flat = [x.squeeze(0).transpose(0, 1) for x in (query, key, value)]
        grouped, results = query.shape[1] != key.shape[1], []
        for stack in self.stacks:
            q, k, v = (x.index_select(0, stack.flatten()).unflatten(0, stack.shape).transpose(1, 2) for x in flat)
            out = scaled_dot_product_attention(q, k, v, is_causal=self.causal, scale=scale, enable_gqa=grouped)
            results.append(out.transpose(1, 2).flatten(0, 1))
        return torch.cat(results).index_select(0, self.places).unsqueeze(0)


def _decoder(_module: object, q: Tensor, k: Tensor, v: Tensor, *_mask: object, **given: Any) -> tuple[Tensor, None]:
    return given["packed_rows"].attend(q, k, v, given["scaling"]), None


def _tower(_module: object, q: Tensor, k: Tensor, v: Tensor, **given: Any) -> tuple[Tensor, None]:
    return _windows(tuple(given["cu_seq_lens_q"].tolist()), q.device).attend(q, k, v, given["scaling"]), None


@lru_cache(maxsize=2)
def _windows(bounds: tuple[int, ...], device: torch.device) -> Rows:
    return Rows([range(*ends) for ends in pairwise(bounds)], bounds[-1], causal=False, device=device)


AttentionInterface.register(DECODER, _decoder)
AttentionInterface.register(TOWER, _tower)
