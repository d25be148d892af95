"""Times the commands that users call, and their Python forms, on a small and a ten times larger input.

    pip install pillow cloudpickle
    python bench/commands.py > commands.csv    # with a release build of `quorum` on the PATH

The model is the bundled one, so that the times are Quorum's own work and not the model's. The inputs are drawn from
`--seed`. `train` is timed until its first step has ended, and `view` until its page has the run's status. `peak_mb`
is the memory of the largest process. Python gets its rows as a list.
"""

import argparse
import io
import json
import os
import random
import re
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from PIL import Image

ROOT = Path(__file__).resolve().parents[1]
MODEL = ROOT / "assets/model"
PORTS = ["--set=cluster.listen=127.0.0.1:0", "--set=cluster.http=127.0.0.1:0"]
SHORT_RESPONSES = {"rollout.max_new_tokens": 16, "eval.max_new_tokens": 16}
TIMEOUT_SECONDS = 900
WORDS = ["apples", "nails", "stamps", "tickets", "marbles", "candles", "bricks", "spoons"]


@dataclass
class Case:
    name: str
    size: str
    command: list[str]
    # If given, the command is timed until this is true of its output so far, and then interrupted.
    has_arrived: Callable[[str], bool] | None = None
    # Whether later cases need what it writes.
    is_needed: bool = False


def write_rows(file: Path, rows: Iterable[dict[str, str]]) -> Path:
    # One at a time, because a command's peak begins at this process's.
    with file.open("w") as lines:
        lines.writelines(json.dumps(row) + "\n" for row in rows)
    return file


def write_texts(file: Path, count: int, rng: random.Random) -> Path:
    def draw_row() -> dict[str, str]:
        had = rng.randrange(1000, 100_000)
        lost = rng.randrange(1000)
        thing = rng.choice(WORDS)
        question = f"A store keeps {had} {thing} and gives {lost} of them away in one week. How many {thing} are left?"
        return {"question": question, "answer": str(had - lost)}

    return write_rows(file, (draw_row() for _ in range(count)))


def write_photographs(folder: Path, count: int, rng: random.Random) -> Path:
    folder.mkdir()
    encoded = io.BytesIO()
    Image.frombytes("RGB", (128, 96), rng.randbytes(128 * 96 * 3)).resize((1024, 768)).save(encoded, "JPEG")
    rows = []
    for number in range(count):
        # Decoders ignore what follows the end marker, which makes each file distinct.
        (folder / f"{number}.jpg").write_bytes(encoded.getvalue() + str(number).encode())
        rows.append({"image": str(folder / f"{number}.jpg"), "question": "What is this?", "answer": "7"})
    return write_rows(folder / "rows.jsonl", rows)


def call_command(*arguments: object) -> list[str]:
    settings = [f"--set={key}={value}" for key, value in SHORT_RESPONSES.items()]
    return ["quorum", *map(str, arguments), f"--model={MODEL}", *settings]


def call_python(function: str, data: Path, arguments: str = "") -> list[str]:
    rows = f"[json.loads(line) for line in open({str(data)!r})]"
    call = f"quorum_vlm.{function}({rows}, model={str(MODEL)!r}, settings={SHORT_RESPONSES!r}, {arguments})"
    return [sys.executable, "-c", f"import json, quorum_vlm; {call}"]


def list_training_cases(data: Path, size: str, folder: Path) -> Iterator[Case]:
    def has_step(run: Path) -> Callable[[str], bool]:
        metrics = run / "metrics.jsonl"
        return lambda _: metrics.exists() and metrics.stat().st_size > 0

    yield Case("data show", size, call_command("data", "show", f"--data={data}", "--limit=1"))
    yield Case("probe", size, call_command("probe", data))
    yield Case("probe in Python", size, call_python("probe", data))

    recipe = ["--recipe=mm_upt", "--set=rollout.prompts_per_step=8", *PORTS]
    run = folder / f"train {size}"
    yield Case("train", size, call_command("train", data, f"--out={run}", *recipe), has_step(run))
    run = folder / f"train in Python {size}"
    yield Case("train in Python", size, call_python("train", data, f"out={str(run)!r}, flags={recipe}"), has_step(run))
    # The trial declines to train on these rows, which is where the wait ends.
    run = folder / f"trial {size}"
    yield Case("train with a trial", size, call_command("train", data, f"--out={run}", *PORTS), has_step(run))


