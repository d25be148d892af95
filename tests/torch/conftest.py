import pytest
import torch
from quorum_torch.group import Group


@pytest.fixture(scope="module")
def group():
    yield Group("cpu", rank=0, world=1, file="", seconds=60, step_seconds=60, insecure=False)
    torch.distributed.destroy_process_group()
