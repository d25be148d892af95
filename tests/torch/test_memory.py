"""Settings that change what a pass keeps in memory, and nothing else."""

import pytest
import torch
from quorum_torch.batch import Pack, collate
from quorum_torch.group import Group
from quorum_torch.policy import Policy, Settings
from quorum_torch.state import local
from runs import ROOT
from safetensors.torch import load_file

pytestmark = pytest.mark.quick
MODEL = ROOT / "tests/fixtures/qwen2_text"
TOKENS = 128


@pytest.fixture(scope="module")
def group():
    yield Group("cpu", rank=0, world=1, file="", seconds=60, step_seconds=60, insecure=False)
    torch.distributed.destroy_process_group()


def one_pass(group, checkpointing=False, logits=1 << 30):
    """The shapes that are saved for the backward pass, the gradient, and the size of the vocabulary."""
    weights = load_file(MODEL / "model.safetensors")
    shapes = {name: list(weight.shape) for name, weight in weights.items()}
    tied = "lm_head.weight" not in weights
    settings = Settings(str(MODEL), tied, shapes, {}, 0, 0, "float32", checkpointing, 1, [], logits)
    policy, saved = Policy(settings, None, group), []
    for shard, weight in zip(local(policy.tensors.values()), weights.values(), strict=True):
        shard.copy_(weight)
    pack = Pack(ids=[1, 2], positions=[[0, 1]] * 3, next_position=2, grids=[], responses=[[3, 4] * (TOKENS // 2)])
    with torch.autograd.graph.saved_tensors_hooks(lambda x: saved.append(x.shape) or x, lambda x: x):
        logprobs, _ = policy(collate([pack], torch.empty(0), None, False, group.device))
    logprobs.mean().backward()
    return saved, local(weight.grad for weight in policy.tensors.values()), policy.vocabulary


def test_logits_exist_in_chunks(group):
    whole, gradient, vocabulary = one_pass(group)
    chunked, same, _ = one_pass(group, logits=4 * vocabulary)
    assert chunked.count((4, vocabulary)) == whole.count((TOKENS, vocabulary)) > chunked.count((TOKENS, vocabulary))
    torch.testing.assert_close(same, gradient)


def test_gradient_checkpointing(group):
    (kept, gradient, _), (fewer, same, _) = one_pass(group), one_pass(group, checkpointing=True)
    assert len(fewer) < len(kept) / 3
    torch.testing.assert_close(same, gradient)
