"""Tries the default sentinel on the tiny models, with `quorum` on the PATH, after `xtask miniature`.

    python3 bench/miniature/drift.py tuning    # the runs that its limits were chosen on
    python3 bench/miniature/drift.py test      # 30 runs on three tasks, at rates from safe to ruinous
    python3 bench/miniature/drift.py cost      # the preset `digits-mm-upt` with and without it, on an idle machine

No run gets a label. `quorum eval` scores its plain export afterwards. A copy of each stopped run trains to its end, to
show what the stop cost or saved. The same command resumes, and writes all runs to OUT/drift-PART.csv.
"""

import argparse
import csv
import json
import shutil
import statistics
import subprocess
import tempfile
from dataclasses import asdict, dataclass, replace
from pathlib import Path

DATA = "runs/miniature/data"
DIGITS_TEST = "assets/data/test.parquet"
PRESET_TEST = "assets/speckled/test.jsonl"
FREE_PORTS = ["cluster.listen=127.0.0.1:0", "cluster.http=127.0.0.1:0"]
COMMON = [*FREE_PORTS, "optim.schedule=constant", "data.test="]
SCORING = ["eval.samples=1", "eval.questions=512"]
VIEWS = ["view.count=8", "view.shift=0.027", "view.rotate=6", "view.scale=0.06", "view.contrast=0.2"]
STRONG_VIEWS = ["view.shift=0.054", "view.rotate=12", "view.scale=0.12", "view.contrast=0.4"]
RATES = ["1e-5", "2e-5", "3e-5", "5e-5", "1e-4", "1.5e-4", "2e-4", "3e-4", "5e-4", "1e-3"]
FIRST_TEST_SEED = 201
GAINING_POINTS = 2
STOPPED_STATUS = 3
COST_ROUNDS = 3


@dataclass
class Trial:
    task: str
    rate: str
    seed: int
    settings: list[str]
    test: str = f"{DATA}/same.parquet"


@dataclass
class Result:
    """Changes are points of held-out greedy accuracy, from the start model's.

    The last change and the checks are those of the whole run, as if it had not stopped. A refused export has no step.
    """

    task: str
    rate: str
    seed: int
    start: float
    last_change: float
    clear: int
    lost_percent: str
    verdict: str
    stopped_after: int | None
    export_step: int | None
    export_change: float | None


def choose_miniature(data: str, steps: int, every: int) -> list[str]:
    settings = [f"data.train={DATA}/{data}.parquet", f"run.steps={steps}", f"checkpoint.every={every}"]
    return ["--config=bench/miniature/run.toml", *to_flags(settings)]


def to_flags(settings: list[str]) -> list[str]:
    return [f"--set={setting}" for setting in settings]


def list_tuning_trials() -> list[Trial]:
    plain = choose_miniature("fill_in", 96, 16)
    cold = ["run.steps=250", "rollout.prompts_per_step=32", "rollout.temperature=0.3", "objective.beta=0"]
    cold += ["checkpoint.every=25", *STRONG_VIEWS]
    return [
        Trial("fill_in", "3e-5", 3, plain),
        Trial("fill_in-views", "1e-4", 5, plain + to_flags(VIEWS)),
        Trial("fill_in", "1e-4", 1, plain),
        Trial("hard", "1e-4", 4, choose_miniature("hard", 96, 16)),
        Trial("fill_in", "3e-4", 2, plain),
        Trial("fill_in-views", "3e-4", 6, plain + to_flags(VIEWS)),
        Trial("digits-cold", "1e-4", 1, ["--preset=digits-grpo", *to_flags(cold)], DIGITS_TEST),
        Trial("preset", "1e-4", 1, ["--preset=digits-mm-upt"], PRESET_TEST),
    ]


