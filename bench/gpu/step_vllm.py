"""Times vLLM's sampling alone, in the benchmark's own process and with the log-probs that a trainer needs.

This build of vLLM cannot sample on a CPU, so a rehearsal only checks the options and makes the prompts.
"""

import time
from typing import Any

import torch
from PIL import Image
from sizes import STEPS
from step import MAX_PROMPT_TOKENS, Benchmark, Step
from transformers import AutoTokenizer
from vllm import LLM, EngineArgs, SamplingParams

IMAGE = "<|vision_start|><|image_pad|><|vision_end|>"


def make_prompts(benchmark: Benchmark) -> list[dict[str, Any]]:
    tokenizer = AutoTokenizer.from_pretrained(benchmark.model)
    prompts = []
    for row in benchmark.read_questions():
        chat = [{"role": "user", "content": IMAGE + row["question"]}]
        text = tokenizer.apply_chat_template(chat, tokenize=False, add_generation_prompt=True)
        # Pillow decodes the image only when vLLM reads it.
        prompts.append({"prompt": text, "multi_modal_data": {"image": Image.open(benchmark.folder / row["image"])}})
    return prompts


def main() -> None:
    benchmark = Benchmark("vLLM", __doc__)
    size = benchmark.size
    options = {
        "model": str(benchmark.model),
        "max_model_len": MAX_PROMPT_TOKENS + size.max_tokens,
        "max_num_seqs": size.prompts * size.responses,
        "gpu_memory_utilization": 0.8,
        "limit_mm_per_prompt": {"image": 1, "video": 0},
    }
    sampling = SamplingParams(n=size.responses, temperature=1, max_tokens=size.max_tokens, logprobs=0, detokenize=False)
    prompts = make_prompts(benchmark)
    if not torch.cuda.device_count():
        EngineArgs(**options).create_model_config()
        print(f"vLLM takes the options, and would sample from {prompts[0]}")
        return

    llm = LLM(**options)
    for step in range(STEPS):
        began = time.perf_counter()
        groups = llm.generate(prompts[step * size.prompts : (step + 1) * size.prompts], sampling, use_tqdm=False)
        seconds = time.perf_counter() - began
        tokens = sum(len(response.token_ids) for group in groups for response in group.outputs)
        benchmark.add(Step(response_tokens=tokens, seconds=seconds, sampling=seconds))


if __name__ == "__main__":
    main()
