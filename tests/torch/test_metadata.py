"""A checkpoint's `.metadata` loads only what describes tensors."""

import os
import pickle
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import torch
import torch.distributed.checkpoint as dcp
from quorum_torch import SetupError
from quorum_torch.checkpoint import load_moments

pytestmark = [pytest.mark.quick, pytest.mark.filterwarnings("ignore:torch.distributed is disabled")]


class MakesFolder:
    def __init__(self, path: Path) -> None:
        self.path = path

    def __reduce__(self) -> tuple[Any, ...]:
        return os.mkdir, (str(self.path),)


def load(directory: Path) -> torch.Tensor:
    state: Any = SimpleNamespace(moments={"first": {"weight": torch.zeros(3)}})
    group: Any = SimpleNamespace(control=None)
    load_moments(str(directory), state, group)
    return state.moments["first"]["weight"]


def test_tensors_load(tmp_path: Path) -> None:
    dcp.save({"first": {"weight": torch.arange(3.0)}}, checkpoint_id=tmp_path)
    assert load(tmp_path).tolist() == [0, 1, 2]


def test_the_metadata_runs_no_code(tmp_path: Path) -> None:
    (tmp_path / ".metadata").write_bytes(pickle.dumps(MakesFolder(tmp_path / "made")))
    with pytest.raises(SetupError, match="mkdir"):
        load(tmp_path)
    assert not (tmp_path / "made").exists()


def test_an_object_in_the_place_of_a_tensor_runs_no_code(tmp_path: Path) -> None:
    dcp.save({"first": {"weight": MakesFolder(tmp_path / "made")}}, checkpoint_id=tmp_path)
    with pytest.raises(SetupError, match="BytesStorageMetadata"):
        load(tmp_path)
    assert not (tmp_path / "made").exists()


def test_getattr_finds_only_the_members_of_enumerations(tmp_path: Path) -> None:
    (tmp_path / ".metadata").write_bytes(pickle.dumps(Path("file").unlink))
    with pytest.raises(SetupError, match="attribute unlink"):
        load(tmp_path)
