"""Times a GRPO step of SmolVLM-256M with LoRA beside TRL and transformers, on all cores of an idle machine.

    pip install torch torchvision trl peft pillow
    python bench/peers/trl_smolvlm.py > trl-smolvlm.csv    # with a release build of `quorum` on the PATH

All sides describe the same photographs without tiles, and train the same adapters on every response. The rewards are
random, so that no group is left out. The sides take turns. Each round has three rows:

    new images      Quorum's step with an empty cache of image features, beside a step of TRL's GRPOTrainer
    cached images   Quorum's step on the same images again, as in a second epoch; TRL has no such cache
    training        the forward and backward passes of that step, beside the decoder's alone in transformers

The peers get the type (f32 or bf16) and the micro-batch that are fastest on this machine, and keep their activations.
"""

import argparse
import contextlib
import os
import sys
import tempfile
import time
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import mean
from typing import Any

import datasets
import peft
import torch
import transformers
import trl
from PIL import Image
from random_reward import reward_randomly
from smolvlm_step import (
    QUESTION,
    RATE,
    Workload,
    check_length,
    time_quorum,
    write_workload,
)

PROMPTS = 2
RESPONSES = 8
MICRO_BATCHES = [1, 2, 4, 8]
MESSAGES = [{"role": "user", "content": [{"type": "image"}, {"type": "text", "text": QUESTION}]}]


@dataclass
class PeerSettings:
    dtype: torch.dtype
    micro_batch: int


def make_adapters() -> peft.LoraConfig:
    return peft.LoraConfig(r=8, lora_alpha=16, target_modules=r".*text_model.*\.(q_proj|v_proj|down_proj)")


def load_processor(workload: Workload) -> Any:
    return transformers.AutoProcessor.from_pretrained(workload.model, do_image_splitting=False, padding_side="left")


class Decoder:
    """The model in transformers, trained on random tokens. No image is encoded."""

    def __init__(self, workload: Workload, dtype: torch.dtype) -> None:
        processor = load_processor(workload)
        text = processor.apply_chat_template(MESSAGES, add_generation_prompt=True)
        prompt = processor(text=text, images=[Image.open(workload.images[0]).convert("RGB")])
        self.prompt_tokens = len(prompt["input_ids"][0])
        model = transformers.AutoModelForImageTextToText.from_pretrained(
            workload.model, dtype=dtype, attn_implementation="sdpa"
        )
        self.model = peft.get_peft_model(model, make_adapters())

    def time_passes(self, rows: int, tokens: int, micro_batch: int) -> float:
        ids = torch.randint(100, 40_000, (rows, self.prompt_tokens + tokens))
        start = time.perf_counter()
        for batch in ids.split(micro_batch):
            logits = self.model(input_ids=batch[:, :-1], logits_to_keep=tokens, use_cache=False).logits
            torch.nn.functional.cross_entropy(logits.flatten(0, 1), batch[:, -tokens:].flatten()).backward()
        return time.perf_counter() - start


def choose_settings(workload: Workload) -> PeerSettings:
    """The type is tried on one short row, because bf16 is many times slower on a CPU that lacks its instructions."""
    decoders = {dtype: Decoder(workload, dtype) for dtype in (torch.float32, torch.bfloat16)}
    by_type = {dtype: min(decoder.time_passes(1, 16, 1) for _ in range(2)) for dtype, decoder in decoders.items()}
    dtype = min(by_type, key=by_type.__getitem__)
    by_size = {size: decoders[dtype].time_passes(RESPONSES, workload.tokens, size) for size in MICRO_BATCHES}
    print(f"seconds by type: {by_type}; by micro-batch: {by_size}", file=sys.stderr)
    return PeerSettings(dtype, min(by_size, key=by_size.__getitem__))


def time_transformers(workload: Workload, settings: PeerSettings) -> float:
    decoder = Decoder(workload, settings.dtype)
    decoder.time_passes(settings.micro_batch, workload.tokens, settings.micro_batch)
    return decoder.time_passes(PROMPTS * RESPONSES, workload.tokens, settings.micro_batch)


