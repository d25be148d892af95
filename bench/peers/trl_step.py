"""A whole GRPO step beside TRL's GRPOTrainer: the bundled model (shapes V) and questions, 16 prompts × 8 responses of up to 32 tokens, paid by their
majority. Wall time on all cores, both sides in turn; of each run the median step, the first left out. From the repository's root:

    python -m venv V && V/bin/pip install torch torchvision trl pillow && V/bin/python bench/peers/trl_step.py [rounds]
"""
import contextlib, io, json, os, re, subprocess, sys, tempfile, time
from functools import partial
from pathlib import Path
from statistics import median, mode

import datasets, pyarrow.parquet, torch, transformers, trl
from PIL import Image

PROMPTS, SAMPLES, TOKENS = 16, 8, 32


def ours(workers, beta, scratch):
    # Every group is trained on, as there. Prefixes are shared as by default; the preset alone does not.
    settings = f"""run.dir={scratch}/run run.steps=20 eval.enabled=false view.count=1 vote.band_low=0 vote.tie=first objective.skip_flat_groups=false objective.beta={beta}
        optim.learning_rate=1e-6 rollout.temperature=1 rollout.prompts_per_step={PROMPTS} rollout.group_size={SAMPLES} rollout.max_new_tokens={TOKENS}"""
    line = ["target/release/coordinator", "--preset", "digits-grpo", "--workers", str(workers), *(word for s in settings.split() for word in ("--set", s))]
    subprocess.run(line, check=True, capture_output=True)
    return median(json.loads(step)["step_seconds"] for step in Path(scratch, "run/timing.jsonl").read_text().splitlines()[1:])


def majority(completions, **_):
    answers = ["".join(re.findall(r"boxed\{([^}]*)", str(c))[-1:]) for c in completions]
    groups = [answers[i : i + SAMPLES] for i in range(0, len(answers), SAMPLES)]
    return [float(answer == mode(group)) for group in groups for answer in group]


def theirs(beta, scratch):
    ends = []

    class Clock(transformers.TrainerCallback):
        def on_step_end(self, *args, **kwargs):
            ends.append(time.perf_counter())

    asked = lambda row: {"prompt": [{"role": "user", "content": row["problem"].removeprefix("<image>")}], "image": Image.open(io.BytesIO(row["images"][0]["bytes"])).convert("RGB")}
    rows = [asked(row) for row in pyarrow.parquet.read_table("assets/data/unlabelled.parquet").slice(0, 4 * PROMPTS).to_pylist()]
    config = trl.GRPOConfig(scratch, per_device_train_batch_size=PROMPTS * SAMPLES, num_generations=SAMPLES, max_completion_length=TOKENS, beta=beta, max_steps=4,
                            learning_rate=1e-6, use_cpu=True, bf16=False, gradient_checkpointing=False, optim="adamw_torch_fused", save_strategy="no",
                            report_to="none", disable_tqdm=True, model_init_kwargs={"dtype": torch.float32, "attn_implementation": "sdpa"})
    with contextlib.redirect_stdout(sys.stderr):
        trl.GRPOTrainer("assets/model", majority, config, datasets.Dataset.from_list(rows), callbacks=[Clock()]).train()
    return median(b - a for a, b in zip(ends, ends[1:]))


if __name__ == "__main__":
    torch.set_num_threads(len(os.sched_getaffinity(0)))
    print(f"TRL {trl.__version__}, torch {torch.__version__}, {torch.get_num_threads()} cores\n\n| β | workers | Quorum, s | TRL, s | TRL ÷ Quorum |\n|---|---|---|---|---|")
    # One worker has all cores; each further one fetches and checks the weights once more.
    sides = {1: partial(ours, 1), "TRL": theirs, 2: partial(ours, 2)}
    for beta in (0.0, 0.01):
        times = {name: [] for name in sides}
        for turn in range(int(sys.argv[1]) if len(sys.argv) > 1 else 5):
            for name in sides if turn % 2 else reversed(sides):
                with tempfile.TemporaryDirectory() as scratch:
                    times[name].append(sides[name](beta, scratch))
        for workers in (1, 2):
            ratios = [b / a for a, b in zip(times[workers], times["TRL"])]
            print(f"| {beta} | {workers} | {median(times[workers]):.3f} | {median(times['TRL']):.2f} | **{median(ratios):.1f}** [{min(ratios):.1f}, {max(ratios):.1f}] |", flush=True)
