"""Training from Python: callables as rewards, a callback, previews, and a notebook that is interrupted."""

import functools
import json
import threading
from pathlib import Path
from types import SimpleNamespace

import pandas as pd
import pytest
import quorum_vlm as quorum
from jupyter_client.manager import start_new_kernel
from PIL import Image

SMALL = {
    "rollout.prompts_per_step": 4,
    "rollout.group_size": 4,
    "rollout.max_new_tokens": 24,
    "rollout.temperature": 1.0,
    "optim.gradient_batches": 1,
    "data.suffix": "",
    "forgetting.check": False,
}
TASK = {"model": "model", "recipe": "mm_upt", "learning_rate": 1e-3, "settings": SMALL}
ROWS = [{"prompt": [{"role": "user", "content": f"What is {n}?"}], "bonus": n} for n in range(4)]


@pytest.fixture(autouse=True)
def inputs(home, checkout):
    Path("model").symlink_to(checkout / "tests/fixtures/tiny_digits/model")
    Path("digits.parquet").symlink_to(checkout / "tests/fixtures/tiny_digits/questions.parquet")


def read_responses():
    quorum._process.run(["ledger", "run", "export", "--parquet", "run.parquet"], progress=False)
    return pd.read_parquet("run.parquet")


def test_a_trl_users_rows_and_functions_work_as_they_are():
    scale = 0.125

    def length(completions, **kwargs):
        return [scale * len(completion[0]["content"]) for completion in completions]

    def bonus(completions, bonus, factor, **kwargs):
        return [factor * one for one in bonus]

    seen = []
    rewards = [length, functools.partial(bonus, factor=2), lambda completions, **kwargs: [1.0] * len(completions)]
    steps = quorum.train(
        ROWS, out="run", rewards=rewards, reward_weights=[1, 0.5, 3], steps=3, on_step=seen.append, as_frame=True, **TASK
    )
    responses = read_responses()
    assert list(responses.reward) == list(scale * responses.text.str.len() + responses.row + 3)
    assert [metrics["step"] for metrics in seen] == list(steps.step) == [1, 2, 3]
    assert list(steps["reward_by_part/bonus"]) == [3.0] * 3


def test_rows_may_have_several_images_or_none():
    red = Image.new("RGB", (32, 32), "red")
    rows = [{"prompt": "Which?", "images": images} for images in ([red, red], ["photos/1.png"], [])]
    first, second, third = quorum.answer(rows, model="smolvlm", short_answers=True)
    assert (first["image"].count(".png"), second["image"].count(".png"), third["image"]) == (2, 1, None)


def test_a_message_may_hold_an_image():
    parts = [{"type": "image", "image": Image.new("RGB", (32, 32), "red")}, {"type": "text", "text": "Which?"}]
    [row] = quorum.answer([{"prompt": [{"role": "user", "content": parts}]}], model="smolvlm", short_answers=True)
    assert (row["image"][-4:], row["error"]) == (".png", None)


@pytest.mark.long
def test_a_class_reaches_a_function_as_its_index():
    import datasets

    rows = datasets.Dataset.from_list([{**row, "label": row["bonus"] % 2} for row in ROWS])
    rows = rows.cast_column("label", datasets.ClassLabel(names=["no", "yes"]))
    quorum.train(rows, out="run", rewards=lambda completions, label: [one == 1 for one in label], steps=1, **TASK)
    responses = read_responses()
    assert list(responses.reward) == list(responses.row % 2)

    Path("run").rename("first")
    quorum.train(rows, model="first", out="run")
    responses = read_responses()
    assert list(responses.reward) == list(responses.row % 2) != []


def test_the_majority_adds_to_a_function():
    def brief(completions, **kwargs):
        return [len(text) / 8 for text in completions]

    quorum.train("digits.parquet", out="run", rewards=[brief, "majority"], reward_weights=[0.5, 2], steps=1, **TASK)
    responses = read_responses().query("outcome in ['used', 'zero_variance']")
    agrees = responses.votes == responses.groupby("row").votes.transform("max")
    assert agrees.any() and not agrees.all()
    assert list(responses.reward) == list(responses.text.str.len() / 16 + 2 * agrees)
    assert {"reward_by_part/brief", "reward_by_part/majority"} <= json.loads(Path("run/metrics.jsonl").read_text()).keys()


def test_a_run_that_goes_on_has_the_functions_that_the_first_had():
    quorum.train(ROWS, out="first", rewards=lambda completions: [len(one[0]["content"]) for one in completions], steps=1, **TASK)
    next(Path(".quorum-inputs").rglob("rewards.py")).write_text("raise SystemExit")
    quorum.train(ROWS[:2], model="first", out="run")
    responses = read_responses()
    assert list(responses.reward) == list(responses.text.str.len()) != []


