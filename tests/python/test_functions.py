"""`label`, `train`, `compare` and `export` on tiny models."""

import signal
import subprocess
import sys
import time
import tomllib
from pathlib import Path
from typing import Literal

import numpy as np
import pandas as pd
import psutil
import pytest
import quorum_vlm as quorum
from pydantic import BaseModel
from quorum_vlm._commands import format_settings

COLOURS = ["red", "green", "blue"]
TASK = {"question": "Which colour?", "choices": COLOURS}


def test_a_folder_is_labelled_without_leaving_files(capsys):
    labels = pd.DataFrame(quorum.label("photos", voters="votes.csv", **TASK))
    assert list(labels.label) == COLOURS * 2
    assert labels.confidence.dtype == float
    assert "votes.csv" in capsys.readouterr().err
    assert {path.name for path in Path().iterdir()} <= {"photos", "votes.csv", "smolvlm", "siglip", "cache"}
    quorum.label("photos", voters="votes.csv", progress=False, **TASK)
    warnings = capsys.readouterr().err.splitlines()
    assert len(warnings) == 1 and "a lone voter" in warnings[0]


def test_paths_frames_and_bytes_give_the_same_labels_in_their_own_order():
    Path("elsewhere").mkdir()
    Path("photos/1.png").rename("elsewhere/0.png")
    paths = ["photos/2.png", "elsewhere/0.png", "photos/0.png", "photos/2.png"]
    inputs = [
        map(Path, paths),
        pd.DataFrame({"path": paths, "weight": [1.0, None, 2.0, 3.0]}, index=[9, 3, 5, 1]),
        [{"image": Path(path).read_bytes()} for path in paths],
    ]
    results = [pd.DataFrame(quorum.label(data, voters="siglip", choices=COLOURS)) for data in inputs]
    assert list(results[0].id) == list(results[1].id) == paths
    assert results[0].image_hash.nunique() == 3
    columns = ["image_hash", "label", "confidence", "runner_up"]
    assert results[0][columns].notna().all(axis=None)
    assert all(result[columns].equals(results[0][columns]) for result in results)


def test_a_pydantic_model_gives_typed_columns():
    class Item(BaseModel):
        colour: Literal["red", "green", "blue"]
        total: float

    for schema in (Item, Item.model_json_schema()):
        rows = quorum.label("photos", voters="votes.csv", schema=schema)
        assert Item.model_validate(rows[1], strict=True) == Item(colour="green", total=1.5)


def test_the_locale_decides_how_a_number_is_read():
    pd.DataFrame({"image": ["0.png"], "total": ["1.234"]}).to_csv("totals.csv", index=False)
    schema = {"properties": {"total": {"type": "number"}}}
    assert quorum.label("photos", voters="totals.csv", schema=schema, locale="de-DE")[0]["total"] == 1234


def test_synonyms_and_known_labels_count_and_the_labels_can_be_exported():
    frame = pd.DataFrame({"image": ["photos/0.png", "photos/1.png"], "mine": [None, "blue"]})
    choices = [["crimson", "red"], "green", "blue"]
    quorum.label(frame, voters="votes.csv", question="Which?", choices=choices, known_labels="mine", to="labels.csv")
    folders = quorum.export("labels.csv", "sorted", links=True)
    assert sorted(str(path) for path in folders.glob("*/*")) == ["sorted/blue/1.png", "sorted/crimson/0.png"]
    assert (folders / "blue/1.png").samefile("photos/1.png")


@pytest.mark.parametrize(
    ("data", "options", "message"),
    [
        ("missing", {}, "missing: not found"),
        ("photos", {"settings": {"pool.neighbors": 0}}, "pool.neighbours"),
        ("photos", {"flags": ["--nonsense"]}, "unexpected argument '--nonsense'"),
        ([], {}, "no rows"),
        (["photos/0.png", "gone.png"], {}, "row 1 .* no file gone.png"),
        (pd.DataFrame({"picture": ["a"]}), {}, "needs a column `image`"),
    ],
)
def test_a_mistake_raises_its_message(data, options, message):
    with pytest.raises(quorum.QuorumError, match=message):
        quorum.label(data, voters="votes.csv", **TASK, **options)


