"""Reads a checkpoint's `.metadata`, which is a pickle, without letting it run code."""

import pickle
from enum import EnumType
from pathlib import Path
from typing import Any

import torch
import torch.distributed.checkpoint as dcp

from . import SetupError

# What describes tensors. BytesStorageMetadata is left out, because PyTorch would unpickle the bytes that it names.
ALLOWED = {
    "pathlib": {"PosixPath"},
    "pathlib._local": {"PosixPath"},
    "torch": {"Size", *(name for name, value in vars(torch).items() if isinstance(value, torch.dtype))},
    "torch.serialization": {"_get_layout"},
    "torch.distributed.checkpoint.filesystem": {"_StorageInfo"},
    "torch.distributed.checkpoint.metadata": {
        "ChunkStorageMetadata",
        "Metadata",
        "MetadataIndex",
        "StorageMeta",
        "TensorProperties",
        "TensorStorageMetadata",
        "_MEM_FORMAT_ENCODING",
    },
}


def _find_member(kind: object, name: str) -> Any:
    """Takes the place of `getattr`, by which Debian 12's Python pickles the member of an enumeration."""
    if not isinstance(kind, EnumType) or name not in kind.__members__:
        raise pickle.UnpicklingError(f"it reads the attribute {name}, which no checkpoint of Quorum needs")
    return kind.__members__[name]


class _Unpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        if (module, name) == ("builtins", "getattr"):
            return _find_member
        if name not in ALLOWED.get(module, ()):
            raise pickle.UnpicklingError(f"it names {module}.{name}, which no checkpoint of Quorum needs")
        return super().find_class(module, name)


class Reader(dcp.FileSystemReader):
    """Reads the metadata at once, because `dcp.load` would bury the reason for a refusal."""

    def __init__(self, directory: str) -> None:
        super().__init__(directory)
        path = Path(directory) / ".metadata"
        try:
            with path.open("rb") as file:
                self._metadata: dcp.Metadata = _Unpickler(file).load()
        except pickle.UnpicklingError as error:
            raise SetupError(f"{path} is not loaded: {error}") from error

    def read_metadata(self, *_args: Any, **_kwargs: Any) -> dcp.Metadata:
        return self._metadata
