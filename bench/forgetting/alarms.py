"""Whether the check for forgetting warns when it should and only then, and what it costs."""

import shutil

from questions import Row
from work import ShopWork, to_flags

ONE_STEP = [f"one-step-{seed}" for seed in range(1, 21)]
CHECKED = ["damaged", *ONE_STEP, "cost"]


def share_start_answers(work: ShopWork, name: str) -> None:
    """The start model gives every run the same answers, so they are computed once."""
    folder = work.out / name / "forgetting"
    folder.mkdir(exist_ok=True)
    for file in (work.out / "damaged/forgetting").glob("start-*.json"):
        shutil.copyfile(file, folder / file.name)


def measure_check(work: ShopWork, name: str) -> Row:
    few = work.data / "few.jsonl"
    if name == "damaged":
        # Ten times the recipe's learning rate.
        work.teach(name, few, "ensemble", ["optim.learning_rate=5e-3"])
    elif name == "cost":
        # As in the README: without --int8, and with only the training images in the cache.
        flags = to_flags([f"cache.dir={work.out / 'cost-cache'}", "run.epochs=1"])
        work.train(name, few, [*work.list_voters(), "--recipe", "ensemble", *flags])
    else:
        # Without a warm-up, the step has the whole learning rate.
        seed = name.rsplit("-", 1)[1]
        work.teach(name, few, "ensemble", ["run.epochs=0", "run.steps=1", "optim.warmup_steps=0", f"run.seed={seed}"])
        share_start_answers(work, name)
    result = work.check(name)
    leaks = {"leaks": result["leaks"]["trained"], "start_leaks": result["leaks"]["start"]}
    seconds = round(work.count_seconds(f"{name}.check"))
    return {"model": name, "level": result["level"], **result["known"], **leaks, "check_cpu_seconds": seconds}
