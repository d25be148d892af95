"""The vLLM side of `quorum-bench decode`: f32 or bf16, one thread, the engine in this process and without HTTP, processor time. One JSON line.

    bench/engines/install.sh vllm V && V/bin/python bench/peers/vllm_speed.py L [repeats] [bf16]
"""
import os, sys
os.environ.update(VLLM_TARGET_DEVICE="cpu", VLLM_CPU_KVCACHE_SPACE="2", VLLM_CPU_OMP_THREADS_BIND="nobind", VLLM_ENABLE_V1_MULTIPROCESSING="0",
                  VLLM_NO_USAGE_STATS="1", VLLM_LOGGING_LEVEL="ERROR")
from torch_speed import HERE, measure, torch
import psutil, vllm

if __name__ == "__main__":
    name, repeats = sys.argv[1], int(sys.argv[2]) if len(sys.argv) > 2 else 3
    engine = vllm.LLM(os.path.join(HERE, "..", "configs", name), load_format="dummy", skip_tokenizer_init=True, dtype="bfloat16" if "bf16" in sys.argv else "float32",
                      max_model_len=128, enforce_eager=True, enable_prefix_caching=False, distributed_executor_backend="uni")
    prompts = [{"prompt_token_ids": ids} for ids in torch.randint(0, 500, (64, 32)).tolist()]
    # With the log-prob of each token, as ours.
    sampling = vllm.SamplingParams(max_tokens=48, ignore_eos=True, detokenize=False, logprobs=0)
    family = [psutil.Process(), *psutil.Process().children(recursive=True)]
    clock = lambda: sum(sum(process.cpu_times()[:2]) for process in family)
    measure("decode", name, 64 * 48, repeats, lambda: engine.generate(prompts, sampling, use_tqdm=False), f"vllm {vllm.__version__}", clock)
