"""The plain command, `quorum train DATA --model M`, on six tasks, with `quorum` and `quorum-bench` on the PATH.

    python3 bench/plain/run.py DATA [TASK ...]

DATA has the folders `grocery`, `scienceqa` and `chartqa`, each with `train.jsonl` and `test.jsonl`. The questions are
bare, and a run gets neither labels nor the test. Afterwards `quorum eval` grades the greedy answers of the start model
with the bare question, of the start model with the chosen prompt, and of the model that `export` takes. Intervals are
95 % bootstrap intervals over the questions, paired.

With --prompts, the start model also answers with every instruction that a trial tries. The same command resumes, and
writes all results so far to OUT/plain.csv.
"""

import argparse
import csv
import json
import os
import random
import resource
import subprocess
import sys
import tomllib
from dataclasses import dataclass
from pathlib import Path
from statistics import mean
from typing import Any

SMOLVLM = "HuggingFaceTB/SmolVLM-256M-Instruct"
MINIATURE = str(Path(__file__).resolve().parents[2] / "assets/miniature-model")
INSTRUCTIONS = [
    "Give a very brief answer.",
    "Answer the question using a single word or phrase.",
    "Short answer:",
    "Use as few words as possible in the answer, and leave out all units.",
]
LETTER_INSTRUCTION = "Answer with the letter."
BARE_FRUIT_QUESTION = "Which fruit or vegetable is this?"
DECLINED = 3
RESAMPLES = 10_000
ENVIRONMENT = os.environ | {"QUORUM_SET": "cluster.listen=127.0.0.1:0;cluster.http=127.0.0.1:0"}


@dataclass(frozen=True)
class Task:
    model: str
    source: str
    train_rows: int
    test_rows: int


TASKS = {
    "digits": Task(MINIATURE, "digits", 2048, 2048),
    "word-problems": Task("HuggingFaceTB/SmolLM2-135M-Instruct", "word-problems", 256, 256),
    "photographs": Task(SMOLVLM, "grocery", 256, 200),
    "photographs-500m": Task("HuggingFaceTB/SmolVLM-500M-Instruct", "grocery", 128, 128),
    "scienceqa": Task(SMOLVLM, "scienceqa", 128, 128),
    "chartqa": Task(SMOLVLM, "chartqa", 32, 64),
}


def locate_files(source: str, data: Path, out: Path) -> tuple[Path, Path]:
    """The training and the test questions of a source, which are generated if necessary."""
    if source == "digits":
        command = ["quorum", "config", "--json", "--preset=digits-mm-upt"]
        subprocess.run(["quorum", "plan", "--preset=digits-mm-upt"], check=True, capture_output=True)
        config = json.loads(subprocess.run(command, check=True, capture_output=True).stdout)
        return Path(config["data"]["train"]), Path(config["data"]["test"])
    folder = data / source
    if source == "word-problems":
        folder = out / "word-problems-data"
        subprocess.run(["quorum-bench", "word-problems", f"--out={folder}"], check=True, stdout=sys.stderr)
    return folder / "train.jsonl", folder / "test.jsonl"


def write_sample(source: Path, to: Path, count: int, *, labelled: bool) -> None:
    """Writes a seeded sample of the rows, with bare questions."""
    rows = [json.loads(line) for line in source.read_text().splitlines()]
    kept = ["image", "question", "problem", "choices"] + (["answer"] if labelled else [])
    lines = []
    for row in random.Random(0).sample(rows, count):
        if not row.get("image", "data:").startswith("data:"):
            row["image"] = str((source.parent / row["image"]).resolve())
        if row.get("question", "").startswith(BARE_FRUIT_QUESTION):
            row["question"] = BARE_FRUIT_QUESTION
        lines.append(json.dumps({key: row[key] for key in kept if key in row}) + "\n")
    to.write_text("".join(lines))


def count_cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def read_cpu_seconds(process: int) -> float:
    """Those of a running process and of the children that it has waited for."""
    fields = Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()
    return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")


def train(folder: Path, model: str) -> dict[str, Any]:
    """Runs the plain command once. The CPU times are those of the attempt that finished."""
    result = folder / "train.json"
    if not result.exists():
        began = count_cpu_seconds()
        command = ["quorum", "train", "train.jsonl", f"--model={model}", "--out=run", "--continue"]
        trial_seconds = 0.0
        with subprocess.Popen(command, cwd=folder, env=ENVIRONMENT, stderr=subprocess.PIPE, text=True) as process:
            for line in process.stderr or []:
                if line.startswith("machine: "):
                    trial_seconds = read_cpu_seconds(process.pid)
                print(line, end="", file=sys.stderr)
        if process.returncode not in (0, DECLINED):
            raise subprocess.CalledProcessError(process.returncode, command)
        seconds = {"trial_seconds": round(trial_seconds), "run_seconds": round(count_cpu_seconds() - began)}
        result.write_text(json.dumps(seconds))
    return dict(json.loads(result.read_text()))


