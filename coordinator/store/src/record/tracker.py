"""Logs a run to Weights & Biases or MLflow: `python3 -c SOURCE wandb|mlflow RUN_DIR`.

It follows the run's JSON lines files and never talks to the coordinator. The first line of standard input describes
the run. The second is `finished`, `stopped` or `failed`; an end of file in its place means that the coordinator was
killed. With exit status 1, the last line of standard error names the problem and its fix.
"""

from __future__ import annotations

import fcntl
import importlib
import json
import os
import posixpath
import re
import shutil
import signal
import sys
import threading
import time
import traceback
import zlib
from dataclasses import dataclass, replace
from pathlib import Path
from typing import IO, Any, NoReturn

FILES = {"train": "metrics.jsonl", "time": "timing.jsonl", "eval": "evaluations.jsonl"}
LINES_PER_BATCH = 200
POLL_SECONDS = 1.0
LONGEST_PAUSE_SECONDS = 30.0
# Counted from the end of the run. The coordinator kills this process after 60 seconds.
RETRY_SECONDS = 15.0
CATCH_UP_SECONDS = 40.0
EXIT_SECONDS = 55.0
# Longer than an earlier process can outlive its coordinator.
LOCK_SECONDS = 70.0


@dataclass
class Run:
    directory: Path
    id: str
    project: str
    name: str
    settings: dict[str, Any]


@dataclass
class Row:
    """The numbers of one line, with names such as `train/loss`."""

    section: str
    step: int
    figures: dict[str, float]


