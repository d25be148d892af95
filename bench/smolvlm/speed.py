"""SmolVLM without tiles on one core: the tower and `answer` beside transformers, and the cost of a training step.

    cargo build --release --workspace
    python bench/smolvlm/speed.py PHOTOS

Prints a JSON line for each. Times are CPU seconds. Quorum's time for `answer` includes its start and begins with an
empty cache; that of transformers leaves out imports and loading.
"""

import json
import os
import shutil
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import psutil
import torch
from reference import Reference, answer, parser, write_questions

SAMPLES, TEMPERATURE = 8, 0.7
# Reads of an image's features in a step, at most: to sample, for the old and the reference log-probs, and to train.
READS = 4
STEPS, PROMPTS = 3, 8


def cpu_seconds(work: Callable[[], object]) -> float:
    """Of this process and of the children that it waits for."""
    before = sum(os.times()[:4])
    work()
    return sum(os.times()[:4]) - before


def tower(executables: Path, model: Path, reference: Reference, photos: list[Path]) -> dict[str, float]:
    """Medians over the photographs, each side in turn."""
    rounds = []
    for photo in photos:
        ours = json.loads(subprocess.check_output([executables / "quorum-bench", "tower", model, photo]))
        pixels = reference.inputs([photo], do_image_splitting=False)["pixel_values"]
        theirs = cpu_seconds(partial(reference.model.get_image_features, pixels))
        rounds.append({**ours, "transformers": theirs, "ratio": theirs / ours["cold"]})
    return {key: statistics.median(one[key] for one in rounds) for key in rounds[0]}


def answer_in_transformers(reference: Reference, photos: list[Path], share_tower: bool) -> None:
    for photo in photos:
        inputs = reference.inputs([photo], do_image_splitting=False)
        if share_tower:
            inputs = reference.after_tower(inputs)
        reference.generate(inputs)
        reference.generate(inputs, temperature=TEMPERATURE, top_k=0, num_return_sequences=SAMPLES)


def peak_gigabytes(command: list[str]) -> float:
    """Runs it, and returns the most resident memory that all its processes had together."""
    process, peak = psutil.Popen(command, stdout=subprocess.DEVNULL), 0
    while process.poll() is None:
        time.sleep(0.25)
        try:
            peak = max(peak, sum(one.memory_info().rss for one in [process, *process.children(recursive=True)]))
        except psutil.NoSuchProcess:
            continue
    if process.returncode:
        raise subprocess.CalledProcessError(process.returncode, command)
    return peak / 1e9


def training(executables: Path, data: Path, flags: list[str], warm: float) -> dict[str, float]:
    """The cost of one step is the difference between a longer run and a run of one step."""
    peaks: list[float] = []

    def run(steps: int) -> None:
        settings = [f"run.steps={steps}", f"run.dir={data.parent}/run-{steps}", f"rollout.prompts_per_step={PROMPTS}"]
        settings += ["cluster.listen=127.0.0.1:0", "cluster.http=127.0.0.1:0", "train.lora.rank=8", "optim.learning_rate=1e-4"]
        command = [str(executables / "coordinator"), "--workers=1", f"--data={data}", "--short-answers", *flags]
        peaks.append(peak_gigabytes(command + [f"--set={setting}" for setting in settings]))

    step = (cpu_seconds(partial(run, 1 + STEPS)) - cpu_seconds(partial(run, 1))) / STEPS
    return {"step": step, "tower_share": READS * PROMPTS * warm / step, "peak_gb": max(peaks)}


def main() -> None:
    args = parser(__doc__).parse_args()
    os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
    torch.set_num_threads(1)
    reference = Reference(args.model)
    times = tower(args.bin, args.model, reference, args.photos[:5])
    print(json.dumps({"tower": times}), flush=True)
    with tempfile.TemporaryDirectory() as scratch:
        photos = [Path(shutil.copy(photo, scratch)) for photo in args.photos[:32]]
        data = write_questions(Path(scratch, "questions.jsonl"), [[photo] for photo in photos])
        flags = [f"--model={args.model}", "--set=data.tiles=false", f"--set=cache.dir={scratch}/cache"]
        ours = cpu_seconds(lambda: answer(args.bin, data, *flags, f"--samples={SAMPLES}", f"--set=eval.temperature={TEMPERATURE}"))
        for share_tower in (False, True):
            theirs = cpu_seconds(partial(answer_in_transformers, reference, photos, share_tower))
            line = {"quorum": ours, "transformers": theirs, "share_tower": share_tower, "ratio": theirs / ours}
            print(json.dumps({"answer": line}), flush=True)
        print(json.dumps({"warm_training": training(args.bin, data, flags, times["warm"])}))


if __name__ == "__main__":
    main()
