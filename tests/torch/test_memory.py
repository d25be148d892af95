"""Settings that change what a pass keeps in memory, and nothing else."""

import pytest
import torch
from quorum_torch.batch import Pack, collate
from quorum_torch.policy import Policy, Settings
from quorum_torch.state import AdamW, State, local
from runs import ROOT
from safetensors.torch import load_file
from torch.distributed.tensor import Shard, distribute_tensor

pytestmark = pytest.mark.quick
MODEL = ROOT / "tests/fixtures/qwen2_text"
TOKENS = 128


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


def test_offloading_reuses_its_buffers_and_copies_frozen_weights_once(group):
    tensors = {name: distribute_tensor(torch.rand(4, 4), group.mesh, [Shard(0)]) for name in ("frozen", "trained")}
    tensors["trained"].requires_grad_()
    state = State(tensors, AdamW(0.9, 0.99, 1e-8, 0, None), group.device)
    frozen, trained = local(tensors.values())
    first = frozen.clone()

    addresses = []
    for value in (1, 2):
        state.offload()
        assert state.device_bytes() == 0
        addresses.append([buffer.data_ptr() for buffer in state._buffers])
        state.restore()
        # Had it been copied again, the frozen tensor would keep the value of the last round.
        assert frozen.equal(first) and (value == 1 or trained.eq(1).all())
        frozen.fill_(value)
        trained.fill_(value)
    assert addresses[0] == addresses[1]


def test_the_reference_policy_stays_in_its_buffers(group):
    weight = distribute_tensor(torch.zeros(4, 4), group.mesh, [Shard(0)]).requires_grad_()
    state = State({"weight": weight}, AdamW(0.9, 0.99, 1e-8, 0, None), group.device)
    state.keep("reference")
    [shard], [kept] = local([weight]), state.copies["reference"]
    shard.fill_(1)
    for value in (0, 1):
        state.swap("reference")
        assert shard.eq(value).all() and kept.eq(1 - value).all()
    state.keep("reference")
    assert kept.eq(1).all()
