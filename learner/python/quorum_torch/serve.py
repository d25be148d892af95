"""The learner's requests. Each names a method of `Rank`, and all ranks get the same sequence of methods."""

import os
import traceback
from collections import deque
from concurrent.futures import Future, ThreadPoolExecutor, wait
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch import Tensor
from torch.distributed.checkpoint import CheckpointException

from . import SetupError, checkpoint, files
from .batch import Pack, Vision, collate
from .channel import Channel
from .group import Group
from .policy import Policy, Settings
from .processor import Processor
from .state import AdamW, State
from .stored import Stored

# Files that a rank hashes and writes at once.
WRITERS = 4


class Rank:
    def __init__(self, device: str, checkpoints: Channel) -> None:
        self._device, self._checkpoints = device, checkpoints
        self._logprobs: Tensor = torch.empty(0)
        self._weights: dict[str, files.Gathered] = {}

    def connect(self, threads: int, **group: Any) -> None:
        torch.set_num_threads(threads)
        self._group = Group(self._device, **group)

    def gather(self, data: bytes = b"") -> tuple[list[int], bytes]:
        everyone = self._group.gather(bytes(data))
        return [len(told) for told in everyone], b"".join(everyone)

    def build(self, settings: dict[str, Any], vision: dict[str, Any] | None, optimizer: dict[str, Any]) -> int:
        self._vision = Vision(**vision) if vision else None
        self._policy: Any = Policy(Settings(**settings), self._vision, self._group)
        self._processor = Processor(settings["model_dir"]) if settings["own_processor"] else None
        self._held = State(self._policy.tensors, AdamW(**optimizer), self._group.device)
        return self._held.device_bytes()

    @property
    def _state(self) -> State:
        """The shards, on the device. FSDP keeps its root gathered after scoring, and that copy would go stale."""
        self._held.restore()
        self._policy.reshard()
        return self._held

    @property
    def _stored(self) -> dict[str, Stored]:
        """The same as files have them."""
        self._state.restore()
        return dict(self._policy.stored)

    def read(self, places: dict[str, files.Place], data: bytes = b"") -> None:
        tensors, given = self._stored, bytes(data)
        for name, place in places.items():
            files.read(name, tensors[name], place, given)

    def load_moments(self, directory: str | None) -> None:
        checkpoint.load_moments(directory, self._state, self._group)

    def keep(self, copy: str) -> None:
        self._state.keep(copy)

    def swap(self, copy: str) -> None:
        self._state.swap(copy)

    def follow(self, copy: str, rate: float) -> None:
        self._state.follow(copy, rate)

    def forward(self, packs: list[Pack], tower: bool, train: bool, data: bytes = b"") -> tuple[None, bytes]:
        """The log-probs of all response tokens, then their entropies."""
        self._held.restore()
        with torch.set_grad_enabled(train):
            if self._processor:
                batch = self._processor.collate(packs, data, tower, self._group.device)
            else:
                batch = collate(packs, _floats(data), self._vision, tower, self._group.device)
            self._logprobs, entropy = self._policy(batch)
        return None, torch.cat([self._logprobs.detach(), entropy]).cpu().numpy().tobytes()

    def backward(self, data: bytes = b"") -> None:
        """Adds the gradient of the last forward pass, from dL/dlogp."""
        logprobs, self._logprobs = self._logprobs, torch.empty(0)
        # FSDP averages over ranks, and the loss is already a mean over all of them.
        if logprobs.requires_grad:
            logprobs.backward(_floats(data).to(logprobs.device) * self._group.world)

    def clear(self) -> None:
        self._state.clear()

    def step(self, rate: float, steps: int) -> dict[str, object]:
        norm, clipped = self._state.step(rate, steps)
        on_gpu = self._group.device.type == "cuda"
        if on_gpu:
            # The learner's log gets this, for comparison with `quorum plan`.
            peak = torch.cuda.max_memory_allocated() / 2**30
            print(f"tensors have taken at most {peak:.2f} GiB of the GPU", flush=True)
        return {"norm": norm, "clipped": clipped, "gpu_bytes": torch.cuda.memory_reserved() if on_gpu else None}

    def is_finite(self) -> bool:
        return self._state.is_finite()

    def publish(self, directory: str, shards: list[files.Shard], durable: bool) -> dict[str, object]:
        """Writes this rank's files of the policy, and returns their digests."""
        tensors, dtype = self._stored, getattr(torch, self._policy.settings.precision)
        digests: dict[str, Future[str]] = {}
        queued: deque[Future[str]] = deque()
        with ThreadPoolExecutor(WRITERS) as writers:
            for shard in shards:
                if whole := files.gather(tensors, shard, dtype, self._group):
                    queued.append(writers.submit(files.write, Path(directory, shard["file"]), whole, durable))
                    digests[shard["file"]] = queued[-1]
                if len(queued) > WRITERS:
                    wait([queued.popleft()])
        try:
            return {"Ok": {name: digest.result() for name, digest in digests.items()}}
        except OSError as error:
            return files.failure(error)

    def stage(self, shards: list[files.Shard]) -> None:
        """Copies f32 weights for the next `save`."""
        for shard in shards:
            if whole := files.gather(self._stored, shard, torch.float32, self._group):
                self._weights[shard["file"]] = whole

    def save(self, directory: str) -> None:
        weights, self._weights = self._weights, {}
        checkpoint.save(Path(directory), weights, self._state, self._group, self._checkpoints.send)

    def offload(self) -> int:
        self._state.offload()
        return self._held.device_bytes()


def _floats(data: bytes) -> Tensor:
    return torch.from_numpy(np.frombuffer(data, "<f4")) if data else torch.empty(0)


def serve(requests: Channel, checkpoints: Channel, device: str) -> None:
    """Answers until the learner is gone.

    It stays after an error, so that other ranks do not report errors of their own.
    """
    rank = Rank(device, checkpoints)
    while True:
        try:
            (method, arguments), data = requests.receive()
        except (EOFError, ConnectionError):
            # A normal exit would wait for the other ranks.
            os._exit(0)
        try:
            result = getattr(rank, method)(**arguments, **({"data": data} if data else {}))
        except SetupError as error:
            requests.send({"Setup": str(error)})
        except (Exception, CheckpointException) as error:  # noqa: BLE001 - the learner reports it
            traceback.print_exc()
            requests.send({"Err": _describe(error)})
        else:
            value, payload = result if isinstance(result, tuple) else (result, b"")
            requests.send({"Ok": value}, payload)


def _describe(error: BaseException) -> str:
    if isinstance(error, torch.OutOfMemoryError):
        return (
            "the GPU is out of memory; set train.checkpointing=true, lower train.micro_batch_tokens or add ranks, and "
            "use --colocate if vLLM runs on the same GPUs"
        )
    return f"{type(error).__name__}: {next(iter(str(error).splitlines()), '')}"