def note(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def fail(sentence: str) -> NoReturn:
    """Exits from any thread, without the clients' exit handlers, which could hang or print after the sentence."""
    try:
        note(sentence)
    finally:
        os._exit(1)


def fail_with_steps_left(tracker: str) -> NoReturn:
    fail(f"{tracker} did not take all steps in time; check that it is reachable, then `quorum resume` logs them")


def describe(error: Exception) -> str:
    """The error on one line, without the password of any URL in it."""
    text = " ".join(str(error).split()) or type(error).__name__
    return re.sub(r"://[^/ ]*@", "://", text)[:300]


def import_client(name: str) -> Any:
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError as error:
        if error.name != name:
            raise
        fail(f"{name} is not installed for {sys.executable}; run: {sys.executable} -m pip install {name}")


def load_state(path: Path) -> dict[str, Any]:
    try:
        return dict(json.loads(path.read_text()))
    except (FileNotFoundError, ValueError):
        return {}


def save_state(path: Path, state: dict[str, Any]) -> None:
    temporary = path.with_suffix(".tmp")
    temporary.write_text(json.dumps(state))
    temporary.replace(path)


class Follower:
    """Reads the new lines of a file that grows, and starts again when the file is replaced."""

    def __init__(self, section: str, path: Path) -> None:
        self.section = section
        self.path = path
        # Kept open, so that no later file can get its inode number.
        self.file: IO[bytes] | None = None
        self.start = 0
        self.end = 0

    def peek(self) -> list[Row]:
        """Returns the next whole lines, and returns them again until `advance` is called."""
        self.reopen_if_replaced()
        self.end = self.start
        if self.file is None:
            return []
        self.file.seek(self.start)
        rows: list[Row] = []
        while len(rows) < LINES_PER_BATCH:
            line = self.file.readline()
            if not line.endswith(b"\n"):
                break
            self.end += len(line)
            try:
                rows.append(self.parse(line))
            except (ValueError, KeyError, TypeError):
                note(f"skipped a damaged line of {self.path.name}")
        return rows

    def advance(self) -> None:
        self.start = self.end

    def reopen_if_replaced(self) -> None:
        try:
            current = self.path.stat()
            if self.file is not None:
                if os.path.samestat(current, os.fstat(self.file.fileno())) and current.st_size >= self.start:
                    return
                self.file.close()
                self.file = None
            self.start = 0
            self.file = self.path.open("rb")
        except FileNotFoundError:
            pass

    def parse(self, line: bytes) -> Row:
        fields = json.loads(line)
        row = Row(self.section, int(fields["step"]), {})
        for name, value in fields.items():
            if name not in ("step", "version") and type(value) in (int, float):
                row.figures[f"{self.section}/{name}"] = value
        return row


class AbandonedStepsError(Exception):
    """The run has trained a step again, with another result than the tracker holds."""


class Attempts:
    """A tracker keeps what it was sent. So once steps are abandoned, as by `rewind`, the run is logged as a new one."""

    def __init__(self, path: Path) -> None:
        self.path = path
        state = load_state(path)
        self.number: int = state.get("number", 1)
        self.checksums: dict[str, int] = state.get("checksums", {})

    def name_run(self, run: Run) -> Run:
        if self.number == 1:
            return run
        return replace(run, id=f"{run.id}-r{self.number}", name=f"{run.name} ({self.number})")

    def remember(self, rows: list[Row]) -> None:
        """Call it before the rows are sent."""
        known = len(self.checksums)
        for row in rows:
            if row.section != "train":
                continue
            checksum = zlib.crc32(json.dumps(row.figures, sort_keys=True).encode())
            if self.checksums.setdefault(str(row.step), checksum) != checksum:
                raise AbandonedStepsError(f"step {row.step} was trained again")
        if len(self.checksums) > known:
            self.save()

    def begin_next(self) -> None:
        self.number += 1
        self.checksums = {}
        self.save()

    def save(self) -> None:
        save_state(self.path, {"number": self.number, "checksums": self.checksums})


class Lifeline:
    """Learns how the run ended from standard input, and then limits how long this process lives."""

    def __init__(self, stream: IO[bytes], tracker: str) -> None:
        self.outcome = "killed"
        self.ended = threading.Event()
        self.ended_at = 0.0
        threading.Thread(target=self.watch, args=(stream, tracker), daemon=True).start()

    def watch(self, stream: IO[bytes], tracker: str) -> None:
        word = stream.readline().decode(errors="replace").strip()
        if word in ("finished", "stopped", "failed"):
            self.outcome = word
        self.ended_at = time.monotonic()
        self.ended.set()
        time.sleep(EXIT_SECONDS)
        fail_with_steps_left(tracker)

    def ended_longer_ago_than(self, seconds: float) -> bool:
        return self.ended.is_set() and time.monotonic() - self.ended_at > seconds


def mlflow_name(name: str) -> str:
    """A name that MLflow accepts. One that had to change ends in a checksum, which keeps different names apart."""
    allowed = re.sub(r"[^\w./ -]", "_", name)
    if allowed == name and len(name) <= 250 and posixpath.normpath(name) == name:
        return name
    parts = [part if part.strip(".") else "_" for part in allowed[:230].split("/")]
    return f"{'/'.join(parts)}-{zlib.crc32(name.encode()):08x}"


class Mlflow:
    """Asks the server what it holds at the start and after every failure, and sends only the rest.

    A request that timed out, or whose sender was killed, may be applied after that question. Its steps are therefore
    sent again with the same timestamp, and the server drops a metric that equals one it has.
    """

    def __init__(self, run: Run) -> None:
        os.environ.setdefault("MLFLOW_HTTP_REQUEST_TIMEOUT", "15")
        os.environ["MLFLOW_HTTP_REQUEST_MAX_RETRIES"] = "0"
        self.mlflow = import_client("mlflow")
        self.entities = importlib.import_module("mlflow.entities")
        self.client = self.mlflow.MlflowClient()
        self.run = run
        self.id = ""
        self.last_steps: dict[str, int] = {}
        self.evaluated: set[tuple[str, int]] = set()
        self.unconfirmed_path = run.directory / "logs" / "mlflow-unconfirmed.json"
        self.unconfirmed_timestamps = load_state(self.unconfirmed_path)

    def is_transient(self, error: Exception) -> bool:
        if isinstance(error, self.mlflow.MlflowException):
            is_refused = error.get_http_status_code() in (401, 403)
            is_mistaken = error.error_code in ("INVALID_PARAMETER_VALUE", "RESOURCE_DOES_NOT_EXIST")
            return not is_refused and not is_mistaken
        # A proxy in front of a server that restarts may answer with something other than JSON.
        return isinstance(error, (OSError, json.JSONDecodeError))

    def connect(self) -> None:
        found = self.find_or_create_run()
        self.id = found.info.run_id
        self.client.update_run(self.id, status="RUNNING")
        self.log_settings(found.data.params, found.data.tags)
        # Steps are sent in order, so the newest of each name is enough. Evaluations are few, and may finish in any
        # order.
        self.last_steps = {metric.key: metric.step for metric in found.data.to_proto().metrics}
        self.evaluated = set()
        for name in self.last_steps:
            if name.startswith("eval/"):
                self.evaluated.update((name, metric.step) for metric in self.client.get_metric_history(self.id, name))

    def find_or_create_experiment(self) -> str:
        name = self.run.project or os.environ.get("MLFLOW_EXPERIMENT_NAME")
        given_id = os.environ.get("MLFLOW_EXPERIMENT_ID")
        if given_id and not name:
            return given_id
        name = name or "quorum"
        experiment = self.client.get_experiment_by_name(name)
        if experiment is None:
            return str(self.client.create_experiment(name))
        if experiment.lifecycle_stage == "deleted":
            fail(f"the mlflow experiment {name!r} is deleted; restore it or choose another project")
        return str(experiment.experiment_id)

    def find_or_create_run(self) -> Any:
        experiment = self.find_or_create_experiment()
        runs = self.client.search_runs([experiment], f"tags.`quorum.run_id` = '{self.run.id}'")
        if not runs:
            return self.client.create_run(experiment, tags={"quorum.run_id": self.run.id}, run_name=self.run.name)
        # A creation that timed out may have left an empty second run.
        return max(runs, key=lambda run: len(run.data.params))

    def log_settings(self, held_params: dict[str, str], held_tags: dict[str, str]) -> None:
        """Params cannot change, so a later value of a setting becomes the tag `current.KEY`."""
        params = []
        tags = []
        for key, value in self.run.settings.items():
            name = mlflow_name(key)
            tag = mlflow_name(f"current.{key}")
            text = (value if isinstance(value, str) else json.dumps(value, ensure_ascii=False))[:6000]
            if name not in held_params:
                params.append(self.entities.Param(name, text))
            elif text != held_tags.get(tag, held_params[name]):
                tags.append(self.entities.RunTag(tag, text))
        # The client splits each list into requests of the size that the server allows.
        self.client.log_batch(self.id, params=params, synchronous=True)
        self.client.log_batch(self.id, tags=tags, synchronous=True)

    def claim(self, name: str, step: int) -> bool:
        """Counts the metric as held, and returns whether it is new. After a failure, `connect` corrects the count."""
        if name.startswith("eval/"):
            is_new = (name, step) not in self.evaluated
            self.evaluated.add((name, step))
            return is_new
        if step <= self.last_steps.get(name, -1):
            return False
        self.last_steps[name] = step
        return True

    def log(self, rows: list[Row]) -> None:
        now = int(time.time() * 1000)
        metrics = []
        timestamps = {}
        for row in rows:
            row_key = f"{row.section}/{row.step}"
            timestamp = self.unconfirmed_timestamps.get(row_key, now)
            for figure, value in row.figures.items():
                name = mlflow_name(figure)
                if self.claim(name, row.step):
                    metrics.append(self.entities.Metric(name, value, timestamp, row.step))
                    timestamps[row_key] = timestamp
        if not metrics:
            return
        self.unconfirmed_timestamps.update(timestamps)
        save_state(self.unconfirmed_path, self.unconfirmed_timestamps)
        self.client.log_batch(self.id, metrics=metrics, synchronous=True)
        for row_key in timestamps:
            del self.unconfirmed_timestamps[row_key]

    def close(self, outcome: str) -> None:
        statuses = {"finished": "FINISHED", "failed": "FAILED", "stopped": "KILLED", "killed": "KILLED"}
        self.client.set_terminated(self.id, statuses[outcome])


class Wandb:
    """Online, the summary of the resumed run says which steps the server holds.

    Offline, each process writes a folder of its own, which is complete only once it is closed. A state file lists the
    closed folders and their steps. Any other folder of this run is removed, and its steps are logged again.
    """

    def __init__(self, run: Run) -> None:
        self.wandb = import_client("wandb")
        self.run = run
        self.session: Any = None
        self.state_path = run.directory / "logs" / "wandb-closed.json"
        self.closed_folders: list[str] = []
        self.held: dict[str, set[int]] = {}
        self.last_steps: dict[str, int] = {}
        # W&B's own step. It must rise with every row, so it cannot be the training step of a late evaluation.
        self.next_row = 0

    def is_transient(self, error: Exception) -> bool:
        # An open session retries by itself, so its errors are final.
        is_refused = re.search(r"\b40[13]\b|permission denied|forbidden", str(error), re.IGNORECASE) is not None
        is_outage = isinstance(error, (self.wandb.errors.CommError, TimeoutError)) and not is_refused
        return self.session is None and is_outage

    def connect(self) -> None:
        # After a failed attempt, the client's service still holds the run's id.
        self.wandb.teardown()
        self.session = self.open_session()
        self.session.define_metric("step", hidden=True)
        self.session.define_metric("last_step/*", hidden=True)
        state = load_state(self.state_path)
        if state.get("id", self.run.id) != self.run.id:
            state = {}
        self.closed_folders = state.get("folders", [])
        if self.session.offline:
            self.remove_unclosed_folders()
            self.next_row = state.get("rows", 0)
        else:
            self.next_row = self.session.step
        for section in FILES:
            self.session.define_metric(f"{section}/*", step_metric="step")
            if self.session.offline:
                self.held[section] = set(state.get("steps", {}).get(section, []))
            else:
                last_step = int(self.session.summary.get(f"last_step/{section}", -1))
                self.held[section] = set(range(last_step + 1))
            self.last_steps[section] = max(self.held[section], default=-1)

    def open_session(self) -> Any:
        settings = self.wandb.Settings(
            console="off",
            save_code=False,
            disable_code=True,
            disable_git=True,
            x_disable_meta=True,
            x_save_requirements=False,
            init_timeout=30,
        )
        try:
            return self.wandb.init(
                id=self.run.id,
                resume="allow",
                project=self.run.project or os.environ.get("WANDB_PROJECT") or "quorum",
                name=self.run.name,
                dir=os.environ.get("WANDB_DIR") or str(self.run.directory),
                config=self.run.settings,
                settings=settings,
            )
        except (self.wandb.errors.UsageError, self.wandb.errors.AuthenticationError) as error:
            if not re.search("api.key|log ?in|logged in", str(error), re.IGNORECASE):
                raise
            note(describe(error))
            fail("wandb is not logged in; run `wandb login`, or set WANDB_MODE=offline to upload later")

    def remove_unclosed_folders(self) -> None:
        current = Path(self.session.settings.sync_dir)
        for folder in current.parent.glob("offline-run-*"):
            is_own = re.fullmatch(rf"offline-run-\d+_\d+-{re.escape(self.run.id)}(-\d+)?", folder.name)
            if is_own and folder != current and folder.name not in self.closed_folders:
                note(f"removing {folder}, which was not closed; its steps are logged again")
                shutil.rmtree(folder)

    def log(self, rows: list[Row]) -> None:
        for row in rows:
            if row.step in self.held[row.section]:
                continue
            last_step = max(self.last_steps[row.section], row.step)
            fields = {**row.figures, "step": row.step, f"last_step/{row.section}": last_step}
            self.session.log(fields, step=self.next_row, commit=True)
            self.next_row += 1
            self.held[row.section].add(row.step)
            self.last_steps[row.section] = last_step

    def close(self, outcome: str) -> None:
        folder = Path(self.session.settings.sync_dir)
        # The client itself reports an interrupted run with 255.
        exit_codes = {"finished": 0, "failed": 1, "stopped": 255, "killed": 255}
        self.session.finish(exit_code=exit_codes[outcome])
        # This waits for the client's service process, which writes the folder.
        self.wandb.teardown()
        steps = {section: sorted(held) for section, held in self.held.items()}
        state = {"id": self.run.id, "folders": [*self.closed_folders, folder.name], "rows": self.next_row, "steps": steps}
        save_state(self.state_path, state)


def log_until_end(tracker: Mlflow | Wandb, followers: list[Follower], attempts: Attempts, lifeline: Lifeline) -> bool:
    """Logs new lines until the run has ended. Returns whether there was time for all of them."""
    while not lifeline.ended_longer_ago_than(CATCH_UP_SECONDS):
        # Read before the files, so that no line can follow the last look at them.
        has_ended = lifeline.ended.is_set()
        is_idle = True
        for follower in followers:
            rows = follower.peek()
            if rows:
                attempts.remember(rows)
                tracker.log(rows)
                is_idle = False
            follower.advance()
        if is_idle and has_ended:
            return True
        if is_idle:
            lifeline.ended.wait(POLL_SECONDS)
    return False


def report(tracker: Mlflow | Wandb, run: Run, attempts: Attempts, lifeline: Lifeline) -> bool:
    """Logs the whole run, and connects again after transient errors. Returns whether every line was logged."""
    followers = [Follower(section, run.directory / name) for section, name in FILES.items()]
    pause = POLL_SECONDS
    while True:
        try:
            tracker.connect()
            is_complete = log_until_end(tracker, followers, attempts, lifeline)
            tracker.close(lifeline.outcome)
            return is_complete
        except Exception as error:
            if not tracker.is_transient(error):
                raise
            note(f"a request failed: {describe(error)}")
        if lifeline.ended_longer_ago_than(RETRY_SECONDS):
            return False
        if lifeline.ended.is_set():
            time.sleep(POLL_SECONDS)
        else:
            lifeline.ended.wait(pause)
        pause = min(2 * pause, LONGEST_PAUSE_SECONDS)


def report_attempts(name: str, run: Run, lifeline: Lifeline) -> bool:
    """Logs the run, and again as a new one whenever steps were abandoned. Returns whether every line was logged."""
    attempts = Attempts(run.directory / "logs" / f"{name}-attempts.json")
    while True:
        tracker = Wandb(attempts.name_run(run)) if name == "wandb" else Mlflow(attempts.name_run(run))
        try:
            return report(tracker, run, attempts, lifeline)
        except AbandonedStepsError as error:
            attempts.begin_next()
            note(f"{error}, so the run goes on as {attempts.name_run(run).name}")
            tracker.close("stopped")


def wait_for_lock(path: Path) -> None:
    """Waits until no earlier process logs this run. The lock lasts as long as this process."""
    path.parent.mkdir(exist_ok=True)
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT, 0o666)
    deadline = time.monotonic() + LOCK_SECONDS
    while time.monotonic() < deadline:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return
        except BlockingIOError:
            time.sleep(0.2)
        except OSError as error:
            # Some cluster file systems have no locks.
            note(f"going on without a lock on {path}: {describe(error)}")
            return
    fail(f"another process still holds {path}; end it, then `quorum resume` logs the missing steps")


