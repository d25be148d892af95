"""Experiments from EasyR1, verl and TRL, with a model whose few replies are known."""

import json
import os
import shutil
import struct
import subprocess
import sysconfig
import tomllib
from itertools import pairwise
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

QUORUM = Path(os.environ.get("QUORUM_BIN") or sysconfig.get_path("scripts")) / "quorum"
WIDTH = 32
SMALL = "--model model --data rows.jsonl run.steps=1 rollout.prompts_per_step=4 optim.gradient_batches=1"
SMALL += " rollout.group_size=16 rollout.max_new_tokens=16"
EASY_R1 = """
data: {train_files: rows.jsonl, prompt_key: problem, rollout_batch_size: 4}
worker:
  actor: {global_batch_size: 4, model.model_path: model}
  rollout: {n: "16"}
trainer: {max_steps: 1}
"""
VERL = """
data.train_files=rows.jsonl data.train_batch_size=4 actor_rollout_ref.model.path=model algorithm.adv_estimator=grpo
actor_rollout_ref.actor.ppo_mini_batch_size=4 actor_rollout_ref.rollout.n=16 trainer.total_training_steps=1
trainer.logger=console
"""
FUNCTIONS = """
import time

def boxed(reward_inputs):
    return [{"overall": float("{" + one["ground_truth"] + "}" in one["response"])} for one in reward_inputs]

def half(data_source, solution_str, ground_truth, extra_info=None):
    return 0.5 * (ground_truth in solution_str)

def tagged(completions, answer, **kwargs):
    return [float(f"<result>{truth}</result>" in text) for text, truth in zip(completions, answer)]

def brief(completion_ids, **kwargs):
    return [1 / len(ids) for ids in completion_ids]

def undecided(completions, **kwargs):
    return [{"yes": 1.0, "no": 0.0}.get(text) for text in completions]

def slow(reward_input):
    time.sleep(0.15)
    return len(reward_input["response"])

def flood(reward_input):
    while True:
        print("x" * 100_000)

def many_parts(reward_input):
    return {"overall": 1, **{f"part{number}": 0 for number in range(300)}}
"""


def write_tensors(path, tensors):
    ends = np.cumsum([0, *(4 * tensor.size for tensor in tensors.values())]).tolist()
    header = {
        name: {"dtype": "F32", "shape": tensor.shape, "data_offsets": span}
        for (name, tensor), span in zip(tensors.items(), pairwise(ends))
    }
    text = json.dumps(header).encode()
    text = text.ljust(len(text) + -len(text) % 8)
    values = b"".join(tensor.astype("<f4").tobytes() for tensor in tensors.values())
    Path(path).write_bytes(struct.pack("<Q", len(text)) + text + values)


@pytest.fixture
def teach(checkout):
    """Writes `model`, whose next token depends only on the last. A reply is a token, or a list of them."""

    def write_model(*replies):
        source = checkout / "assets/model"
        Path("model").mkdir()
        for name in ["tokenizer_config.json", "generation_config.json", "chat_template.json"]:
            shutil.copyfile(source / name, f"model/{name}")
        tokenizer = json.loads((source / "tokenizer.json").read_text())
        added = tokenizer["added_tokens"]
        end = next(token["id"] for token in added if token["content"] == "<|im_end|>")
        first = added[-1]["id"] + 1
        replies = [[reply] if isinstance(reply, str) else reply for reply in replies]
        ids = {text: first + at for at, text in enumerate(token for reply in replies for token in reply)}
        added += [{**added[0], "id": number, "content": text, "special": False} for text, number in ids.items()]
        Path("model/tokenizer.json").write_text(json.dumps(tokenizer))

        size = first + len(ids)
        states = np.maximum(np.arange(size) - first + 1, 0)
        head = np.zeros((size, WIDTH))
        for reply in replies:
            for last, following in pairwise([0, *(ids[token] for token in reply), end]):
                head[following, states[last]] = 5.05 if reply is replies[0] else 5
        tensors = {"model.embed_tokens.weight": np.eye(WIDTH)[states], "lm_head.weight": head}
        for norm in ["norm", "layers.0.input_layernorm", "layers.0.post_attention_layernorm"]:
            tensors[f"model.{norm}.weight"] = np.ones(WIDTH)
        for name in ["self_attn.q", "self_attn.k", "self_attn.v", "self_attn.o", "mlp.gate", "mlp.up", "mlp.down"]:
            tensors[f"model.layers.0.{name}_proj.weight"] = np.zeros((WIDTH, WIDTH))
        for name in "qkv":
            tensors[f"model.layers.0.self_attn.{name}_proj.bias"] = np.zeros(WIDTH)
        write_tensors("model/model.safetensors", tensors)
        config = {"architectures": ["Qwen2ForCausalLM"], "model_type": "qwen2", "vocab_size": size, "eos_token_id": end}
        config |= {"hidden_size": WIDTH, "intermediate_size": WIDTH, "num_hidden_layers": 1, "rms_norm_eps": 1e-6}
        config |= {"num_attention_heads": 2, "num_key_value_heads": 2, "rope_theta": 1e6, "tie_word_embeddings": False}
        Path("model/config.json").write_text(json.dumps({**config, "max_position_embeddings": 4096}))

    return write_model


