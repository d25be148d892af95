"""FlashAttention for TRL's model, through PyTorch's copy of that kernel.

With a network, one would name a kernel on the hub. transformers' default is much slower: it calls the tower's attention
once for each window, and gives the decoder's a mask, for which TRL pads to multiples of 128.
"""

from typing import Any

from torch import Tensor
from torch.nn.attention import SDPBackend, sdpa_kernel
from torch.nn.attention.varlen import varlen_attn
from torch.nn.functional import scaled_dot_product_attention
from transformers import AttentionInterface

# PyTorch gives a row without a window to cuDNN, which builds a plan for each new shape.
WHOLE_WINDOW = (1 << 30, 1 << 30)


def attend_in_text(_module: object, q: Tensor, k: Tensor, v: Tensor, *_: object, **given: Any) -> tuple[Tensor, None]:
    """The prompts have one length, so all padding follows the responses, and a causal kernel needs no mask."""
    with sdpa_kernel(SDPBackend.FLASH_ATTENTION):
        result = scaled_dot_product_attention(q, k, v, is_causal=True, scale=given["scaling"], enable_gqa=True)
    return result.transpose(1, 2), None


def attend_in_tower(_module: object, q: Tensor, k: Tensor, v: Tensor, **given: Any) -> tuple[Tensor, None]:
    rows = [tensor.squeeze(0).transpose(0, 1) for tensor in (q, k, v)]
    bounds = given["cu_seq_lens_q"]
    longest = int(given["max_length_q"])
    return varlen_attn(*rows, bounds, bounds, longest, longest, scale=given["scaling"], window_size=WHOLE_WINDOW), None


def use_flash_attention(model: Any) -> None:
    AttentionInterface.register("unmasked", attend_in_text)
    # The tower passes its windows' bounds only to an implementation with "flash" in its name.
    AttentionInterface.register("flash_windows", attend_in_tower)
    model.config.text_config._attn_implementation = "unmasked"
    if model.device.type == "cuda":
        model.config.vision_config._attn_implementation = "flash_windows"
