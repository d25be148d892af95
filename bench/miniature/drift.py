"""Tries the check for drift on the tiny models, with `quorum` on the PATH, after `xtask miniature`.

    python3 bench/miniature/drift.py tuning    # the runs that its limits were chosen on
    python3 bench/miniature/drift.py test      # 30 runs on three tasks, at rates from safe to ruinous
    python3 bench/miniature/drift.py cost      # the preset `digits-mm-upt` with and without it, on an idle machine

No run learns from labels or stops early. Labels only measure the greedy accuracy of each saved step. The same command
resumes, and writes all runs to OUT/drift-PART.csv.
"""

import argparse
import csv
import json
import statistics
import subprocess
import tempfile
from dataclasses import asdict, dataclass
from pathlib import Path

DATA = "runs/miniature/data"
FREE_PORTS = ["cluster.listen=127.0.0.1:0", "cluster.http=127.0.0.1:0"]
COMMON = [*FREE_PORTS, "optim.schedule=constant", "eval.samples=1", "eval.questions=512", "sentinel.on_trip=note"]
VIEWS = ["view.count=8", "view.shift=0.027", "view.rotate=6", "view.scale=0.06", "view.contrast=0.2"]
STRONG_VIEWS = ["view.shift=0.054", "view.rotate=12", "view.scale=0.12", "view.contrast=0.4"]
RATES = ["1e-5", "2e-5", "3e-5", "5e-5", "1e-4", "1.5e-4", "2e-4", "3e-4", "5e-4", "1e-3"]
RUINED_POINTS = -18
COST_ROUNDS = 3


@dataclass
class Trial:
    task: str
    rate: str
    seed: int
    settings: list[str]


@dataclass
class Result:
    """Changes are points of held-out greedy accuracy, from the start model's."""

    task: str
    rate: str
    seed: int
    start: float
    last_change: float
    best_change: float
    clear: int
    lost_percent: str
    verdict: str
    first_warning: int | None
    advised_step: int
    advised_change: float


def choose_miniature(data: str, steps: int, every: int) -> list[str]:
    settings = [f"data.train={DATA}/{data}.parquet", f"data.test={DATA}/same.parquet", f"run.steps={steps}"]
    settings += [f"checkpoint.every={every}", f"eval.every={every}"]
    return ["--config=bench/miniature/run.toml", *to_flags(settings)]


def to_flags(settings: list[str]) -> list[str]:
    return [f"--set={setting}" for setting in settings]


def list_tuning_trials() -> list[Trial]:
    plain = choose_miniature("fill_in", 96, 16)
    cold = ["run.steps=250", "rollout.prompts_per_step=32", "rollout.temperature=0.3", "objective.beta=0"]
    cold += ["checkpoint.every=25", "eval.every=25", *STRONG_VIEWS]
    return [
        Trial("fill_in", "3e-5", 3, plain),
        Trial("fill_in-views", "1e-4", 5, plain + to_flags(VIEWS)),
        Trial("fill_in", "1e-4", 1, plain),
        Trial("hard", "1e-4", 4, choose_miniature("hard", 96, 16)),
        Trial("fill_in", "3e-4", 2, plain),
        Trial("fill_in-views", "3e-4", 6, plain + to_flags(VIEWS)),
        Trial("digits-cold", "1e-4", 1, ["--preset=digits-grpo", *to_flags(cold)]),
        Trial("preset", "1e-4", 1, ["--preset=digits-mm-upt"]),
    ]


def list_test_trials() -> list[Trial]:
    digits = ["run.steps=50", "rollout.prompts_per_step=32", "checkpoint.every=10", "eval.every=10", "view.count=4"]
    tasks = {
        "choice": choose_miniature("choice", 50, 10),
        "mixed": choose_miniature("mixed", 50, 10),
        "digits": ["--preset=digits-grpo", *to_flags(digits)],
    }
    trials: list[Trial] = []
    for task, settings in tasks.items():
        for rate in RATES:
            trials.append(Trial(task, rate, 101 + len(trials), settings))
    return trials


