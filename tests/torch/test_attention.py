"""Packed attention gives what each response would get in a row of its own, with a copy of its prompt."""

import itertools

import pytest
import torch
from quorum_torch import attention
from quorum_torch.batch import Pack, collate
from quorum_torch.policy import Policy, Settings
from quorum_torch.state import local
from runs import ROOT
from safetensors.torch import load_file
from test_plan import describe_images
from torch.nn.attention.bias import causal_lower_right
from torch.nn.functional import scaled_dot_product_attention
from transformers import AutoConfig

pytestmark = pytest.mark.quick
FAMILIES = ["llama_text", "qwen2_text", "qwen2_vl", "qwen2_5_vl", "qwen3_vl", "qwen3_5", "smolvlm", "internvl"]
# For each prompt: its text tokens, its images, and the lengths of its responses. Views are prompts of equal length.
PROMPTS = [(5, 1, [1, 9, 2, 9, 0, 30]), (5, 1, [4, 9]), (2, 2, [3]), (7, 0, [1, 1]), (3, 0, [])]


def attend_to_rows(query, key, value, query_bounds, key_bounds, most_queries, most_keys, *, window_size, **options):
    """What `varlen_attn` computes on a GPU."""
    assert query_bounds.dtype == key_bounds.dtype == torch.int32
    assert (query_bounds.diff().max(), key_bounds.diff().max()) == (most_queries, most_keys)
    assert window_size == (-1, 0) or min(window_size) >= most_keys
    rows = [x.split(bounds.diff().tolist()) for x, bounds in [(query, query_bounds), (key, key_bounds), (value, key_bounds)]]
    results = []
    for q, k, v in zip(*rows, strict=True):
        mask = causal_lower_right(len(q), len(k)) if window_size == (-1, 0) else None
        results.append(scaled_dot_product_attention(*(x.transpose(0, 1)[None] for x in (q, k, v)), mask, **options))
    return torch.cat(results, 2)[0].transpose(0, 1)


def make_packs(vision, grid):
    tokens = (3 + number % 17 for number in itertools.count(step=5))
    for text, images, lengths in PROMPTS:
        images = images if vision else 0
        ids = [vision.token] * (images * grid[1] * grid[2] // vision.merge**2) if images else []
        ids += itertools.islice(tokens, text)
        responses = [list(itertools.islice(tokens, length)) for length in lengths]
        positions = [list(range(len(ids)))] * 3
        pack = Pack(ids=ids, positions=positions, next_position=len(ids), grids=[grid] * images, sizes=[], responses=responses)
        yield pack, torch.rand(images * grid[1] * grid[2] * vision.patch_numbers if images else 0)


def run_passes(policy, vision, batches):
    """The log-probs of all batches, and the sum of their gradients."""
    policy.zero_grad()
    results = []
    for batch in batches:
        packs, pixels = zip(*batch, strict=True)
        logprobs, _ = policy(collate(list(packs), torch.cat(pixels), vision, True, torch.device("cpu")))
        logprobs.square().mul(0.01).sum().backward()
        results.append(logprobs.detach())
    gradients = local(weight.grad for weight in policy.tensors.values() if weight.grad is not None)
    return torch.cat(results), torch.cat([gradient.flatten() for gradient in gradients])


@pytest.mark.parametrize("family", FAMILIES)
def test_shared_prompts_views_and_uneven_responses(group, family, monkeypatch):
    torch.manual_seed(0)
    model = ROOT / "tests/fixtures" / family
    config = AutoConfig.from_pretrained(model)
    vision, grid = describe_images(config, 48) if hasattr(config, "vision_config") else (None, None)
    weights = load_file(model / "model.safetensors")
    shapes = {name: list(weight.shape) for name, weight in weights.items()}
    settings = Settings(str(model), "lm_head.weight" not in weights, shapes, {}, 0, 0, "float32", True, 1, [], 1 << 30)
    policy = Policy(settings, vision, group)
    for name, shard in zip(policy.tensors, local(policy.tensors.values()), strict=True):
        shard.copy_(weights[name])

    packs = list(make_packs(vision, grid))
    apart = [[(pack | {"responses": [one]}, pixels)] for pack, pixels in packs for one in pack["responses"] if one]
    expected_logprobs, expected_gradient = run_passes(policy, vision, apart)
    monkeypatch.setattr(attention, "varlen_attn", attend_to_rows)
    for has_flash in (False, True):
        monkeypatch.setattr(attention, "has_flash_kernel", lambda _query, has_flash=has_flash: has_flash)
        logprobs, gradient = run_passes(policy, vision, [packs])
        torch.testing.assert_close(logprobs, expected_logprobs, atol=1e-4, rtol=0)
        assert (gradient - expected_gradient).norm() < 1e-4 * expected_gradient.norm()
