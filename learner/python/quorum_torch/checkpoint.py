"""The files of a checkpoint, written in the background.

The learner adds the manifest and gives the directory its name.
"""

import hashlib
import json
import threading
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import torch.distributed.checkpoint as dcp
from torch.distributed.checkpoint.staging import DefaultStager, StagingOptions

from . import files, metadata
from .group import Group
from .state import State, local


def save(
    directory: Path, weights: dict[str, files.Gathered], state: State, group: Group, done: Callable[[Any], None]
) -> None:
    """Returns once the moments are copied. `done` gets every rank's result when all files are durable."""
    # A writer that copies ahead takes a CUDA stream in its own thread, where every rank's current GPU is the first.
    writer = dcp.FileSystemWriter(directory, per_thread_copy_ahead=0)
    plain = StagingOptions(
        use_pinned_memory=False, use_shared_memory=False, use_async_staging=False, use_non_blocking_copy=False
    )
    with closing(DefaultStager(plain)) as stager:
        moments: Any = dcp.async_save(
            state.moments, storage_writer=writer, async_stager=stager, process_group=group.background
        )

    def write() -> dict[str, object]:
        try:
            moments.result()
            own = [*directory.glob(f"__{group.rank}_*.distcp"), *(directory / name for name in weights)]
            if group.rank == 0:
                own.append(directory / ".metadata")
            while weights:
                name, tensors = weights.popitem()
                files.write(directory / name, tensors, durable=True)
            return {"Ok": {path.name: _measure(path) for path in own}}
        except (OSError, dcp.CheckpointException) as error:
            return files.failure(error)

    def finish() -> None:
        try:
            results = [json.loads(told) for told in group.gather(json.dumps(write()).encode(), background=True)]
        except Exception as error:  # noqa: BLE001 - the learner waits for an answer
            results = [files.failure(error)]
        done(results)

    threading.Thread(target=finish, daemon=True).start()


def load_moments(directory: str | None, state: State, group: Group) -> None:
    """From a checkpoint of any number of ranks; zeros without one."""
    if directory:
        dcp.load(state.moments, storage_reader=metadata.Reader(directory), process_group=group.control)
        return
    for moments in state.moments.values():
        for shard in local(moments.values()):
            shard.zero_()


def _measure(path: Path) -> dict[str, object]:
    with path.open("rb") as file:
        return {"sha256": hashlib.file_digest(file, "sha256").hexdigest(), "bytes": file.tell()}
