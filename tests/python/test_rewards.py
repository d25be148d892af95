"""`--reward` with the signatures of EasyR1, verl and TRL. The ledger's rewards are compared with direct calls."""

import json
import os
import runpy
import shutil
import subprocess
import sysconfig
from pathlib import Path

import pandas as pd
import pytest

QUORUM = Path(os.environ.get("QUORUM_BIN") or sysconfig.get_path("scripts")) / "quorum"
SMALL = [
    "run.steps=2",
    "rollout.prompts_per_step=4",
    "rollout.group_size=4",
    "rollout.max_new_tokens=24",
    "rollout.temperature=1.0",
    "optim.gradient_batches=1",
    "optim.learning_rate=1e-3",
    "data.suffix=",
]
ROWS = [{"problem": f"What is {n}?", "answer": f"#### {n % 2}", "extra_info": {"bonus": n / 8}} for n in range(4)]

FUNCTIONS = """
def rate(text, truth, bonus):
    return len(text) % 7 / 8 + len(truth) + bonus - 3

def easyr1(reward_input):
    text = reward_input["response"]
    return {"overall": rate(text, reward_input["ground_truth"], reward_input["extra_info"]["bonus"]), "size": len(text)}

def easyr1_batch(reward_inputs):
    return [easyr1(one) for one in reward_inputs]

def mm_upt(predict_str, ground_truth, extra_info):
    return rate(predict_str, ground_truth, extra_info["bonus"])

def verl(data_source, solution_str, ground_truth, extra_info=None):
    print("debugging")
    return {"score": rate(solution_str, ground_truth, extra_info["bonus"])}

def verl_batch(data_sources, solution_strs, ground_truths, extra_infos):
    return [verl(*row) for row in zip(data_sources, solution_strs, ground_truths, extra_infos)]

async def trl(completions, answer, extra_info, **kwargs):
    return [rate(text, truth, info["bonus"]) for text, truth, info in zip(completions, answer, extra_info)]

def hide(function):
    return lambda *args, **kwargs: function(*args, **kwargs)

@hide
def decorated(solution_str, ground_truth, extra_info, problem=None):
    assert problem is None
    return rate(solution_str, ground_truth, extra_info["bonus"])

class Swift:
    def __call__(self, completions, answer, extra_info, **kwargs):
        return [rate(text, truth, info["bonus"]) for text, truth, info in zip(completions, answer, extra_info)]

def read_judge(reply):
    return reply["choices"][0]["message"]["content"]

def length(completions, scale, **kwargs):
    return [scale * len(text) for text in completions]
"""


@pytest.fixture(autouse=True)
def inputs(home, checkout):
    Path("model").symlink_to(checkout / "tests/fixtures/tiny_digits/model")
    write_rows(ROWS)
    Path("score.py").write_text(FUNCTIONS)