def list_test_trials() -> list[Trial]:
    digits = ["run.steps=50", "rollout.prompts_per_step=32", "checkpoint.every=10", "view.count=4"]
    tasks = {
        "choice": choose_miniature("choice", 50, 10),
        "mixed": choose_miniature("mixed", 50, 10),
        "digits": ["--preset=digits-grpo", *to_flags(digits)],
    }
    trials: list[Trial] = []
    for task, settings in tasks.items():
        for rate in RATES:
            trial = Trial(task, rate, FIRST_TEST_SEED + len(trials), settings)
            trials.append(replace(trial, test=DIGITS_TEST) if task == "digits" else trial)
    return trials


def run_quorum(log: Path, *arguments: str | Path) -> int:
    with log.open("a") as file:
        return subprocess.run(["quorum", *arguments], stdout=file, stderr=file, check=False).returncode


def score(to: Path, test: str, *model: str | Path) -> float:
    """The greedy accuracy in percent. `to` keeps the answers."""
    if not to.exists():
        command = ["quorum", "eval", *model, f"--test={test}", f"--to={to}", *to_flags(SCORING)]
        subprocess.run(command, check=True, capture_output=True)
    is_right: list[bool] = [json.loads(line)["greedy"] for line in to.read_text().splitlines()]
    return 100 * sum(is_right) / len(is_right)


def train(trial: Trial, run: Path, log: Path) -> Path:
    """Trains with the default sentinel, and returns the directory of a run that went on to the last step."""
    own = [f"optim.learning_rate={trial.rate}", f"run.seed={trial.seed}"]
    status = run_quorum(log, "train", "--continue", f"--out={run}", *trial.settings, *to_flags(COMMON + own))
    if status == STOPPED_STATUS:
        whole = run.with_name("whole")
        if not whole.exists():
            shutil.copytree(run, whole)
        status = run_quorum(log, "resume", whole, "--set=sentinel.on_trip=note")
        run = whole
    if status != 0:
        raise SystemExit(f"a run failed; see {log}")
    return run


def run_trial(trial: Trial, out: Path) -> Result:
    folder = out / f"{trial.task}-{trial.rate}-{trial.seed}"
    folder.mkdir(exist_ok=True)
    run = folder / "run"
    log = folder / "log"
    whole = train(trial, run, log)
    start = score(out / f"{trial.task}.jsonl", trial.test, f"--config={run}/config.resolved.toml")
    last = score(folder / "last.jsonl", trial.test, whole, "--step=last")

    export = folder / "export"
    report = json.loads((run / "report.json").read_text())
    export_change = None
    if export.exists() or run_quorum(log, "export", run, f"--to={export}") == 0:
        export_change = round(score(folder / "export.jsonl", trial.test, f"--model={export}") - start, 1)
    elif report["export_step"] != 0:
        raise SystemExit(f"an export failed; see {log}")

    drift = json.loads((whole / "report.json").read_text())["drift"]
    return Result(
        task=trial.task,
        rate=trial.rate,
        seed=trial.seed,
        start=round(start, 1),
        last_change=round(last - start, 1),
        clear=max((check["compared"] for check in drift["checks"]), default=0),
        lost_percent=" ".join(f"{100 * check['lost'] / check['compared']:.0f}" for check in drift["checks"]),
        verdict=drift["verdict"],
        stopped_after=None if whole == run else report["steps"],
        export_step=report["export_step"] or None,
        export_change=export_change,
    )


def summarise(results: list[Result]) -> None:
    stopped = [result for result in results if result.stopped_after is not None]
    exported = sorted(result.export_change for result in results if result.export_change is not None)
    print(f"stopped: {len(stopped)} of {len(results)}, which would have ended at {sorted(r.last_change for r in stopped)}")
    print(f"stopped although it would have gained: {sum(result.last_change >= GAINING_POINTS for result in stopped)}")
    print(f"without enough clear answers: {sum(result.clear == 0 for result in results)}")
    print(f"refused exports: {len(results) - len(exported)}; the others: {exported}")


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