def score(folder: Path, name: str, step: int, suffix: str | None = None) -> list[float]:
    """Whether the greedy answer to each test question is right, with the run's prompt or with this suffix."""
    result = folder / f"{name}.jsonl"
    if not result.exists():
        command = ["quorum", "eval", "run", f"--step={step}", "--test=test.jsonl", f"--to={result.name}"]
        command += ["--set=eval.samples=1", "--set=view.rotate_options=false"]
        command += [] if suffix is None else [f"--set=data.suffix={suffix}"]
        subprocess.run(command, check=True, cwd=folder, env=ENVIRONMENT, stdout=sys.stderr)
    return [float(json.loads(line)["greedy"]) for line in result.read_text().splitlines()]


def compare(name: str, before: list[float], after: list[float]) -> dict[str, float]:
    changes = [new - old for old, new in zip(before, after, strict=True)]
    draw = random.Random(0)
    means = sorted(sum(draw.choices(changes, k=len(changes))) / len(changes) for _ in range(RESAMPLES))
    shares = {"gain": mean(changes), "low": means[RESAMPLES // 40], "high": means[-RESAMPLES // 40]}
    return {f"{name}_{key}": round(100 * share, 1) for key, share in shares.items()}


def measure(name: str, data: Path, out: Path, *, all_prompts: bool) -> dict[str, Any]:
    task = TASKS[name]
    folder = out / name
    folder.mkdir(parents=True, exist_ok=True)
    train_file, test_file = locate_files(task.source, data, out)
    write_sample(train_file, folder / "train.jsonl", task.train_rows, labelled=False)
    write_sample(test_file, folder / "test.jsonl", task.test_rows, labelled=True)
    seconds = train(folder, task.model)

    report_file = folder / "run/report.json"
    report = json.loads(report_file.read_text()) if report_file.exists() else {}
    step = report.get("export_step") or 0
    settings = tomllib.loads((folder / "run/config.resolved.toml").read_text())
    suffix = settings["data"]["suffix"]
    prompted = score(folder, "prompted", 0)
    bare = score(folder, "bare", 0, "") if suffix else prompted
    trained = score(folder, "trained", step) if step else prompted
    tried = [bare, prompted]
    if all_prompts and suffix != "method":
        instructions = INSTRUCTIONS + [LETTER_INSTRUCTION] * (task.source == "scienceqa")
        others = [(at, f"\n{text}") for at, text in enumerate(instructions) if f"\n{text}" != suffix]
        tried += [score(folder, f"instruction-{at}", 0, text) for at, text in others]

    accuracies = {"bare": bare, "prompted": prompted, "trained": trained}
    return {
        "task": name,
        "train_rows": task.train_rows,
        "test_rows": len(prompted),
        "result": "declined" if not report else "trained" if step else "stopped",
        "instruction": suffix.strip(),
        "tiles": settings["data"]["max_tiles"] or ("all" if settings["data"]["tiles"] else 1),
        "views": settings["teacher"]["views"],
        **{key: round(100 * mean(scores), 1) for key, scores in accuracies.items()},
        **compare("prompt", bare, prompted),
        **compare("training", prompted, trained),
        "best_prompt": round(100 * max(map(mean, tried)), 1) if all_prompts else "",
        **seconds,
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("data", type=Path)
    parser.add_argument("tasks", nargs="*", default=list(TASKS), metavar="TASK", help=", ".join(TASKS))
    parser.add_argument("--prompts", action="store_true", help="also test every instruction")
    parser.add_argument("--out", type=Path, default=Path("runs/plain"))
    arguments = parser.parse_args()
    out = arguments.out.resolve()
    for name in arguments.tasks:
        row = measure(name, arguments.data.resolve(), out, all_prompts=arguments.prompts)
        (out / name / "result.json").write_text(json.dumps(row))
        print(row, flush=True)

    files = [out / name / "result.json" for name in TASKS]
    rows = [json.loads(file.read_text()) for file in files if file.exists()]
    with (out / "plain.csv").open("w") as file:
        table = csv.DictWriter(file, rows[0].keys(), lineterminator="\n")
        table.writeheader()
        table.writerows(rows)


if __name__ == "__main__":
    main()
