"""A reward for benchmarks of speed, under which no group is left out of training."""

import random
from typing import Any


def reward_randomly(completions: list[Any], **_columns: Any) -> list[float]:
    return [random.random() for _ in completions]
