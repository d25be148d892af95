"""Times a GRPO step of SmolVLM-256M with LoRA in Quorum and in TRL's GRPOTrainer, on all cores of an idle machine.

    pip install torch torchvision trl peft pillow
    python bench/peers/trl_smolvlm.py > trl-smolvlm.csv    # with a release build of `quorum` on the PATH

Both sides compute in f32, describe the same photographs without tiles, and train the same adapters on every response.
The rewards are random, so that no group is left out. They take turns, and the first step of each run does not count.
Quorum runs twice in each round: with an empty cache of image features (cold), and then with the same images again
(warm), as in a second epoch. TRL has no such cache. `tokens` is the mean length of a response.
"""

import argparse
import contextlib
import json
import os
import random
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from statistics import mean, median
from typing import Any

import datasets
import peft
import torch
import transformers
import trl
from PIL import Image

MODEL = "HuggingFaceTB/SmolVLM-256M-Instruct"
QUESTION = "Describe this image in detail."
PROMPTS = 2
RESPONSES = 8
TOKENS = 16
RATE = 1e-6
QUORUM_STEPS = 6
TRL_STEPS = 2


@dataclass
class Timing:
    seconds: float
    tokens: float


def write_questions(scratch: Path) -> list[Path]:
    """Writes a question for each of Quorum's sample images that the steps need. Returns the images."""
    subprocess.run(["quorum", "samples", scratch / "samples"], check=True, capture_output=True)
    images = sorted((scratch / "samples").rglob("*.jpg")) + sorted((scratch / "samples").rglob("*.png"))
    images = images[: PROMPTS * QUORUM_STEPS]
    rows = [{"image": str(image.relative_to(scratch)), "question": QUESTION} for image in images]
    (scratch / "questions.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    return images


def time_quorum(scratch: Path, name: str) -> Timing:
    settings = {
        "run.steps": QUORUM_STEPS,
        "run.epochs": 0,
        "data.tiles": "false",
        "rollout.prompts_per_step": PROMPTS,
        "rollout.group_size": RESPONSES,
        "rollout.max_new_tokens": TOKENS,
        "rollout.temperature": 1,
        "rollout.top_p": 1,
        "rollout.reward": "random",
        "optim.learning_rate": RATE,
        "sentinel.drift": "false",
        "forgetting.check": "false",
        "cache.dir": scratch / "cache",
        "cluster.listen": "127.0.0.1:0",
        "cluster.http": "127.0.0.1:0",
    }
    run = scratch / name
    command = ["quorum", "train", str(scratch / "questions.jsonl"), f"--model={MODEL}", f"--out={run}"]
    command += ["--recipe=mm_upt_lora", "--short-answers", "--workers=1"]
    command += [f"--set={key}={value}" for key, value in settings.items()]
    subprocess.run(command, check=True, stdout=sys.stderr)

    def read_steps(file: str, key: str) -> list[float]:
        return [json.loads(line)[key] for line in (run / file).read_text().splitlines()[1:]]

    seconds = median(read_steps("timing.jsonl", "step_seconds"))
    return Timing(seconds, mean(read_steps("metrics.jsonl", "response_length_mean")))


class StepClock(transformers.TrainerCallback):
    def __init__(self) -> None:
        self.ends: list[float] = []

    def on_step_end(self, *_arguments: Any, **_keywords: Any) -> None:
        self.ends.append(time.perf_counter())


def time_trl(scratch: Path, images: list[Path]) -> Timing:
    lengths: list[int] = []

    def reward_randomly(completion_ids: list[list[int]], **_columns: Any) -> list[float]:
        lengths.extend(map(len, completion_ids))
        return [float(random.random() < 0.5) for _ in completion_ids]

    prompt = [{"role": "user", "content": QUESTION}]
    rows = [{"prompt": prompt, "image": Image.open(image).convert("RGB")} for image in images]
    config = trl.GRPOConfig(
        str(scratch / "trl"),
        per_device_train_batch_size=PROMPTS * RESPONSES,
        num_generations=RESPONSES,
        max_completion_length=TOKENS,
        beta=0,
        max_steps=TRL_STEPS,
        learning_rate=RATE,
        use_cpu=True,
        bf16=False,
        gradient_checkpointing=False,
        optim="adamw_torch_fused",
        save_strategy="no",
        report_to="none",
        disable_tqdm=True,
        model_init_kwargs={"dtype": torch.float32, "attn_implementation": "sdpa"},
    )
    adapters = peft.LoraConfig(r=8, lora_alpha=16, target_modules=r".*text_model.*\.(q_proj|v_proj|down_proj)")
    processor = transformers.AutoProcessor.from_pretrained(MODEL, do_image_splitting=False, padding_side="left")
    clock = StepClock()
    with contextlib.redirect_stdout(sys.stderr):
        trainer = trl.GRPOTrainer(
            MODEL,
            reward_randomly,
            config,
            datasets.Dataset.from_list(rows),
            processing_class=processor,
            peft_config=adapters,
            callbacks=[clock],
        )
        trainer.train()
    return Timing(median(end - start for start, end in pairwise(clock.ends)), mean(lengths))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    arguments = parser.parse_args()
    torch.set_num_threads(len(os.sched_getaffinity(0)))
    print(f"TRL {trl.__version__}, torch {torch.__version__}, {torch.get_num_threads()} cores", file=sys.stderr)

    print("round,cache,quorum_seconds,trl_seconds,speedup,quorum_tokens,trl_tokens")
    for turn in range(1, arguments.rounds + 1):
        with tempfile.TemporaryDirectory() as folder:
            scratch = Path(folder)
            images = write_questions(scratch)
            ours = {cache: time_quorum(scratch, cache) for cache in ("cold", "warm")}
            theirs = time_trl(scratch, images)
        for cache, timing in ours.items():
            seconds = f"{timing.seconds:.2f},{theirs.seconds:.2f},{theirs.seconds / timing.seconds:.1f}"
            print(f"{turn},{cache},{seconds},{timing.tokens:.1f},{theirs.tokens:.1f}", flush=True)


if __name__ == "__main__":
    main()