@pytest.fixture(autouse=True)
def inputs(home):
    write_rows(problem="What is 3 plus 15?", answer="18")
    Path("score.py").write_text(FUNCTIONS)
    Path("easy.yaml").write_text(EASY_R1)


def write_rows(name="rows.jsonl", **row):
    Path(name).write_text("".join(json.dumps({"id": number, **row}) + "\n" for number in range(4)))


def write_verl_rows(source):
    prompt = [{"role": "user", "content": "What is 3 plus 15?"}]
    write_rows(data_source=source, prompt=prompt, reward_model={"style": "rule", "ground_truth": "18"})


def quorum(line, *more, status=0):
    done = subprocess.run([QUORUM, *line.split(), *more], capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


def train(line, *more, status=0):
    return " ".join(quorum(f"train {line} --out run", *more, status=status).split())


def read_rewards():
    """The reward of each distinct response."""
    quorum("ledger run export --parquet run.parquet")
    responses = pd.read_parquet("run.parquet")
    return {text: pytest.approx(reward) for text, reward in zip(responses["text"], responses["reward"])}


def read_config():
    return tomllib.loads(Path("run/config.resolved.toml").read_text())


def test_flags_after_a_launch_script_s_overrides_win_and_the_other_way_round():
    overrides = "data.train_files=old.jsonl trainer.save_checkpoint_path=old worker.reward.reward_function=old.py:f"
    flags = "--data new.jsonl --out new --reward new.py:f"
    for line, winner in [(f"{overrides} {flags}", "new"), (f"{flags} {overrides}", "old")]:
        done = subprocess.run([QUORUM, "config", "config=easy.yaml", *line.split()], capture_output=True, check=True)
        config = tomllib.loads(done.stdout.decode())
        assert Path(config["run"]["dir"]).name == winner
        assert Path(config["data"]["train"]).name == f"{winner}.jsonl"
        assert [Path(spec).name for spec in config["rollout"]["reward_functions"]] == [f"{winner}.py:f"]


def test_older_keys_of_easyr1_pay_by_the_labels(teach):
    teach("So \\boxed{17}", "So \\boxed{18}")
    older = "worker.reward.compute_score=math worker.actor.use_kl_loss=true worker.actor.kl_loss_coef=5e-3"
    said = train(f"config=easy.yaml {older} trainer.test_freq=5", "data.system_prompt=Be brief.")
    assert read_rewards() == {"So \\boxed{17}": 0, "So \\boxed{18}": 0.9}
    assert read_config()["objective"]["beta"] == 0.005
    assert "Be brief." in said


def test_a_reward_that_is_lost_is_an_error_and_never_the_vote(teach):
    teach("So \\boxed{17}", "So \\boxed{18}")
    assert "--reward" in train("config=easy.yaml worker.reward.compute_score=mine", status=1)
    assert "the settings name no reward" in train("config=easy.yaml")
    assert read_rewards() == {"So \\boxed{17}": 0, "So \\boxed{18}": 1}


def test_easyr1_s_prompt_gains_no_column_and_no_instruction(teach):
    teach("So \\boxed{B}", "So \\boxed{18}")
    write_rows(problem="What is 3 plus 15?", answer="18", choices=["16", "18", "20"], hint="Add them.")
    Path("format.jinja").write_text("{{ content | trim }} Use a box.")
    said = train("config=easy.yaml data.format_prompt=format.jinja worker.reward.reward_function=score.py:boxed")
    assert "user | What is 3 plus 15? Use a box.<|im_end|>" in said
    assert read_rewards() == {"So \\boxed{B}": 0, "So \\boxed{18}": 1}


def test_verl_s_reward_section_is_read(teach):
    teach("So \\boxed{18}", "So \\boxed{17}")
    write_verl_rows("sums")
    function = "reward.custom_reward_function.path=score.py reward.custom_reward_function.name=half"
    train(f"{VERL} {function} reward.reward_manager.name=naive")
    assert read_rewards() == {"So \\boxed{18}": 0.5, "So \\boxed{17}": 0}


def test_verl_s_data_source_chooses_the_reward_and_its_order_is_kept(teach):
    rewards = {"<think>A</think> \\boxed{18}": 1, "\\boxed{18}": 0.9, "It is 18.": 0, "<think>B</think> \\boxed{7}": 0.1}
    teach(*rewards)
    write_verl_rows("hiyouga/geometry3k")
    train(f"{VERL} data.shuffle=False")
    assert read_rewards() == rewards
    assert list(pd.read_parquet("run.parquet")["row"].unique()) == [0, 1, 2, 3]


def test_trl_s_yaml_trains(teach):
    teach("So \\boxed{17}", "So \\boxed{18}")
    settings = {"model_name_or_path": "model", "dataset_name": "rows.jsonl", "dataset_prompt_column": "problem"}
    settings |= {"num_generations": 8, "per_device_train_batch_size": 32, "max_completion_length": 16}
    settings |= {"learning_rate": "3.0e-05", "max_steps": 1, "reward_funcs": "[score.half]", "logging_steps": 1}
    Path("trl.yaml").write_text("".join(f"{key}: {value}\n" for key, value in settings.items()))
    assert "user | What is 3 plus 15?<|im_end|>" in train("--config trl.yaml")
    assert read_rewards() == {"So \\boxed{18}": 0.5, "So \\boxed{17}": 0}
    assert read_config()["optim"]["learning_rate"] == 3e-5


def test_completions_serve_functions_for_strings_and_for_messages_alike(teach):
    teach("So 17", "So then 18")
    Path("texts.py").write_text(
        "def read(messages):\n"
        "    last = messages[-1]\n"
        "    return last['content'] if isinstance(last, dict) and 'content' in last else ''\n"
    )
    Path("forms.py").write_text(
        "from texts import read\n"
        "def as_messages(prompts, completions, **_):\n"
        "    return [float('18' in read(c) and '15?' in read(p)) for p, c in zip(prompts, completions)]\n"
        "def as_strings(completions, **_):\n"
        "    return [10 * len(c) * (c[0] == 'S') for c in completions]\n"
        "def unused(reply):\n"
        "    return reply['content']\n"
    )
    train(f"{SMALL} --reward forms.py:as_messages --reward forms.py:as_strings")
    assert read_rewards() == {"So 17": 50, "So then 18": 101}


def test_a_setting_chooses_the_form_of_completions_and_the_run_names_it(teach):
    teach("So 17", "So then 18")
    Path("forms.py").write_text(
        "def of_lists(prompts, completions, **_):\n"
        "    pairs = zip(prompts, completions)\n"
        "    return [sum('18' in m['content'] for m in p + c) if type(c) is list else 7 for p, c in pairs]\n"
    )
    said = train(f"{SMALL} --reward forms.py:of_lists")
    assert "set rollout.completion_form=messages" in said
    assert read_rewards() == {"So 17": 7, "So then 18": 7}

    shutil.rmtree("run")
    said = train(f"{SMALL} --reward forms.py:of_lists rollout.completion_form=messages")
    assert "completion_form" not in said
    assert read_rewards() == {"So 17": 0, "So then 18": 1}

    shutil.rmtree("run")
    write_rows(prompt=[{"role": "user", "content": "What is 3 plus 15?"}], answer="18")
    train(f"{SMALL} --reward forms.py:of_lists rollout.completion_form=text")
    assert read_rewards() == {"So 17": 7, "So then 18": 7}


def test_trl_s_flags_are_read():
    flags = "--model_name_or_path model --dataset_name rows.jsonl --num_generations 4 --use_peft"
    config = tomllib.loads(quorum(f"config {flags} --lora_target_modules k_proj o_proj"))
    assert config["rollout"]["group_size"] == 4
    assert (config["train"]["lora"]["rank"], config["train"]["lora"]["targets"]) == (16, ["k_proj", "o_proj"])


def test_a_function_of_token_ids_gets_them(teach):
    teach("Just 18", ["First add,", " then check,", " and so", " 18"])
    train(f"{SMALL} --reward score.py:brief")
    assert read_rewards() == {"Just 18": 0.5, "First add, then check, and so 18": 0.2}


def test_a_response_that_no_function_scores_gets_its_group_s_mean(teach):
    teach("yes", "no", "perhaps")
    train(f"{SMALL} --reward score.py:undecided")
    read_rewards()
    for _, group in pd.read_parquet("run.parquet").groupby("row"):
        unscored = group["text"] == "perhaps"
        assert unscored.any()
        assert list(group["reward"][unscored]) == pytest.approx([group["reward"][~unscored].mean()] * unscored.sum())


def test_a_prompt_with_its_own_format_stays_and_the_function_validates(teach):
    teach("<result>18</result>", "<result>17</result>")
    write_rows(prompt="What is 3 plus 15? Write it between <result> and </result>.", answer="18")
    write_rows("test.jsonl", prompt="What is 20 minus 2? Write it between <result> and </result>.", answer="18")
    said = train(f"{SMALL} --test test.jsonl --reward score.py:tagged")
    assert "</result>.<|im_end|>" in said
    assert "failing" not in said
    assert list(pd.read_json("run/evaluations.jsonl", lines=True)["reward"]) == [1, 1]


def test_a_run_with_a_function_says_that_it_adds_an_instruction(teach):
    teach("So 18", "So 17")
    said = train(f"{SMALL} --reward score.py:boxed")
    assert "step by step" in said
    assert "data.suffix" in said
    assert "--recipe adapt" not in said


def test_the_last_option_is_read_beside_an_instruction(teach):
    rewards = {"\\boxed{B}": 1, "\\boxed{Purple}": 1, "\\boxed{b) Purple}": 1, "\\boxed{A}": 0, "\\boxed{Green}": 0}
    teach(*rewards)
    write_rows(problem="Which colour?\nA. Green\nB. Purple Think first, and put the answer in \\boxed{}.", answer="B")
    train(f"{SMALL} --recipe grpo data.suffix=")
    assert read_rewards() == rewards


def test_the_time_for_rewards_grows_with_the_group(teach):
    teach("yes", "no")
    train(f"{SMALL} --reward score.py:slow rollout.reward_seconds=1 rollout.prompts_per_step=1")
    assert read_rewards() == {"yes": 3, "no": 2}


def test_a_function_s_log_and_parts_are_limited(teach):
    teach("yes", "no")
    train(f"{SMALL} --reward score.py:flood rollout.reward_seconds=0.5 rollout.group_size=2", status=1)
    assert Path("run/logs/reward.log").stat().st_size <= 17 << 20
    shutil.rmtree("run")
    assert "the limit is 256" in train(f"{SMALL} --reward score.py:many_parts", status=1)
