"""Weights between sharded tensors and safetensors files."""

import errno
import hashlib
import io
import json
import math
import os
import struct
from pathlib import Path
from typing import NamedTuple, TypedDict

import torch
import torch.distributed as dist
from torch import Tensor

from . import SetupError
from .group import Group
from .stored import Stored

# Bytes that are hashed and written while they are in the CPU's cache.
PIECE = 1 << 20


class Place(TypedDict):
    """Where a tensor is stored: in a file, or in the request's own bytes."""

    file: str | None
    offset: int
    dtype: str


class Shard(TypedDict):
    """A file of whole tensors, and the rank that writes it."""

    file: str
    tensors: list[str]
    rank: int


def read(name: str, tensor: Stored, place: Place, given: bytes) -> None:
    """Reads this rank's part of a tensor, and no other."""
    shard = tensor.part()
    stored = torch.empty(shard.shape, dtype=getattr(torch, place["dtype"]))
    with open(place["file"], "rb") if place["file"] else io.BytesIO(given) as file:
        file.seek(place["offset"] + tensor.start * stored.itemsize)
        if stored.numel() and file.readinto(_bytes(stored)) != stored.nbytes:
            raise SetupError(f"{place['file']} ends inside {name}; copy it again")
    shard.copy_(stored)


class Gathered(NamedTuple):
    """The tensors of a file. Their data is the pieces, one after another."""

    shapes: dict[str, list[int]]
    pieces: list[Tensor]


def gather(tensors: dict[str, Stored], shard: Shard, dtype: torch.dtype, group: Group) -> Gathered | None:
    """A copy of a file's tensors in the host memory of the rank that writes it. All ranks must take part."""
    wanted = {name: tensors[name] for name in shard["tensors"]}
    sizes = [[tensor.counts[rank] for tensor in wanted.values()] for rank in range(group.world)]
    mine = torch.empty(max(map(sum, sizes)), dtype=dtype, device=group.device)
    for room, tensor in zip(_split(mine, sizes[group.rank]), wanted.values(), strict=True):
        room.copy_(tensor.part().flatten()[: len(room)])
    writes, everyone = shard["rank"] == group.rank, [mine]
    if group.world > 1:
        everyone = [torch.empty_like(mine) for _ in range(group.world if writes else 0)]
        dist.gather(mine, everyone if writes else None, dst=shard["rank"])
    if not writes:
        return None
    by_rank = [_split(sent.cpu(), own) for sent, own in zip(everyone, sizes, strict=True)]
    pieces = [piece for parts in zip(*by_rank, strict=True) for piece in parts]
    return Gathered({name: tensor.shape for name, tensor in wanted.items()}, pieces)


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


def _split(padded: Tensor, sizes: list[int]) -> list[Tensor]:
    return list(padded[: sum(sizes)].split(sizes))


def _bytes(tensor: Tensor) -> memoryview:
    return memoryview(tensor.flatten().view(torch.uint8).numpy())