class StepClock(transformers.TrainerCallback):
    def __init__(self) -> None:
        self.start = 0.0
        self.seconds = 0.0

    def on_step_begin(self, *_arguments: Any, **_keywords: Any) -> None:
        self.start = time.perf_counter()

    def on_step_end(self, *_arguments: Any, **_keywords: Any) -> None:
        self.seconds = time.perf_counter() - self.start


def time_trl(workload: Workload, settings: PeerSettings, folder: Path) -> float:
    lengths: list[int] = []

    def reward(completion_ids: list[list[int]], **_columns: Any) -> list[float]:
        lengths.extend(map(len, completion_ids))
        return reward_randomly(completion_ids)

    prompt = [{"role": "user", "content": QUESTION}]
    rows = [{"prompt": prompt, "image": Image.open(image).convert("RGB")} for image in workload.images]
    config = trl.GRPOConfig(
        str(folder),
        per_device_train_batch_size=settings.micro_batch,
        gradient_accumulation_steps=PROMPTS * RESPONSES // settings.micro_batch,
        num_generations=RESPONSES,
        max_completion_length=workload.tokens,
        generation_kwargs={"min_new_tokens": workload.tokens},
        beta=0,
        max_steps=1,
        learning_rate=RATE,
        use_cpu=True,
        bf16=settings.dtype == torch.bfloat16,
        gradient_checkpointing=False,
        optim="adamw_torch_fused",
        save_strategy="no",
        report_to="none",
        disable_tqdm=True,
        model_init_kwargs={"dtype": settings.dtype, "attn_implementation": "sdpa"},
    )
    clock = StepClock()
    with contextlib.redirect_stdout(sys.stderr):
        trainer = trl.GRPOTrainer(
            str(workload.model),
            reward,
            config,
            datasets.Dataset.from_list(rows),
            processing_class=load_processor(workload),
            peft_config=make_adapters(),
            callbacks=[clock],
        )
        trainer.train()
    check_length("TRL", mean(lengths), workload)
    return clock.seconds


def compare(tokens: int, rounds: int, scratch: Path) -> None:
    workload = write_workload(scratch, PROMPTS, RESPONSES, tokens)
    settings = choose_settings(workload)
    peer_type = str(settings.dtype).removeprefix("torch.")
    time_trl(replace(workload, tokens=2), settings, scratch / "warm-up")
    for turn in range(1, rounds + 1):
        folder = scratch / f"round-{turn}"
        cold = time_quorum(workload, folder / "cold", folder / "cache")
        warm = time_quorum(workload, folder / "warm", folder / "cache")
        transformers_seconds = time_transformers(workload, settings)
        trl_seconds = time_trl(workload, settings, folder / "trl")

        for part, ours, peer, theirs in [
            ("new images", cold.whole, "TRL", trl_seconds),
            ("cached images", warm.whole, "TRL", trl_seconds),
            ("training", warm.training, "transformers", transformers_seconds),
        ]:
            cells = f"{tokens},{turn},{part},{ours:.2f},{peer},{peer_type},{settings.micro_batch},{theirs:.2f}"
            print(f"{cells},{theirs / ours:.2f}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--tokens", type=int, nargs="+", default=[16, 256], help="the lengths of the responses")
    parser.add_argument("--rounds", type=int, default=3)
    arguments = parser.parse_args()
    torch.set_num_threads(len(os.sched_getaffinity(0)))
    versions = f"TRL {trl.__version__}, transformers {transformers.__version__}, torch {torch.__version__}"
    print(f"{versions}, {torch.get_num_threads()} cores", file=sys.stderr)

    print("tokens,round,part,quorum_seconds,peer,peer_type,peer_micro_batch,peer_seconds,speedup")
    for tokens in arguments.tokens:
        with tempfile.TemporaryDirectory() as folder:
            compare(tokens, arguments.rounds, Path(folder))


if __name__ == "__main__":
    main()
