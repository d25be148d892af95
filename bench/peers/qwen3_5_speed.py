"""Our engine against transformers on four layers of Qwen3.5-0.8B, on one thread in f32, and its memory by length.

    python bench/peers/qwen3_5_speed.py [--bench target/release/quorum-bench] [--rounds 3]

Training is forward, backward and AdamW on one sequence, so nothing is shared. Decoding is 8 samples of 48 tokens for
one prompt. The vocabulary is small, so that the layers decide. Times are CPU seconds of alternating rounds.
"""

import argparse
import json
import statistics
import subprocess
import time
from typing import Any

import torch
import transformers

# The tokens of the tiny image that quorum-bench puts before the text.
IMAGE = 6


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bench", default="target/release/quorum-bench")
    parser.add_argument("--rounds", type=int, default=3)
    args = parser.parse_args()

    def ours(*words: str) -> Any:
        return json.loads(subprocess.check_output([args.bench, *words, "--config=Q35", "--repeats=1"], timeout=1800))

    # First, because a child's peak starts at its parent's size.
    for length in (256, 1408, 2560):
        print(f"{length} tokens: {ours('train', f'--length={length - IMAGE}')['peak_rss_mb']:.0f} MiB", flush=True)
    torch.set_num_threads(1)
    model = transformers.Qwen3_5ForCausalLM(transformers.AutoConfig.from_pretrained("bench/configs/Q35").text_config)
    optimizer = torch.optim.AdamW(model.parameters(), lr=1e-6, fused=True)
    ids = torch.randint(500, (1, 256))

    def train() -> None:
        model(ids, labels=ids, use_cache=False).loss.backward()
        torch.nn.utils.clip_grad_norm_(model.parameters(), 1.0)
        optimizer.step()
        optimizer.zero_grad()

    def decode() -> None:
        model.eval().generate(ids[:, : 32 + IMAGE], do_sample=True, top_k=0, num_return_sequences=8, max_new_tokens=48)

    for theirs, flags in [(train, [f"--length={256 - IMAGE}"]), (decode, ["--rows=8", "--group=8"])]:
        theirs()
        ratios = []
        for _ in range(args.rounds):
            start = time.process_time()
            theirs()
            ratios.append(1e3 * (time.process_time() - start) / ours(theirs.__name__, *flags)["cpu_ms_median"])
        spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
        print(f"{theirs.__name__}: {statistics.median(ratios):.2f} times as fast ({spread})", flush=True)


if __name__ == "__main__":
    main()