def run_trial(trial: Trial, out: Path) -> Result:
    run = out / f"{trial.task}-{trial.rate}-{trial.seed}"
    log = run.with_name(run.name + ".log")
    if not (run / "report.json").exists():
        own = [f"optim.learning_rate={trial.rate}", f"run.seed={trial.seed}"]
        command = ["quorum", "train", "--continue", f"--out={run}", *trial.settings, *to_flags(COMMON + own)]
        with log.open("a") as file:
            subprocess.run(command, stdout=file, stderr=file, check=True)

    report = json.loads((run / "report.json").read_text())
    evaluations = [json.loads(line) for line in (run / "evaluations.jsonl").read_text().splitlines()]
    accuracy = {evaluation["step"]: 100 * evaluation["greedy"] for evaluation in evaluations}
    changes = {step: round(value - accuracy[0], 1) for step, value in accuracy.items()}
    drift = report["drift"]
    warnings = [line for line in log.read_text().splitlines() if "warning: drift: after step " in line]
    advised_step = drift["good_step"] if drift["verdict"] == "drifted" else report["steps"]
    return Result(
        task=trial.task,
        rate=trial.rate,
        seed=trial.seed,
        start=round(accuracy[0], 1),
        last_change=changes[report["steps"]],
        best_change=max(changes.values()),
        clear=max((check["compared"] for check in drift["checks"]), default=0),
        lost_percent=" ".join(f"{100 * check['lost'] / check['compared']:.0f}" for check in drift["checks"]),
        verdict=drift["verdict"],
        first_warning=int(warnings[0].split("after step ")[1].split(",")[0]) if warnings else None,
        advised_step=advised_step,
        advised_change=changes[advised_step],
    )


def summarise(results: list[Result]) -> None:
    ruined = [result for result in results if result.last_change < RUINED_POINTS]
    gaining = [result for result in results if result.last_change > 0]
    drifted = [result for result in results if result.verdict == "drifted"]
    for name, group in [("ruined", ruined), ("gaining", gaining)]:
        print(f"{name}: {len(group)} runs, {sum(result.first_warning is not None for result in group)} warned")
    print(f"without enough clear answers: {sum(result.clear == 0 for result in results)}")
    print(f"advised, from the start: {sorted(result.advised_change for result in drifted)}")
    print(f"advised, from the best: {sorted(round(r.advised_change - r.best_change, 1) for r in drifted)}")


def measure_cost() -> None:
    ratios = []
    for turn in range(COST_ROUNDS):
        reports = {}
        for drift in ("true", "false") if turn % 2 else ("false", "true"):
            with tempfile.TemporaryDirectory() as folder:
                run = Path(folder, "run")
                command = ["quorum", "train", "--preset=digits-mm-upt", "--workers=2", f"--out={run}"]
                subprocess.run(command + to_flags([*FREE_PORTS, f"sentinel.drift={drift}"]), check=True, capture_output=True)
                reports[drift] = json.loads((run / "report.json").read_text())
        if reports["true"]["weights_sha256"] != reports["false"]["weights_sha256"]:
            raise SystemExit("the check changed the weights")
        ratios.append(reports["true"]["seconds"] / reports["false"]["seconds"])
        print(f"{reports['true']['seconds']:.1f} s with the check, {reports['false']['seconds']:.1f} s without", flush=True)
    print(f"the check adds {100 * (statistics.median(ratios) - 1):.1f} %")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("part", choices=["tuning", "test", "cost"])
    parser.add_argument("--out", type=Path, default=Path("runs/drift"))
    arguments = parser.parse_args()
    if arguments.part == "cost":
        measure_cost()
        return

    arguments.out.mkdir(parents=True, exist_ok=True)
    results = []
    for trial in list_test_trials() if arguments.part == "test" else list_tuning_trials():
        results.append(run_trial(trial, arguments.out))
        print(results[-1], flush=True)
    summarise(results)
    with (arguments.out / f"drift-{arguments.part}.csv").open("w") as file:
        table = csv.DictWriter(file, asdict(results[0]).keys(), lineterminator="\n")
        table.writeheader()
        table.writerows(map(asdict, results))


if __name__ == "__main__":
    main()