def test_a_repeated_call_must_have_the_same_functions_and_arguments():
    def define(source, sign):
        names = {"RULE": SimpleNamespace(sign=sign), "sign": object(), "__name__": "__main__"}
        exec(f"def score(completions, **kwargs):\n{source}", names)  # noqa: S102
        return names["score"]

    body = "    return [RULE.sign * len(str(one)) for one in completions]"
    call = {"out": "run", "steps": 1, "learning_rate": 1e-4, **TASK}
    first = quorum.train(ROWS, rewards=define(body, 1), **call)
    assert quorum.train(ROWS, rewards=define(f"    # The same.\n{body}", 1), **call)["run_id"] == first["run_id"]
    for changed, difference in [
        ({"rewards": define(body, -1)}, "the reward score has changed"),
        ({"rewards": define(body.replace("sign *", "sign -"), 1)}, "the reward score has changed"),
        ({"learning_rate": None}, r"it lacks learning_rate, and its rewards are \[\], and the run's \['score'\]"),
    ]:
        with pytest.raises(quorum.QuorumError, match=difference):
            quorum.train(ROWS, **(call | changed))


def test_a_repeated_call_notices_an_edit_to_an_imported_module():
    Path("weights.py").write_text("SIGN = 1\n")
    Path("score.py").write_text(
        "import weights\ndef score(completions, **_):\n    return [weights.SIGN * len(str(one)) for one in completions]\n"
    )
    call = {"out": "run", "steps": 1, "rewards": "score.py:score", **TASK}
    first = quorum.train(ROWS, **call)
    assert quorum.train(ROWS, **call)["run_id"] == first["run_id"]
    Path("weights.py").write_text("SIGN = -1\n")
    with pytest.raises(quorum.QuorumError, match=r"weights\.py has changed"):
        quorum.train(ROWS, **call)


def test_a_function_that_cannot_be_sent_is_refused_at_once():
    lock = threading.Lock()
    with pytest.raises(quorum.QuorumError, match="inside the function"):
        quorum.train(ROWS, out="run", rewards=lambda completions: [lock], **TASK)
    assert not Path("run").exists()


def test_a_run_is_previewed_evaluated_and_compared():
    task = {"model": "model", "recipe": "mm_upt", "settings": SMALL}
    assert quorum.plan("digits.parquet", steps=7, **task)["mistakes"] == []
    assert quorum.plan("missing.jsonl", **task)["mistakes"] != []
    assert len(quorum.probe("digits.parquet", prompts=8, as_frame=True, **task)) == 1

    reports = [quorum.train("digits.parquet", test="digits.parquet", out=f"run{n}", steps=2, seed=n, **TASK) for n in (1, 2)]
    graded = quorum.eval("digits.parquet", model="run1", step="last", as_frame=True)
    assert graded.greedy.mean() == reports[0]["eval"]["after"]["greedy"]
    assert quorum.compare("run1", "run2")["settings"] == [{"key": "run.seed", "values": ["1", "2"]}]


DEFINE = f"""
import quorum_vlm as quorum
WEIGHT = 0.25

def read(completion):
    return completion[0]["content"]

def odd(completions, **kwargs):
    return [WEIGHT * (len(read(completion)) % 3) for completion in completions]

def train(out, **options):
    rows = [{{"question": f"What is {{n}}?"}} for n in range(4)]
    return quorum.train(rows, out=out, rewards=odd, steps=40, **options, **{TASK!r})
"""
UNTIL_INTERRUPTED = """
import time
def wait(metrics):
    print("stepped", flush=True)
    time.sleep(60)
train("run", on_step=wait)
"""


def run_cells(*cells):
    """Runs the cells in a new kernel, presses the stop button if one prints "stepped", and returns their errors."""
    kernel, client = start_new_kernel()

    def watch(message):
        if "stepped" in message["content"].get("text", ""):
            kernel.interrupt_kernel()

    try:
        replies = [client.execute_interactive(cell, output_hook=watch, timeout=300)["content"] for cell in cells]
    finally:
        client.stop_channels()
        kernel.shutdown_kernel(now=True)
    return [f"{reply['ename']}: {reply['evalue']}" for reply in replies if reply["status"] != "ok"]


def test_a_notebook_trains_with_its_own_function_is_interrupted_resumes_and_exports():
    assert run_cells(DEFINE, UNTIL_INTERRUPTED) == ["KeyboardInterrupt: "]
    assert not Path("run/report.json").exists()
    assert run_cells(DEFINE, 'train("run")', 'quorum.export("run", "trained")', 'train("whole")') == []
    resumed, whole = (json.loads(Path(run, "report.json").read_text()) for run in ("run", "whole"))
    assert (resumed["epochs"], resumed["weights_sha256"]) == (2, whole["weights_sha256"])
    assert Path("trained/model.safetensors").is_file()
