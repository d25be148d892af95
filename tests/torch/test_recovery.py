"""Kills, and checkpoints on other numbers of ranks."""

import json
import random
import shutil
import signal
import time

import numpy as np
import pytest
from runs import ROOT, TORCH, Run, coordinator, cosine
from safetensors.torch import load_file

# Words of the commands of a rank, its Python process and the coordinator.
VICTIMS = ["--backend", "quorum_torch serve", "--workers"]
STEPS = 20
SETTINGS = [TORCH, "learner.ranks=2", f"run.steps={STEPS}", "rollout.prompts_per_step=4"]


@pytest.fixture(scope="module")
def undisturbed(tmp_path_factory):
    return Run(tmp_path_factory.mktemp("undisturbed") / "run", *SETTINGS).finish()


def kill(run, victim, in_checkpoint, rng):
    """After one more checkpoint is durable, so that each kill returns to another."""
    run.wait("a step", run.metrics)
    newest = "SELECT MAX(checkpoint) FROM steps"
    before = run.ledger(newest)
    run.wait("a checkpoint", lambda: run.ledger(newest) != before)
    process = rng.choice(run.processes(victim))
    if in_checkpoint:
        run.wait("the files of a checkpoint", lambda: list(run.dir.glob("checkpoints/.tmp*/*")))
    time.sleep(rng.uniform(0, 0.02 if in_checkpoint else 1))
    process.kill()
    writing = bool(list(run.dir.glob("checkpoints/.tmp*")))
    if victim == "--workers":
        run.finish(status=-9).resume()
    return writing


@pytest.mark.parametrize("seed", range(4))
def test_five_kills(tmp_path, undisturbed, seed):
    run, rng = Run(tmp_path / "run", *SETTINGS), random.Random(seed)
    writing = [kill(run, VICTIMS[n % 3], n % 2 == 0, rng) for n in range(5 * seed, 5 * seed + 5)]
    run.finish().check_steps(STEPS)
    print(f"\n{sum(writing)} of 5 kills during a checkpoint")
    assert any(writing) and "returning to the checkpoint" in run.output.read_text()
    # On one CPU, PyTorch repeats its bits.
    np.testing.assert_equal(run.weights(), undisturbed.weights())
    assert run.metrics() == undisturbed.metrics()


@pytest.mark.parametrize("ranks", [1, 3])
def test_a_checkpoint_of_two_ranks_resumes_on_others(tmp_path, undisturbed, ranks):
    run = Run.at(shutil.copytree(undisturbed.dir, tmp_path / "run"))
    coordinator("rewind", run.dir, "--older")
    start = run.weights()
    run.resume("--ranks", ranks).finish().check_steps(STEPS)
    assert len(list(run.dir.glob(f"checkpoints/step-{STEPS:06}/*.distcp"))) == ranks
    # Without Adam's moments, the updates would point elsewhere.
    assert cosine(start, run.weights(), undisturbed.weights()) > 0.9999


def test_export_and_eval(tmp_path, undisturbed):
    shards = undisturbed.dir.glob(f"checkpoints/step-{STEPS:06}/model-*")
    stored = {name: tensor.numpy() for shard in shards for name, tensor in load_file(shard).items()}
    np.testing.assert_equal(undisturbed.weights(), stored)

    def answers(*args):
        coordinator("eval", *args, "--set=eval.questions=60", "--workers=1", "--to", to := tmp_path / "answers.jsonl")
        rows = [json.loads(line) for line in to.read_text().splitlines()]
        to.unlink()
        return rows

    small = ["--config", "tests/configs/small.toml", "--model"]
    exported = answers(*small, undisturbed.dir.with_suffix(f".step{STEPS}"))
    assert answers(undisturbed.dir) == exported != answers(*small, ROOT / "assets/model")


@pytest.mark.parametrize("setting", ["rollout.max_lag=1", "train.lora.rank=4", "recipe=distillation"])
def test_a_kill_with_other_state_to_restore(tmp_path, setting):
    run = Run(tmp_path / "run", TORCH, "run.steps=8", setting)
    run.wait("a checkpoint", lambda: len(run.metrics()) >= 4)
    run.process.kill()
    run.finish(status=-9).resume().finish().check_steps(8)
    if "max_lag" not in setting:
        native = Run(tmp_path / "native", "run.steps=8", setting).finish()
        assert run.metrics()[-1]["grad_norm"] == pytest.approx(native.metrics()[-1]["grad_norm"], rel=1e-2)


# A file of another size is fetched from the coordinator, which has the same changed one.
@pytest.mark.parametrize(("padding", "refusal"), [(b"", "its weights have digest"), (b" ", "has another hash")])
def test_a_restarted_rank_refuses_another_reference_model(tmp_path, padding, refusal):
    model = shutil.copytree(ROOT / "assets/model", tmp_path / "model")
    run = Run(tmp_path / "run", TORCH, f"model.path={model}", "run.steps=400", "rollout.prompts_per_step=4")
    run.wait("a checkpoint", lambda: list(run.dir.glob("checkpoints/step-*")))
    changed = bytearray((model / "model.safetensors").read_bytes())
    changed[-2] ^= 1
    (tmp_path / "other").write_bytes(changed + padding)
    (tmp_path / "other").replace(model / "model.safetensors")
    run.processes("--backend")[0].kill()
    assert refusal in run.finish(status=1).logs()


@pytest.mark.parametrize("every", [1, 1000])
def test_ctrl_c_saves_the_last_step_of_two_ranks(tmp_path, every):
    run = Run(tmp_path / "run", TORCH, "learner.ranks=2", "run.steps=8", f"checkpoint.every={every}")
    run.wait("two steps", lambda: len(run.metrics()) >= 2)
    run.process.send_signal(signal.SIGINT)
    saved = run.finish(status=130).metrics()
    assert (run.dir / f"checkpoints/step-{len(saved):06}").is_dir(), run.logs()
    run.resume().finish().check_steps(8)
    assert run.metrics()[: len(saved)] == saved
    assert "redone" not in run.output.read_text()
