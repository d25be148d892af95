"""Counts the work of scoring and training in one step, for Quorum and for EasyR1. These are counts, and no timings.

    python3 bench/counts/easyr1.py > bench/results/easyr1-counts.csv

Quorum's side is its torch backend, unchanged. EasyR1's side is the same transformers model under the same sharding,
with the passes that `verl/workers/actor/dp_actor.py` of EasyR1 945960a makes under its `examples/config.yaml`:

- Each response has its own copy of the prompt and of the image.
- Every token gets logits, which stay in bf16 and are read once.
- The old log-probs always take a pass of their own.
- A micro-batch has 4,096 tokens in training and 8,192 in scoring. Here it is rounded up to whole responses.

Both sides use checkpointing and the same adapters. The sums are over all ranks, and omit sampling and the optimiser.
"""

import csv
import math
import sys
from collections import Counter
from dataclasses import dataclass
from typing import Any

import torch
from hollow import count_work
from quorum_torch.batch import MicroBatch
from quorum_torch.policy import Policy
from rank import Prompt, Rank, Setup
from torch import Tensor

GROUP_SIZE = 10
RESPONSE_TOKENS = 330
QUORUM_TOKENS = 8192
EASYR1_TRAINING_TOKENS = 4096
EASYR1_SCORING_TOKENS = 8192
PATCHES_PER_TOKEN = 4


@dataclass(frozen=True)
class Run:
    setup: Setup
    prompt: Prompt
    prompts_per_step: int
    gradient_batches: int
    has_reference: bool


@dataclass(frozen=True)
class Passes:
    """How often a step goes over its responses, and in which micro-batches."""

    count: int
    train: bool
    packs_per_batch: int
    responses_per_pack: int


RUNS = {
    "paper": Run(Setup("qwen2.5-vl-7b", lora=False, ranks=8), Prompt(80, [[1, 32, 44]]), 512, 4, has_reference=True),
    "3b-lora": Run(Setup("qwen2.5-vl-3b", lora=True), Prompt(60, [[1, 72, 96]]), 8, 1, has_reference=False),
}


class FusedLogProbs(torch.autograd.Function):
    """Moves the bytes of flash-attn's cross-entropy, whose backward pass overwrites the logits."""

    @staticmethod
    def forward(context: Any, logits: Tensor) -> Tensor:
        context.save_for_backward(logits)
        return logits.sum(1)

    @staticmethod
    def backward(context: Any, gradient: Tensor) -> Tensor:
        return context.saved_tensors[0].mul_(gradient.unsqueeze(1))


class EasyR1Policy(Policy):
    def forward(self, batch: MicroBatch) -> tuple[Tensor, None]:
        hidden = self.model.model(**batch.inputs, use_cache=False).last_hidden_state
        logits = self.model.lm_head(hidden.squeeze(0)).div_(self.settings.temperature)
        return FusedLogProbs.apply(logits), None


def count_prompt_tokens(prompt: Prompt) -> int:
    return prompt.text_tokens + math.prod(prompt.grids[0]) // PATCHES_PER_TOKEN


def plan_quorum(run: Run) -> list[Passes]:
    tower_tokens = math.prod(run.prompt.grids[0]) // PATCHES_PER_TOKEN
    packs = max(1, QUORUM_TOKENS // (count_prompt_tokens(run.prompt) + tower_tokens + GROUP_SIZE * RESPONSE_TOKENS))
    scorings = run.has_reference + (run.gradient_batches > 1)
    return [Passes(scorings, False, packs, GROUP_SIZE), Passes(1, True, packs, GROUP_SIZE)]


def plan_easyr1(run: Run) -> list[Passes]:
    tokens = count_prompt_tokens(run.prompt) + RESPONSE_TOKENS
    return [
        Passes(run.has_reference + 1, False, math.ceil(EASYR1_SCORING_TOKENS / tokens), 1),
        Passes(1, True, math.ceil(EASYR1_TRAINING_TOKENS / tokens), 1),
    ]


def count_step(run: Run, policy_class: Any, plan: list[Passes]) -> dict[str, int]:
    """Counts one micro-batch of each kind, and multiplies."""
    totals: Counter[str] = Counter()
    with count_work() as counter:
        rank = Rank(run.setup, policy_class=policy_class)
        for passes in (passes for passes in plan if passes.count):
            pack = rank.make_pack(run.prompt, [RESPONSE_TOKENS] * passes.responses_per_pack)
            # Most micro-batches follow another one, and add to its gradient.
            for _ in range(2):
                counts = counter.restart()
                rank.run_pass([pack] * passes.packs_per_batch, train=passes.train)
            responses = passes.count * run.prompts_per_step * GROUP_SIZE
            batches = responses / (passes.packs_per_batch * passes.responses_per_pack)
            totals["arithmetic_tflop"] += round(batches * (counts.products + counts.attention) / 1e12)
            totals["memory_traffic_gb"] += round(batches * counts.traffic / 1e9)
            totals["collectives_gb"] += round(batches * sum(size for _, size in counts.collectives) / 1e9)
    return totals


def main() -> None:
    table = csv.writer(sys.stdout, lineterminator="\n")
    table.writerow(["run", "count", "quorum", "easyr1", "ratio"])
    for name, run in RUNS.items():
        ours = count_step(run, Policy, plan_quorum(run))
        theirs = count_step(run, EasyR1Policy, plan_easyr1(run))
        for key, count in theirs.items():
            table.writerow([name, key, ours[key], count, f"{ours[key] / count:.2f}" if count else ""])


if __name__ == "__main__":
    main()
