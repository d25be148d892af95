"""`--device auto` against the vLLM, torch and transformers that the extra `[gpu]` installs, without vLLM's kernels."""

import json
import subprocess
import sys

import pytest
from runs import RANDOM, ROOT, TIMEOUT, Run, questions
from test_auto import AUTO, install_vllm, record_commands  # noqa: F401
from test_colocate import events

PARSE = "import json, sys, wheel_server; [wheel_server.parse(['serve', *words]) for words in json.load(sys.stdin)]"
RECORD_PACKS = """
import json, sys
if "quorum_torch" in sys.orig_argv and "serve" in sys.orig_argv:
    from quorum_torch.serve import Rank
    forward = Rank.forward
    def record(rank, packs, **others):
        with open({file!r}, "a") as file:
            file.writelines(json.dumps(pack) + "\\n" for pack in packs)
        return forward(rank, packs, **others)
    Rank.forward = record
"""
METHODS = {
    "full": [],
    "frozen": ['train.freeze=["vision"]'],
    "lora": ["train.lora.rank=2", 'train.lora.targets=["q_proj","v_proj","down_proj"]'],
}


def test_each_chosen_command_gives_a_valid_configuration(tmp_path, install_vllm, monkeypatch):  # noqa: F811
    commands = json.dumps(record_commands(tmp_path, install_vllm, monkeypatch))
    subprocess.run([sys.executable, "-c", PARSE, "serve", "unused"], input=commands, text=True, cwd=ROOT / "tests/torch", check=True, timeout=TIMEOUT)


@pytest.mark.parametrize("method", METHODS)
@pytest.mark.parametrize("family", ["qwen2_5_vl", "qwen3_vl"])
def test_weights_arrive_and_positions_agree(tmp_path, install_vllm, monkeypatch, family, method):  # noqa: F811
    install_vllm(f'exec {sys.executable} {ROOT}/tests/torch/wheel_server.py "$@" --events {tmp_path}/events')
    (tmp_path / "sitecustomize.py").write_text(RECORD_PACKS.format(file=str(tmp_path / "packs")))
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    own = [f"model.path=tests/fixtures/{family}", *RANDOM, *questions(tmp_path, [1, 2]), "optim.learning_rate=1e-2"]
    run = Run(tmp_path / "run", *own, *METHODS[method], "run.steps=2", flags=AUTO)
    run.finish().check_steps(2)
    assert run.metrics()[0]["grad_norm"] > 0.01
    assert len(events(tmp_path, "start")) == 1

    weights = events(tmp_path, "weights")
    assert weights and not any(event["differing"] for event in weights)
    if method == "lora":
        adapter = events(tmp_path, "adapter")[-1]
        assert adapter["loaded"] == pytest.approx(adapter["sent"], rel=0.02) and adapter["sent"] > 0
    else:
        assert weights[0]["total"] != weights[-1]["total"]

    prompts = {tuple(event["ids"]): event for event in events(tmp_path, "prompt")}
    packs = [json.loads(line) for line in (tmp_path / "packs").read_text().splitlines()]
    assert {len(pack["grids"]) for pack in packs} == {1, 2}
    for pack in packs:
        prompt = prompts[tuple(pack["ids"])]
        assert (pack["positions"], pack["next_position"]) == (prompt["positions"], prompt["next_position"])
