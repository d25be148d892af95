"""The GRPO step of SmolVLM-256M with LoRA that Quorum's peers are timed on, and Quorum's side of it."""

import json
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from statistics import mean, median

from huggingface_hub import snapshot_download

MODEL = "HuggingFaceTB/SmolVLM-256M-Instruct"
QUESTION = "Describe this image in detail."
RATE = 1e-6
# The first does not count.
STEPS = 2
# A special token that the model practically never writes.
UNUSED_TOKEN = "<empty_output>"


@dataclass
class Workload:
    model: Path
    questions: Path
    images: list[Path]
    prompts: int
    responses: int
    tokens: int


@dataclass
class StepSeconds:
    whole: float
    sampling: float
    training: float


def write_workload(scratch: Path, prompts: int, responses: int, tokens: int) -> Workload:
    """Writes the model, and a question for each of Quorum's sample images that the steps need."""
    subprocess.run(["quorum", "samples", scratch / "samples"], check=True, capture_output=True)
    images = sorted((scratch / "samples").rglob("*.jpg")) + sorted((scratch / "samples").rglob("*.png"))
    images = images[: prompts * STEPS]
    rows = [{"image": str(image.relative_to(scratch)), "question": QUESTION} for image in images]
    questions = scratch / "questions.jsonl"
    questions.write_text("".join(json.dumps(row) + "\n" for row in rows))
    return Workload(write_endless_model(scratch / "model"), questions, images, prompts, responses, tokens)


def write_endless_model(folder: Path) -> Path:
    """Links to the model, with another stop token, so that every response has the full length on both sides."""
    source = Path(snapshot_download(MODEL, allow_patterns=["*.json", "*.txt", "model.safetensors"]))
    added_tokens = json.loads((source / "tokenizer.json").read_text())["added_tokens"]
    token_id = next(token["id"] for token in added_tokens if token["content"] == UNUSED_TOKEN)
    changes = {
        "generation_config.json": {"eos_token_id": token_id},
        "tokenizer_config.json": {"eos_token": UNUSED_TOKEN},
        "special_tokens_map.json": {"eos_token": UNUSED_TOKEN},
    }
    folder.mkdir()
    for file in source.iterdir():
        if file.name in changes:
            (folder / file.name).write_text(json.dumps(json.loads(file.read_text()) | changes[file.name]))
        else:
            (folder / file.name).symlink_to(file.resolve())
    return folder


def check_length(side: str, length: float, workload: Workload) -> None:
    if length < 0.98 * workload.tokens:
        sys.exit(f"{side}'s responses have {length:.1f} tokens on average, and not {workload.tokens}")


def time_quorum(workload: Workload, run: Path, cache: Path) -> StepSeconds:
    """Trains in the new folder `run`. The images' features are kept in `cache`."""
    settings = {
        "run.steps": STEPS,
        "run.epochs": 0,
        "data.tiles": "false",
        "rollout.prompts_per_step": workload.prompts,
        "rollout.group_size": workload.responses,
        "rollout.max_new_tokens": workload.tokens,
        "rollout.temperature": 1,
        "rollout.top_p": 1,
        "optim.learning_rate": RATE,
        "sentinel.drift": "false",
        "sentinel.on_trip": "note",
        "forgetting.check": "false",
        "cache.dir": cache,
        "cluster.listen": "127.0.0.1:0",
        "cluster.http": "127.0.0.1:0",
    }
    command = ["quorum", "train", str(workload.questions), f"--model={workload.model}", f"--out={run}"]
    command += ["--recipe=mm_upt_lora", "--short-answers", "--workers=1", "--device=cpu"]
    command += [f"--reward={Path(__file__).with_name('random_reward.py')}:reward_randomly"]
    command += [f"--set={key}={value}" for key, value in settings.items()]
    subprocess.run(command, check=True, stdout=sys.stderr)

    def read_steps(file: str, key: str) -> list[float]:
        return [json.loads(line)[key] for line in (run / file).read_text().splitlines()[1:]]

    check_length("Quorum", mean(read_steps("metrics.jsonl", "response_length_mean")), workload)
    if min(read_steps("metrics.jsonl", "groups_used")) < workload.prompts:
        sys.exit("Quorum has not trained on every group")
    return StepSeconds(
        whole=median(read_steps("timing.jsonl", "step_seconds")),
        sampling=median(read_steps("timing.jsonl", "sample_seconds")),
        training=median(read_steps("timing.jsonl", "train_seconds")),
    )
