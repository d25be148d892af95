"""Figures of bench/README.md: what MM-UPT does step by step, on the mixed set and on one that is too hard. From the repository's root, after `xtask miniature`:

    pip install matplotlib && python bench/miniature/curves.py
"""

import json
import subprocess
from pathlib import Path
from statistics import mean

from matplotlib import pyplot

OUT, DATA = Path("runs/miniature/curves"), Path("runs/miniature/data")
STEPS, EVERY = 64, 8
RUNS = {
    "mixed set": ("mixed", []),
    "hard set": ("hard", []),
    "hard, 7 of 8 must agree": ("hard", ["vote.band_low=0.85"]),
    "hard, frozen teacher": ("hard", ["vote.band_low=0.85", "teacher.samples=8"]),
}


def lines(path):
    return [json.loads(line) for line in path.read_text().splitlines()]


def run(data, own):
    """By figure its values over steps. Accuracy is that on the validation set; the rest is a mean over the steps since the last evaluation."""
    folder = OUT / "-".join([data, *own])
    sets = [f"run.dir={folder}", f"run.steps={STEPS}", "optim.schedule=constant", "sentinel.on_trip=note", f"eval.every={EVERY}", "eval.samples=8", "eval.temperature=0.7", "eval.questions=256", *own]
    line = ["--config", "bench/miniature/run.toml", "--data", DATA / f"{data}.parquet", "--test", DATA / "validation.parquet", "--workers", "1", "--continue"]
    if not (folder / "report.json").exists():
        subprocess.run(["target/release/coordinator", *line, *(f"--set={s}" for s in sets)], check=True)
    steps, marks = lines(folder / "metrics.jsonl"), range(0, STEPS + 1, EVERY)
    answers = {at: lines(folder / f"eval-{ {0: 'before', STEPS: 'after'}.get(at, at) }.jsonl") for at in marks}
    trained = lambda key, scale=1: {at: scale * mean(step[key] for step in steps[max(0, at - EVERY) : max(1, at)]) for at in marks}
    held_out = lambda right: {at: 100 * mean(map(right, answers[at])) for at in marks}
    return {
        "agreement, %": trained("agreement_mean", 100),
        "greedy accuracy, %": held_out(lambda answer: answer["greedy"]),
        "pass@8, %": held_out(lambda answer: answer["correct"] > 0),
        "entropy of a group's answers, nats": trained("vote_entropy_mean"),
        "response length, tokens": trained("response_length_mean"),
    }


def draw(name, panels):
    """Panels side by side, each a title and its curves by label; they have one legend."""
    figure, axes = pyplot.subplots(1, len(panels), figsize=(10, 3.2), layout="constrained", sharey=name == "agreement")
    for axis, (title, curves) in zip(axes, panels.items()):
        for label, values in curves.items():
            axis.plot(values.keys(), values.values(), ".-", label=label)
        axis.set(title=title, xlabel="step")
        axis.spines[["top", "right"]].set_visible(False)
    figure.legend(*axes[0].get_legend_handles_labels(), loc="outside lower center", ncols=4, frameon=False)
    figure.savefig(OUT / f"{name}.png", dpi=110)


if __name__ == "__main__":
    runs = {name: run(*how) for name, how in RUNS.items()}
    keys = list(runs["mixed set"])
    draw("agreement", {name: {key: figures[key] for key in keys[:2]} for name, figures in runs.items()})
    draw("steps", {key: {name: figures[key] for name, figures in runs.items()} for key in keys[2:]})
    print("| | " + " | ".join(keys) + " |\n" + "|---" * (len(keys) + 1) + "|")
    for name, figures in runs.items():
        print(f"| {name} | " + " | ".join(f"{figures[key][0]:.3g} → {figures[key][STEPS]:.3g}" for key in keys) + " |")
