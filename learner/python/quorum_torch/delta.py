"""Qwen3.5's Gated DeltaNet over packed tokens: prompts run once, and each response goes on from its prompt's state."""

import sys
from collections.abc import Sequence
from typing import Any

import torch
from torch import Tensor
from torch.nn.functional import pad, silu, softplus
from torch.nn.utils.rnn import pad_sequence


class Forks:
    """Which token follows which. The index after the last token is padding: its zeros leave a state as it is."""

    def __init__(self, prompts: Sequence[range], responses: Sequence[tuple[int, range]], device: torch.device) -> None:
        """`responses`: the number of each one's prompt, and its own tokens."""
        responses = [(prompt, own) for prompt, own in responses if own]
        tokens = sum(map(len, prompts)) + sum(len(own) for _, own in responses)
        parents = torch.arange(-1, tokens)
        parents[[tokens, *(prompt[0] for prompt in prompts)]] = tokens
        for prompt, own in responses:
            parents[own[0]] = prompts[prompt][-1]
        self.parents = parents.to(device)
        self.origins = torch.tensor([prompt for prompt, _ in responses], dtype=torch.long, device=device)
        self.stacks = [
            pad_sequence([torch.arange(run.start, run.stop) for run in runs], True, tokens).to(device)
            for runs in (prompts, [own for _, own in responses])
            if runs
        ]
        self.places = torch.cat([stack.flatten() for stack in self.stacks]).argsort()[:tokens]


def forward(layer: Any, hidden_states: Tensor, packed_forks: Forks, **_: object) -> Tensor:
    """Takes the place of the layer's own, and uses the delta rule that transformers has chosen for it."""
    rule, x = sys.modules[type(layer).__module__].torch_chunk_gated_delta_rule, hidden_states.squeeze(0)
    inputs, taps = _padded(layer.in_proj_qkv(x)), layer.conv1d.weight.squeeze(1).float().unbind(1)
    convolved = inputs * taps[-1]
    for tap in reversed(taps[:-1]):
        inputs = inputs.index_select(0, packed_forks.parents)
        convolved = convolved + inputs * tap
    q, k, v = silu(convolved).to(x.dtype).split([layer.key_dim, layer.key_dim, layer.value_dim], 1)
    q, k = (y.unflatten(1, (-1, layer.head_k_dim)) for y in (q, k))
    v = v.unflatten(1, (-1, layer.head_v_dim))
    beta = _padded(layer.in_proj_b(x).sigmoid())
    log_decay = _padded(-layer.A_log.float().exp() * softplus(layer.in_proj_a(x).float() + layer.dt_bias))
    state, outputs = None, []
    for stack in packed_forks.stacks:
        out, state = rule(
            *(y[stack] for y in (q, k, v)),
            g=log_decay[stack],
            beta=beta[stack],
            initial_state=None if state is None else state[packed_forks.origins],
            output_final_state=state is None,
            use_qk_l2norm_in_kernel=True,
        )
        outputs.append(out.flatten(0, 1))
    heads = torch.cat(outputs).index_select(0, packed_forks.places).flatten(0, 1)
    return layer.out_proj(layer.norm(heads, layer.in_proj_z(x).view_as(heads)).view(1, len(x), -1))


def _padded(rows: Tensor) -> Tensor:
    return pad(rows, (0, 0, 0, 1))
