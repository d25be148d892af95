"""A micro-batch as the model's inputs. Tokens, positions and pixels come ready from the learner."""

import math
from dataclasses import dataclass
from typing import Any, NamedTuple, TypedDict

import torch
from torch import Tensor

from .attention import Row, Rows
from .delta import Forks


class Pack(TypedDict):
    """A prompt and its responses."""

    ids: list[int]
    # Along time, height and width.
    positions: list[list[int]]
    next_position: int
    grids: list[list[int]]
    # Widths and heights of the images, if they are left to the checkpoint's processor.
    sizes: list[list[int]]
    responses: list[list[int]]


@dataclass(frozen=True)
class Vision:
    """How a model takes images: as square tiles of `tile` patches a side or, if that is 0, as a list of patches."""

    token: int
    patch: int
    patch_numbers: int
    merge: int
    tile: int
    # Whether the tiles have a dimension for the batch before their own.
    nested: bool

    def inputs(self, pixels: Tensor, grids: list[list[int]]) -> dict[str, Tensor]:
        if not self.tile:
            grid = torch.tensor(grids, device=pixels.device)
            return {"pixel_values": pixels.view(-1, self.patch_numbers), "image_grid_thw": grid}
        # Patches arrive in the order of merge windows.
        windows, side = self.tile // self.merge, self.tile * self.patch
        tiles = pixels.view(-1, windows, windows, self.merge, self.merge, 3, self.patch, self.patch)
        tiles = tiles.permute(0, 5, 1, 3, 6, 2, 4, 7).reshape(-1, 3, side, side)
        return {"pixel_values": tiles.unsqueeze(0) if self.nested else tiles}


class MicroBatch(NamedTuple):
    inputs: dict[str, Any]
    # For each response token: the index of the token that predicts it, and its id.
    predictors: Tensor
    targets: Tensor
    # If rows share images: the tower's inputs, and which image each place in the rows shows.
    images: tuple[dict[str, Tensor], list[int]] | None = None


def collate(packs: list[Pack], pixels: Tensor, vision: Vision | None, tower: bool, device: torch.device) -> MicroBatch:
    """With `tower`, the vision tower runs even without an image.

    FSDP gathers each layer from all ranks, so all must run the same layers. A rank that lacks tokens or images adds a
    prompt without responses, whose gradient is zero.
    """
    if vision and tower and not pixels.numel():
        side = vision.tile or vision.merge
        grid = [1, side, side]
        packs = [*packs, _filler([vision.token] * (side // vision.merge) ** 2, [grid])]
        pixels = torch.ones(math.prod(grid) * vision.patch_numbers)
    ids: list[int] = []
    positions: list[list[int]] = [[], [], []]
    predictors: list[int] = []
    targets: list[int] = []
    rows: list[Row] = []
    prompts: list[range] = []
    branches: list[tuple[int, range]] = []
    for pack in packs or [_filler([0], [])]:
        prompt = range(len(ids), len(ids) + len(pack["ids"]))
        prompts.append(prompt)
        ids += pack["ids"]
        for axis, given in zip(positions, pack["positions"], strict=True):
            axis += given
        rows.append(Row(prompt))
        for response in filter(None, pack["responses"]):
            own = range(len(ids), len(ids) + len(response) - 1)
            ids += response[:-1]
            for axis in positions:
                axis += range(pack["next_position"], pack["next_position"] + len(own))
            predictors += [prompt[-1], *own]
            targets += response
            if rows[-1].own == prompt:
                # The first response directly follows the prompt, and needs no copy of it.
                rows[-1] = Row(range(prompt.start, own.stop))
            else:
                rows.append(Row(own, earlier=prompt))
            branches.append((len(prompts) - 1, own))

    def tensor(numbers: object) -> Tensor:
        return torch.tensor(numbers, dtype=torch.long, device=device)

    inputs = {
        "input_ids": tensor([ids]),
        "position_ids": tensor(positions).unsqueeze(1) if vision and not vision.tile else tensor(positions[:1]),
        "packed_rows": Rows(rows, causal=True, device=device),
        "packed_forks": Forks(prompts, branches, device),
    }
    if vision and pixels.numel():
        inputs |= vision.inputs(pixels.to(device), [grid for pack in packs for grid in pack["grids"]])
    return MicroBatch(inputs, tensor(predictors), tensor(targets))


def _filler(ids: list[int], grids: list[list[int]]) -> Pack:
    return Pack(ids=ids, positions=[[0] * len(ids)] * 3, next_position=0, grids=grids, sizes=[], responses=[])