def write_rows(rows):
    Path("data.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))


def quorum(*arguments, status=0):
    done = subprocess.run([QUORUM, *arguments], capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


def train(*arguments, out="run", status=0):
    return quorum("train", "--model", "model", "--data", "data.jsonl", "--out", out, *SMALL, *arguments, status=status)


def read_responses(run="run"):
    quorum("ledger", run, "export", "--parquet", f"{run}.parquet")
    return pd.read_parquet(f"{run}.parquet")


def read_metrics(run="run"):
    return pd.read_json(f"{run}/metrics.jsonl", lines=True)


def read_weights(run):
    return json.loads(Path(run, "report.json").read_text())["weights_sha256"]


def call_directly(responses):
    rate = runpy.run_path("score.py")["rate"]
    rows = [ROWS[row] for row in responses["row"]]
    return [rate(text, row["answer"], row["extra_info"]["bonus"]) for text, row in zip(responses["text"], rows)]


@pytest.mark.parametrize(
    "function", ["easyr1", "easyr1_batch", "mm_upt", "verl", "verl_batch", "decorated", "trl", "Swift"]
)
def test_rewards_equal_those_of_a_direct_call(function):
    said = train("--reward", f"score.py:{function}")
    assert "label" in said and "debugging" not in said
    responses = read_responses()
    assert len(responses) == 32
    assert list(responses["reward"]) == call_directly(responses)
    assert read_metrics()["grad_norm"].min() > 0


def test_functions_are_weighted_and_their_parts_get_curves():
    train("--reward", "score.py:easyr1", "--reward", "score.py:length=0.5", 'rollout.reward_kwargs={"scale": 4}')
    responses = read_responses()
    lengths = responses["text"].str.len()
    assert list(responses["reward"]) == list(call_directly(responses) + 2 * lengths)
    means = list(lengths.groupby(responses["step"]).mean())
    assert list(read_metrics()["reward_by_part/easyr1/size"]) == pytest.approx(means)
    assert list(read_metrics()["reward_by_part/length"] / 4) == pytest.approx(means)


def test_with_the_majority_as_ground_truth_labels_do_not_matter():
    Path("seen.py").write_text(
        "def score(completions, ground_truth, answer, **kwargs):\n"
        "    assert answer == ground_truth and 'secret' not in str([answer, kwargs])\n"
        "    truths = [truth.removeprefix('#### ') for truth in ground_truth]\n"
        "    return [float(truth in text) + len(text) / 64 for text, truth in zip(completions, truths)]\n"
    )
    flags = ["--reward", "seen.py:score", "rollout.ground_truth=majority", "vote.extract.whole=true"]
    flags += ["vote.tie=first", "vote.min_votes=1", "vote.min_answered=0"]
    write_rows([{**row, "answer": "#### secret", "extra_info": {"gt": "secret"}} for row in ROWS])
    assert "majority" in train(*flags, out="labelled")
    assert read_metrics("labelled")["grad_norm"].max() > 0

    write_rows([{"problem": row["problem"]} for row in ROWS])
    train(*flags, out="unlabelled")
    assert read_weights("labelled") == read_weights("unlabelled")
    assert "rollout.ground_truth=majority" in train("--reward", "score.py:easyr1", status=1)


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        ("raise KeyError('oops')", "raised KeyError at faulty.py, line 4: 'oops'"),
        ("return [float('nan')] * 4", "returned nan"),
        ("return [1.0]", "not a list with 4 rewards"),
        ("time.sleep(600)", "rollout.reward_seconds"),
        ("os._exit(3)", "logs/reward.log"),
    ],
)
def test_a_faulty_function_stops_the_run_which_resumes_once_it_is_fixed(fault, message):
    source = (
        "import os, time\n"
        "def score(completions, trainer_state, **kwargs):\n"
        "    if trainer_state.global_step == 1:\n"
        "        {}\n"
        "    return [len(text) for text in completions]\n"
    )
    flags = ["--reward", "faulty.py:score", "rollout.reward_seconds=4"]
    Path("faulty.py").write_text(source.format(fault))
    assert message in train(*flags, status=1)

    Path("faulty.py").write_text(source.format("pass"))
    assert "faulty.py has changed since the run began" in quorum("resume", "run")
    train(*flags, out="undisturbed")
    assert read_weights("run") == read_weights("undisturbed")


EDITING = """
import os, sys
from pathlib import Path
import helper

def disarm():
    # Several copies of the function run at once, and exactly one of them succeeds.
    try:
        os.remove("armed")
    except FileNotFoundError:
        return False
    return True

def score(completions, trainer_state, **kwargs):
    if trainer_state.global_step == 1 and disarm():
        Path(__file__).write_text(Path(__file__).read_text().replace("BASE = " + "1", "BASE = 100"))
        {}
        os._exit(1)
    weight = float(Path(__file__).with_name("weight.txt").read_text())
    return [weight * (BASE + helper.BONUS) + len(text) % 2 for text in completions]

BASE = 1
"""


@pytest.mark.parametrize("edit", ["Path(helper.__file__).write_text('BONUS = 200')", "os.remove(helper.__file__)"])
def test_a_run_keeps_its_function_in_a_new_process_and_on_resume(edit):
    Path("mine").mkdir()
    Path("mine/editing.py").write_text(EDITING.format(edit))
    Path("mine/helper.py").write_text("BONUS = 2")
    Path("mine/weight.txt").write_text("2")
    Path("armed").touch()
    train("--reward", "mine/editing.py:score")
    assert not Path("armed").exists()

    printed = " ".join(quorum("extend", "run", "--steps", "3", "--workers", "1").split())
    assert "helper.py has changed since the run began, which keeps its original" in printed
    responses = read_responses()
    assert set(responses.step) == {1, 2, 3}
    assert set(responses.reward) <= {6, 7}

    shutil.rmtree("run/reward-code")
    Path("mine/helper.py").write_text("BONUS = 200")
    assert "new ones get the new function's" in " ".join(quorum("extend", "run", "--steps=4", "--workers=1").split())
    assert set(read_responses().query("step == 4").reward) <= {600, 601}


def test_a_resume_notices_changed_columns():
    train("--reward", "score.py:verl")
    assert "have changed" not in quorum("resume", "run")
    write_rows([{**row, "extra_info": {"bonus": 9}} for row in ROWS])
    assert "that the reward function gets have changed" in quorum("resume", "run")


def test_mistakes_are_refused_before_the_run_and_only_training_imports_the_file():
    assert "that file has: rate, easyr1" in train("--reward", "score.py:missing", status=1)
    assert "takes `scale`, which is no column" in train("--reward", "score.py:length", status=1)

    Path("marks.py").write_text("open('imported', 'w')\nimport absent_package\n")
    for command in ("config", "plan"):
        quorum(command, "--model", "model", "--data", "data.jsonl", *SMALL, "--reward", "marks.py:score")
    assert not Path("imported").exists()
    assert "No module named 'absent_package'; install it" in train("--reward", "marks.py:score", status=1)
    assert Path("imported").exists()
