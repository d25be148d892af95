"""The sizes of the benchmark's workload."""

from dataclasses import dataclass

# The first step compiles kernels, so only the others count.
STEPS = 3


@dataclass(frozen=True)
class Size:
    model: str
    prompts: int = 32
    responses: int = 10
    mean_tokens: int = 400
    max_tokens: int = 2048
    has_tiny_layers: bool = False


SIZES = {
    "3B": Size("Qwen2.5-VL-3B-Instruct"),
    "tiny": Size("Qwen2.5-VL-3B-Instruct", prompts=2, responses=2, mean_tokens=4, max_tokens=8, has_tiny_layers=True),
}