def main() -> None:
    name = sys.argv[1]
    directory = Path(sys.argv[2])
    # Python before 3.11 ignores PYTHONSAFEPATH, and would take a folder `wandb` in the working directory for the
    # client.
    if "" in sys.path:
        sys.path.remove("")
    # A scheduler signals every process of a job. This one ends after the coordinator, with its last steps logged.
    for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1):
        signal.signal(number, signal.SIG_IGN)
    # The clients get an empty standard input, so that they can neither prompt nor read the coordinator's lines.
    stream = os.fdopen(os.dup(0), "rb", buffering=0)
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    first_line = stream.readline()
    if not first_line.endswith(b"\n"):
        return
    given = json.loads(first_line)
    run = Run(directory, given["run_id"], given["project"], given["name"] or directory.name, given["settings"])
    lifeline = Lifeline(stream, name)
    try:
        wait_for_lock(directory / "logs" / f"{name}.lock")
        is_complete = report_attempts(name, run, lifeline)
    except Exception as error:  # noqa: BLE001 - whatever a client raises must end in one sentence
        traceback.print_exc()
        fail(f"{name} failed ({describe(error)}); once that is fixed, `quorum resume` logs the missing steps")
    if not is_complete:
        fail_with_steps_left(name)


if __name__ == "__main__":
    main()
