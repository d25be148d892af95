"""How long a 1 GB model takes from the optimiser to an inference server, in this build and in another.

    python3 bench/fsdp/handover.py OTHER_BIN [--bin target/release]

Real runs train a random model with the shapes of Qwen2.5-0.5B in bf16, against a server that answers at once. The time
is from its last response of a step to the request to load the next weights, less what the learner spent computing. The
server's own loading is the same for all and left out. Needs 20 GB of RAM.
"""

import argparse
import json
import random
import shutil
import statistics
import subprocess
import tempfile
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import torch
from safetensors.torch import save_file
from transformers import AutoConfig, AutoModelForCausalLM

STEPS = 3
COMPUTING = ["encode", "logprob", "forward_backward", "all_reduce", "optimizer"]
SETTINGS = ["train.precision=bf16", "learner.lanes=1", "objective.beta=0", "optim.gradient_batches=1", "run.steps=100"]
SETTINGS += ["rollout.prompts_per_step=1", "rollout.group_size=8", "rollout.max_new_tokens=2", "rollout.reward=random"]
SETTINGS += ["vote.extract.whole=true", "data.suffix=", "eval.enabled=false", "checkpoint.every=100"]
SETTINGS += ["cluster.listen=127.0.0.1:0", "cluster.http=127.0.0.1:0", "optim.learning_rate=1e-4"]


class Server(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.label, self.answered = "default", 0.0
        self.gaps: list[float] = []

    def answer(self, path: str, body: Any) -> object:
        if path == "/v1/models":
            return {"data": [{"id": "model", "owned_by": "vllm", "max_model_len": 4096}]}
        if path == "/collective_rpc" and self.answered:
            self.gaps.append(time.monotonic() - self.answered)
            files = Path(body["kwargs"]["weights_path"]).glob("*.safetensors")
            assert sum(file.stat().st_size for file in files) > 0.98e9
        if path == "/update_weight_version":
            self.label = body["new_version"]
        if path != "/inference/v1/generate":
            return {}
        wanted, self.answered = body["sampling_params"], time.monotonic()
        content = [{"logprob": -12.0, "top_logprobs": [{"logprob": -12.0}]}] * 2
        common = {
            "logprobs": {"content": content},
            "finish_reason": "stop",
            "weight_versions": [{"version": self.label}],
        }
        tokens = [[random.randrange(65, 90), max(wanted["stop_token_ids"], default=0)] for _ in range(wanted["n"])]
        choices = [common | {"index": i, "token_ids": ids} for i, ids in enumerate(tokens)]
        return {"choices": choices, "prompt_token_ids": body["token_ids"]}


class Handler(BaseHTTPRequestHandler):
    server: Server

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers.get("content-length", 0))) or "{}")
        answer = self.server.answer(self.path, body)
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(answer).encode())

    do_GET = do_POST

    def log_message(self, *_: Any) -> None:
        pass


def measure(executables: str, scratch: Path, *settings: str) -> list[float]:
    """The seconds of each hand-over."""
    server, run = Server(), scratch / "run"
    threading.Thread(target=server.serve_forever, daemon=True).start()
    command = [f"{executables}/coordinator", "--workers=1", f"--engine-url=http://127.0.0.1:{server.server_port}"]
    command += [f"--model={scratch}/model", f"--data={scratch}/questions.jsonl"]
    command += [f"--set={setting}" for setting in [*SETTINGS, f"run.dir={run}", *settings]]
    deadline = time.monotonic() + 1800
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        while len(server.gaps) < STEPS and process.poll() is None and time.monotonic() < deadline:
            time.sleep(1)
        time.sleep(1)
        process.terminate()
    server.shutdown()
    timings = [json.loads(line) for line in (run / "timing.jsonl").read_text().splitlines()]
    shutil.rmtree(run)
    return [server.gaps[i] - sum(timings[i].get(f"{part}_seconds", 0) for part in COMPUTING) for i in range(STEPS)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("other", help="directory with the executables to compare with")
    parser.add_argument("--bin", default="target/release")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        scratch = Path(name)
        shutil.copytree("tests/fixtures/qwen2_text", scratch / "model", ignore=shutil.ignore_patterns("*.safetensors"))
        config = AutoConfig.from_pretrained("bench/configs/Q05")
        with torch.device("meta"):
            shapes = AutoModelForCausalLM.from_config(config).named_parameters()
        weights = ((key, torch.empty(x.shape, dtype=torch.bfloat16).uniform_(-0.03, 0.03)) for key, x in shapes)
        save_file(dict(weights), scratch / "model/model.safetensors")
        shutil.copy("bench/configs/Q05/config.json", scratch / "model")
        (scratch / "questions.jsonl").write_text('{"question": "A?"}\n')
        arms = {"other": measure(args.other, scratch), "native": measure(args.bin, scratch)}
        arms["torch"] = measure(args.bin, scratch, "learner.backend=torch")
    for arm, times in arms.items():
        median = statistics.median(times)
        ratio = statistics.median(arms["other"]) / median
        print(f"{arm}: {median:.2f} s ({min(times):.2f} to {max(times):.2f}), {ratio:.1f} times as fast")


if __name__ == "__main__":
    main()
