"""Where the tensors of a checkpoint's files are in a sharded transformers model."""

import math
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

import torch
from torch import Tensor, nn

from . import SetupError
from .group import Group

# Parts of a name that differ between the hub, versions of transformers, and PEFT.
WRAPPERS = {"model", "language_model", "vision_model", "base_layer", "default"}
# One expert's part of a parameter that holds all of them.
EXPERT = re.compile(r"(?<=experts\.)(\d+)\.(gate|up|down)_proj\.weight$")


@dataclass(frozen=True)
class Stored:
    """A tensor as files have it. The ranks hold consecutive parts of it, of `counts` elements."""

    shape: list[int]
    counts: list[int]
    # This rank's part as a view, and the element that it starts at.
    part: Callable[[], Tensor]
    start: int


def paths(model: nn.Module, names: Iterable[str]) -> dict[str, str]:
    """The parameter or buffer of each name that has one."""

    def key(name: str) -> tuple[str, ...]:
        fused = EXPERT.sub(lambda found: "down_proj" if found[2] == "down" else "gate_up_proj", name)
        return tuple(part for part in fused.split(".") if part not in WRAPPERS)

    known = {key(path): path for path, _ in [*model.named_parameters(), *model.named_buffers()]}
    return {name: known[key(name)] for name in names if key(name) in known}


def constant(tensor: Tensor, group: Group) -> Stored:
    """Every rank reads all of it, and the first writes it."""
    return Stored(list(tensor.shape), [tensor.numel()] + [0] * (group.world - 1), lambda: tensor, 0)


def sharded(name: str, shape: list[int], parameter: Any, group: Group) -> Stored:
    """FSDP splits the first dimension. Experts may be stored transposed, or one by one."""
    total, *inner = parameter.shape
    rows, expert = math.ceil(total / group.world), EXPERT.search(name)
    transposed = ".experts." in name and not expert and shape != [total, *inner]
    if expert:
        expected = [inner[0] if expert[2] == "down" else inner[0] // 2, *inner[1:]]
        counts = [math.prod(shape) * (rank == int(expert[1]) // rows) for rank in range(group.world)]
    else:
        expected = [total, *(inner[::-1] if transposed else inner)]
        counts = [math.prod(inner) * max(0, min(rows, total - rank * rows)) for rank in range(group.world)]
    if shape != expected:
        raise SetupError(
            f"{name} has the shape {shape}, but config.json gives {expected}; they are of different models"
        )

    def part() -> Tensor:
        with torch.no_grad():
            mine = parameter.to_local().detach()
        if not counts[group.rank]:
            return mine.flatten()[:0]
        if expert:
            return mine[int(expert[1]) % rows].split(shape[0])[expert[2] == "up"]
        return mine.mT if transposed else mine

    return Stored(shape, counts, part, sum(counts[: group.rank]))
