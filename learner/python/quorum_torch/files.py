"""Weights between sharded tensors and safetensors files."""

import errno
import hashlib
import io
import json
import math
import os
import struct
from pathlib import Path
from typing import Any, NamedTuple, TypedDict

import torch
import torch.distributed as dist
from torch import Tensor

from . import SetupError
from .group import Group
from .state import local

# Bytes that are hashed and written while they are in the CPU's cache.
PIECE = 1 << 20


class Place(TypedDict):
    """Where a tensor is stored: in a file, or in the request's own bytes."""

    file: str | None
    offset: int
    dtype: str
    shape: list[int]


class Shard(TypedDict):
    """A file of whole tensors, and the rank that writes it."""

    file: str
    tensors: list[str]
    rank: int


def read(name: str, tensor: Any, place: Place, given: bytes, group: Group) -> None:
    """Reads this rank's rows of a tensor, and no others."""
    if list(tensor.shape) != place["shape"]:
        raise SetupError(f"{name} has the shape {place['shape']}, but transformers expects {list(tensor.shape)}")
    [shard] = local([tensor])
    stored = torch.empty(shard.shape, dtype=getattr(torch, place["dtype"]))
    with open(place["file"], "rb") if place["file"] else io.BytesIO(given) as file:
        file.seek(place["offset"] + group.rank * _share(place["shape"], group) * stored.itemsize)
        if stored.numel() and file.readinto(_bytes(stored)) != stored.nbytes:
            raise SetupError(f"{place['file']} ends inside {name}; copy it again")
    shard.copy_(stored)


class Gathered(NamedTuple):
    """The tensors of a file. Their data is the pieces, one after another."""

    shapes: dict[str, list[int]]
    pieces: list[Tensor]


def gather(tensors: dict[str, Any], shard: Shard, dtype: torch.dtype, group: Group) -> Gathered | None:
    """A copy of a file's tensors in the host memory of the rank that writes it. All ranks must take part."""
    shapes = {name: list(tensors[name].shape) for name in shard["tensors"]}
    sizes = [_share(shape, group) for shape in shapes.values()]
    mine = torch.empty(sum(sizes), dtype=dtype, device=group.device)
    for room, rows in zip(mine.split(sizes), local(tensors[name] for name in shapes), strict=True):
        room[: rows.numel()] = rows.flatten()
    writes, everyone = shard["rank"] == group.rank, [mine]
    if group.world > 1:
        everyone = [torch.empty_like(mine) for _ in range(group.world if writes else 0)]
        dist.gather(mine, everyone if writes else None, dst=shard["rank"])
    if not writes:
        return None
    by_rank = [sent.cpu().split(sizes) for sent in everyone]
    pieces = [
        sent[i][: max(0, math.prod(shape) - rank * sizes[i])]
        for i, shape in enumerate(shapes.values())
        for rank, sent in enumerate(by_rank)
    ]
    return Gathered(shapes, pieces)


def write(path: Path, tensors: Gathered, durable: bool) -> str:
    """Returns the SHA-256 of the data. The safetensors library would reorder it, and could not hash it on the way."""
    header: dict[str, object] = {"__metadata__": {"format": "pt"}}
    end, size = 0, tensors.pieces[0].itemsize
    for name, shape in tensors.shapes.items():
        start, end = end, end + math.prod(shape) * size
        header[name] = {"dtype": {4: "F32", 2: "BF16"}[size], "shape": shape, "data_offsets": [start, end]}
    text = json.dumps(header).encode()
    text += b" " * (-len(text) % 8)
    digest = hashlib.sha256()
    with path.open("wb") as file:
        file.write(struct.pack("<Q", len(text)) + text)
        for data in map(_bytes, tensors.pieces):
            for start in range(0, len(data), PIECE):
                digest.update(data[start : start + PIECE])
                file.write(data[start : start + PIECE])
        if durable:
            file.flush()
            os.fsync(file.fileno())
    return digest.hexdigest()


def failure(error: BaseException) -> dict[str, object]:
    """A failed write as the learner reads it. torch.distributed.checkpoint keeps the cause only in its message."""
    full = any(os.strerror(code) in str(error) for code in (errno.ENOSPC, errno.EDQUOT))
    return {"Err": {"reason": str(error).strip().splitlines()[-1], "full": full}}


def _share(shape: list[int], group: Group) -> int:
    """The elements of a tensor that FSDP gives a rank. The last ranks may get fewer."""
    return math.ceil(shape[0] / group.world) * math.prod(shape[1:])


def _bytes(tensor: Tensor) -> memoryview:
    return memoryview(tensor.flatten().view(torch.uint8).numpy())
