"""Whether a run learns the same when a real server samples, or when sampling runs ahead, as with our own engine in step.

    bench/engines/install.sh vllm target/vllm
    target/vllm/bin/python bench/engines/compare.py vllm lag1 lag2 partial vllm-partial [--adapters]

GRPO on the bundled task, new weights every step. Our own engine evaluates all final weights on the test questions. Prints a table, and fails if a
server's log-probs differ from the learner's by 1e-3 nats in the mean of a step, or if over three seeds the interval of its greedy gain less our own
engine's leaves ±2 points. Started again, it goes on where it was. From the repository's root.
"""
import argparse
import json
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import numpy as np
from safetensors.torch import load_file, save_file

SERVERS = {
    "vllm": "VLLM_TARGET_DEVICE=cpu VLLM_CPU_KVCACHE_SPACE=1 VLLM_CPU_OMP_THREADS_BIND=nobind VLLM_NO_USAGE_STATS=1 {python} -m vllm.entrypoints.cli.main serve {model}"
    " --max-model-len 256 --max-num-seqs 256 --enforce-eager --disable-uvicorn-access-log --limit-mm-per-prompt.image 1",
    "sglang": "SGLANG_USE_CPU_ENGINE=1 {python} -m sglang.launch_server --model-path {model} --device cpu --attention-backend torch_native"
    " --lora-backend torch_native --context-length 256 --max-total-tokens 20000 --log-level warning",
}
# Leases of few prompts, so that responses are under way when the next version comes.
PARTIAL = ["rollout.max_lag=2", "rollout.partial=true", "cluster.prompts_per_lease=4"]
AHEAD = {"lag1": ["rollout.max_lag=1"], "lag2": ["rollout.max_lag=2"], "partial": PARTIAL, "vllm-partial": PARTIAL}
# A quarter of the preset's rate for a quarter of its prompts: at the whole rate seeds differ by more than engines could.
ALL = ["optim.learning_rate=2.5e-5"]
ADAPTERS = ["train.lora.rank=8", "train.lora.alpha=16", "optim.learning_rate=2.5e-4"]
EVALUATION = ["eval.samples=4"]
# Student's t at 97.5 %, by the number of seeds.
T = {1: np.nan, 2: 12.706, 3: 4.303, 4: 3.182, 5: 2.776, 6: 2.571}


def coordinator(args, words, settings=()):
    settings = ["cluster.listen=127.0.0.1:0", "cluster.http=127.0.0.1:0", *settings]
    line = [args.coordinator, *words, "--workers", "1", *(word for s in settings for word in ("--set", s))]
    done = subprocess.run(line, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode:
        sys.exit(f"{shlex.join(map(str, line))}\n{done.stderr}")


def lines(path):
    return [json.loads(line) for line in path.read_text().splitlines()]


def untie(to):
    """The bundled model with an output matrix of its own: on processors vLLM does not renew a tied one (docs/clusters/servers.md)."""
    shutil.copytree("assets/model", to)
    tensors = load_file("assets/model/model.safetensors")
    save_file(tensors | {"lm_head.weight": tensors["model.embed_tokens.weight"].clone()}, to / "model.safetensors", {"format": "pt"})
    config = json.loads((to / "config.json").read_text())
    (to / "config.json").write_text(json.dumps(config | {"tie_word_embeddings": False}))


def accuracy(args, words, file):
    """Greedy, and the mean at temperature 1, in points."""
    if not file.exists():
        coordinator(args, ["eval", *words, "--to", file], EVALUATION)
    return 100 * np.mean([[q["greedy"], q["correct"] / q["samples"]] for q in lines(file)], axis=0)


def run(args, model, arm, seed):
    """Accuracy at the end, and the mean mismatch of each step."""
    folder = args.out / f"{arm}-{'adapters' if args.adapters else 'all'}-{args.steps}x{args.prompts}-{seed}"
    settings = [f"model.path={model}", f"run.dir={folder}", f"run.seed={seed}", f"run.steps={args.steps}", f"rollout.prompts_per_step={args.prompts}"]
    settings += ["view.count=1", "eval.enabled=false", *(ADAPTERS if args.adapters else ALL)]
    words = ["--preset", "digits-grpo", "--continue"]
    settings += AHEAD.get(arm, [])
    if server := SERVERS.get(arm.removesuffix("-partial")):
        launch = server.format(python=shlex.quote(sys.executable), model=shlex.quote(str(model)))
        words += ["--engine-url", f"http://127.0.0.1:{args.port}", "--engine-launch", f"OMP_NUM_THREADS=1 {launch} --dtype float32"]
    if not (folder / "report.json").exists():
        coordinator(args, words, settings)
    return accuracy(args, [folder], folder / "test.jsonl"), [step["mismatch_nats_mean"] for step in lines(folder / "metrics.jsonl")]


def bounds(differences):
    n, mean = len(differences), np.mean(differences)
    half = T[n] * np.std(differences, ddof=min(1, n - 1)) / np.sqrt(n)
    return mean - half, mean + half


def interval(differences):
    return f"{np.mean(differences):+.1f}" + (" [{:.1f}, {:.1f}]".format(*bounds(differences)) if len(differences) > 1 else "")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("arms", nargs="+", choices=[*SERVERS, *AHEAD])
    parser.add_argument("--adapters", action="store_true")
    parser.add_argument("--seeds", type=int, default=3, choices=T)
    parser.add_argument("--steps", type=int, default=40)
    parser.add_argument("--prompts", type=int, default=32, help="of a step, 8 responses each")
    parser.add_argument("--port", type=int, default=8911)
    parser.add_argument("--out", type=Path, default="runs/engines")
    parser.add_argument("--coordinator", default="target/release/coordinator")
    args = parser.parse_args()
    model = (args.out / "model").resolve()
    if not model.exists():
        untie(model)
    base = accuracy(args, ["--preset", "digits-grpo"], args.out / "base.jsonl")
    print("| | greedy gain by seed | less own, 95 % over seeds | gain of the mean at T 1 | less own | mean mismatch, nats |\n|---|---|---|---|---|---|")
    gains = {}
    for arm in ["own", *args.arms]:
        ends, mismatch = zip(*(run(args, model, arm, seed) for seed in range(1, args.seeds + 1)))
        gains[arm] = (np.array(ends) - base).T
        cells = [f"{', '.join(f'{g:+.1f}' for g in its)} | {interval(its - own) if arm != 'own' else ''}" for its, own in zip(gains[arm], gains["own"])]
        mismatch = np.array(mismatch, dtype=float)
        print(f"| {arm} | {' | '.join(cells)} | {np.nanmean(mismatch):.1g} |", flush=True)
        if arm in SERVERS and not np.nanmax(mismatch) < 1e-3:
            sys.exit(f"{arm} and the learner differ by {np.nanmax(mismatch):.1g} nats in the mean of a step: weights do not reach it")
        if arm in SERVERS and args.seeds >= 3 and np.abs(bounds(greedy := gains[arm][0] - gains["own"][0])).max() > 2:
            sys.exit(f"{arm} gains {interval(greedy)} points more than our own engine: that is not within ±2")


if __name__ == "__main__":
    main()
