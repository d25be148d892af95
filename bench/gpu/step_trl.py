"""Times GRPO steps of TRL with vLLM on the same card, at its fastest settings.

The weights and Adam's moments are bf16, activations are kept, and the layers use Liger's kernels and FlashAttention.
TRL makes no pass for the old log-probs. Without a GPU, transformers samples instead of vLLM.
"""

import os
import random
import time
from collections import defaultdict
from typing import Any

import datasets
import peft
import torch
import transformers
import trl
from sizes import STEPS
from step import (
    KL_WEIGHT,
    LEARNING_RATE,
    LORA_RANK,
    LORA_TARGETS,
    MAX_PROMPT_TOKENS,
    Benchmark,
    Step,
)
from trl_attention import use_flash_attention

HAS_GPU = torch.cuda.is_available()
# The most responses whose activations fit an H200 if all are of the greatest length.
MICRO_BATCH = 8
# This holds vLLM's weights, and a cache for all responses of a step.
VLLM_SHARE = 0.22


def read_clock() -> float:
    if HAS_GPU:
        torch.cuda.synchronize()
    return time.perf_counter()


class Clock(transformers.TrainerCallback):
    def __init__(self, benchmark: Benchmark) -> None:
        self.benchmark = benchmark
        self.seconds: dict[str, float] = defaultdict(float)
        self.tokens = 0
        self.step_began = 0.0
        self.update_began = 0.0

    def time_calls(self, owner: object, method: str) -> None:
        untimed = getattr(owner, method)

        def call(*arguments: object, **options: object) -> object:
            began = read_clock()
            result = untimed(*arguments, **options)
            self.seconds[method] += read_clock() - began
            return result

        setattr(owner, method, call)

    def reward_randomly(self, completion_ids: list[list[int]], **_: object) -> list[float]:
        self.tokens = sum(map(len, completion_ids))
        return [random.random() for _ in completion_ids]

    def on_step_begin(self, *_: object, **__: object) -> None:
        self.seconds.clear()
        self.step_began = read_clock()

    def on_pre_optimizer_step(self, *_: object, **__: object) -> None:
        self.update_began = read_clock()

    def on_step_end(self, *_: object, **__: object) -> None:
        ended = read_clock()
        sampling = self.seconds["_generate"]
        sampling_and_reference = self.seconds["_generate_and_score_completions"]
        step = Step(
            response_tokens=self.tokens,
            seconds=ended - self.step_began,
            sampling=sampling,
            reference=sampling_and_reference - sampling,
            forward_backward=self.update_began - self.step_began - sampling_and_reference,
            optimizer=ended - self.update_began,
        )
        self.benchmark.add(step)
        if HAS_GPU:
            print(f"tensors have taken at most {torch.cuda.max_memory_allocated() / 2**30:.1f} GiB of the GPU")


def make_config(benchmark: Benchmark) -> Any:
    size = benchmark.size
    micro_batch = MICRO_BATCH if HAS_GPU else size.responses
    return trl.GRPOConfig(
        str(benchmark.folder / "trl"),
        max_steps=STEPS,
        per_device_train_batch_size=micro_batch,
        gradient_accumulation_steps=size.prompts * size.responses // micro_batch,
        num_generations=size.responses,
        max_completion_length=size.max_tokens,
        beta=KL_WEIGHT,
        learning_rate=LEARNING_RATE,
        optim="adamw_torch_fused",
        model_init_kwargs={"dtype": torch.bfloat16 if HAS_GPU else torch.float32},
        bf16=HAS_GPU,
        use_cpu=not HAS_GPU,
        gradient_checkpointing=False,
        pad_to_multiple_of=None,
        use_liger_kernel=HAS_GPU,
        use_vllm=HAS_GPU,
        vllm_gpu_memory_utilization=VLLM_SHARE,
        vllm_max_model_length=MAX_PROMPT_TOKENS + size.max_tokens,
        # Beside the gradients and moments of all weights, the activations need vLLM's memory too.
        vllm_enable_sleep_mode=not benchmark.has_lora,
        vllm_importance_sampling_correction=False,
        save_strategy="no",
        report_to="none",
        logging_steps=1,
        disable_tqdm=True,
    )


def load_questions(benchmark: Benchmark) -> Any:
    rows = []
    for row in benchmark.read_questions():
        prompt = [{"role": "user", "content": row["question"]}]
        rows.append({"prompt": prompt, "image": str(benchmark.folder / row["image"])})
    return datasets.Dataset.from_list(rows).cast_column("image", datasets.Image())


def main() -> None:
    # Micro-batches grow through a step, which would otherwise fragment the memory.
    os.environ["PYTORCH_ALLOC_CONF"] = "expandable_segments:True"
    benchmark = Benchmark("TRL", __doc__)
    clock = Clock(benchmark)
    targets = rf".*language_model.*\.({'|'.join(LORA_TARGETS)})"
    trainer = trl.GRPOTrainer(
        str(benchmark.model),
        clock.reward_randomly,
        make_config(benchmark),
        load_questions(benchmark),
        peft_config=peft.LoraConfig(r=LORA_RANK, target_modules=targets) if benchmark.has_lora else None,
        callbacks=[clock],
    )
    if HAS_GPU:
        for model in filter(None, [trainer.model, trainer.ref_model]):
            use_flash_attention(model)
    clock.time_calls(trainer, "_generate")
    clock.time_calls(trainer, "_generate_and_score_completions")
    trainer.train()


if __name__ == "__main__":
    main()