def test_a_model_is_trained_compared_and_exported():
    paths = sorted(Path("photos").iterdir())
    settings = {"run.epochs": 0, "run.steps": 2, "train.lora.targets": ["k_proj"]}
    arguments = {"model": "smolvlm", "voters": ["votes.csv"], "out": "runs/mine", "settings": settings, **TASK}
    report = quorum.train(paths[:4], workers=2, **arguments)
    assert report["steps"] == 2
    assert Path("runs/mine/logs/worker-1.log").exists()
    assert quorum.train(paths[:4], **arguments)["weights_sha256"] == report["weights_sha256"]
    with pytest.raises(quorum.QuorumError):
        quorum.train(paths[1:5], **arguments)

    held_out = pd.DataFrame({"image": paths[4:], "answer": ["green", "blue"]})
    result = quorum.compare("runs/mine", held_out, by_labels=True)
    assert (result["rows"], result["judge"], result["outcome"]["level"]) == (2, "labels", "cannot_tell")
    assert "k_proj" in (quorum.export("runs/mine", "adapter", adapter=True) / "adapter_config.json").read_text()


def test_short_answers_reach_the_run():
    settings = {"run.epochs": 0, "run.steps": 1, "forgetting.check": False}
    quorum.train("photos", model="smolvlm", question="Which?", out="run", short_answers=True, recipe="mm_upt",
                 settings=settings)
    assert tomllib.loads(Path("run/config.resolved.toml").read_text())["vote"]["extract"]["whole"]


def test_the_installed_command_runs_the_mm_upt_preset():
    settings = ["run.steps=1", "eval.questions=8", "cluster.listen=127.0.0.1:0", "cluster.http=127.0.0.1:0"]
    command = ["quorum", "train", "--preset=digits-mm-upt", *(f"--set={setting}" for setting in settings)]
    assert "1 step, 256 responses" in subprocess.check_output(command, text=True, timeout=300)


LONG_CALLS = [
    "train('photos', model='smolvlm', question='Which?', out='run', settings={'run.epochs': 100000})",
    "label([{'image': 'photos/0.png', 'question': f'Is it {n}?'} for n in range(3000)], voters='smolvlm')",
]


def wait_for_worker(python: psutil.Popen) -> list[psutil.Process]:
    """Returns all processes below `python`, once a rollout worker is among them."""
    deadline = time.monotonic() + 120
    while True:
        children = python.children(recursive=True)
        names = [process.info["name"] for process in psutil.process_iter(["name"]) if process in children]
        if "rollout-worker" in names:
            return children
        assert time.monotonic() < deadline and python.poll() is None
        time.sleep(0.05)


def kill_survivors(processes: list[psutil.Process], seconds: float) -> list[psutil.Process]:
    """Kills and returns the processes that are still alive after `seconds`."""
    _, remaining = psutil.wait_procs(processes, timeout=seconds)
    survivors = [process for process in remaining if process.is_running() and process.status() != psutil.STATUS_ZOMBIE]
    for process in survivors:
        process.kill()
    return survivors


@pytest.mark.parametrize("call", LONG_CALLS)
def test_an_interrupt_stops_every_process(call):
    # As in a notebook, Python alone gets the signal and lives on.
    script = f"""
import quorum_vlm, signal, time
signal.signal(signal.SIGINT, signal.default_int_handler)
try:
    quorum_vlm.{call}
except KeyboardInterrupt:
    print("interrupted", flush=True)
    time.sleep(300)
"""
    python = psutil.Popen([sys.executable, "-c", script], stdout=subprocess.PIPE, text=True)
    try:
        children = wait_for_worker(python)
        python.send_signal(signal.SIGINT)
        assert python.stdout.readline() == "interrupted\n"
        assert not kill_survivors(children, 10)
    finally:
        python.kill()


@pytest.mark.parametrize("call", LONG_CALLS)
def test_killing_python_stops_every_process(call: str) -> None:
    # The call runs in a thread, and a fork of Python outlives the original.
    script = f"""
import os, quorum_vlm, threading, time
threading.Thread(target=lambda: quorum_vlm.{call}).start()
input()
if fork := os.fork():
    print(fork, flush=True)
time.sleep(300)
"""
    python = psutil.Popen([sys.executable, "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    try:
        children = wait_for_worker(python)
        print(file=python.stdin, flush=True)
        fork = psutil.Process(int(python.stdout.readline()))
    finally:
        python.kill()
    survivors = kill_survivors(children, 30)
    fork.kill()
    assert not survivors


def test_settings_take_the_values_of_numpy() -> None:
    settings = {"pool.neighbours": np.int64(3), "pool.prior": np.float32(0.5), "data.tiles": np.False_}
    quorum.label("photos", voters="votes.csv", to="labels.csv", settings=settings, **TASK)
    config = tomllib.loads(Path("labels.csv.run/config.resolved.toml").read_text())
    assert [config["pool"]["neighbours"], config["pool"]["prior"], config["data"]["tiles"]] == [3, 0.5, False]

    lists = {"array": np.array([1, 2]), "list": [np.int32(1), np.True_], "path": Path("a/b")}
    assert format_settings(lists) == ["array=[1, 2]", "list=[1, true]", 'path="a/b"']