def list_answering_cases(data: Path, size: str, folder: Path) -> Iterator[Case]:
    yield Case("eval", size, call_command("eval", f"--test={data}"))
    yield Case("eval in Python", size, call_python("eval", data))
    yield Case("answer", size, call_command("answer", data, f"--to={folder / size}.csv"))
    yield Case("answer in Python", size, call_python("answer", data))


def has_status(output: str) -> bool:
    address = re.search(r"http://127\.0\.0\.1:\d+", output)
    if address:
        urllib.request.urlopen(f"{address[0]}/api/v1/run", timeout=TIMEOUT_SECONDS).read()
    return address is not None


def list_run_cases(evaluations: int, folder: Path) -> Iterator[Case]:
    size = f"{evaluations} evaluations of 256 rows"
    run = folder / size
    settings = ["eval.every=1", "eval.questions=256", "eval.samples=2", "rollout.prompts_per_step=2"]
    settings += ["sentinel.on_trip=note"]
    options = [f"--steps={evaluations - 1}", f"--out={run}", *PORTS, *(f"--set={setting}" for setting in settings)]
    yield Case("train to the end", size, ["quorum", "train", "--preset=digits-grpo", *options], is_needed=True)
    yield Case("view", size, ["quorum", "view", str(run), "--http=127.0.0.1:0"], has_status)
    yield Case("export", size, ["quorum", "export", str(run), f"--to={run} export", "--step=last"])
    export = f"import quorum_vlm; quorum_vlm.export({str(run)!r}, {f'{run} Python'!r}, step='last')"
    yield Case("export in Python", size, [sys.executable, "-c", export])


def list_cases(folder: Path, rng: random.Random) -> Iterator[Case]:
    for rows in (20_000, 200_000):
        yield from list_training_cases(write_texts(folder / f"{rows}.jsonl", rows, rng), f"{rows} texts", folder)
    for rows in (200, 2000):
        data = write_photographs(folder / f"photographs-{rows}", rows, rng)
        yield from list_training_cases(data, f"{rows} photographs", folder)
    for rows in (200, 2000):
        yield from list_answering_cases(write_texts(folder / f"{rows}.jsonl", rows, rng), f"{rows} texts", folder)
    for evaluations in (5, 50):
        yield from list_run_cases(evaluations, folder)


def measure(case: Case, log: Path) -> str:
    """The cells `seconds` and `peak_mb`."""
    environment = os.environ | {"PYTHONPATH": str(ROOT / "install/python")}
    with log.open("w") as output:
        start = time.perf_counter()
        process = subprocess.Popen(case.command, stdout=output, stderr=output, env=environment, cwd=log.parent)
    has_arrived = False
    while not has_arrived and not os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT):
        if time.perf_counter() - start > TIMEOUT_SECONDS:
            process.kill()
        time.sleep(0.01)
        has_arrived = case.has_arrived is not None and case.has_arrived(log.read_text(errors="replace"))
    seconds = time.perf_counter() - start

    os.kill(process.pid, signal.SIGINT)
    _, status, usage = os.wait4(process.pid, 0)
    # These rows hold nothing that the model could learn, and status 3 says so.
    expected = (0, 3) if re.search("probe|trial", case.name) else (0,)
    if not has_arrived and os.waitstatus_to_exitcode(status) not in expected:
        sys.exit(f"{case.name} failed on {case.size}:\n{log.read_text()}")
    return f"{seconds:.2f},{usage.ru_maxrss // 1024}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--only", default="", metavar="REGEX", help="of the lines to measure")
    arguments = parser.parse_args()
    print("command,input,seconds,peak_mb")
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        for case in list_cases(folder, random.Random(arguments.seed)):
            line = f"{case.name},{case.size}"
            if case.is_needed or re.search(arguments.only, line):
                print(f"{line},{measure(case, folder / 'log')}", flush=True)


if __name__ == "__main__":
    main()
