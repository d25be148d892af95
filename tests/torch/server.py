"""A stand-in for vLLM 0.32 on a GPU that samples a text model with transformers: server.py serve MODEL --port N …

It sleeps as vLLM's source has it: only with --enable-sleep-mode is memory freed, and level 2 loses the weights. Where
vLLM would hang or crash on a request while asleep, it refuses and notes a violation. Events go to --events.
"""

import argparse
import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import torch
from safetensors.torch import load_file
from transformers import AutoModelForCausalLM

parser = argparse.ArgumentParser()
for argument in ("verb", "model", "--port", "--events"):
    parser.add_argument(argument)
parser.add_argument("--enable-sleep-mode", action="store_true")
args, _ = parser.parse_known_args()


def note(event, **details):
    with open(args.events, "a") as events:
        print(json.dumps({"event": event, "time": time.time(), **details}), file=events)


class Engine:
    def __init__(self):
        note("start")
        self.model = AutoModelForCausalLM.from_pretrained(args.model, dtype=torch.float32).requires_grad_(False)
        self.asleep, self.label = False, "default"

    def answer(self, path, query, body):
        match path:
            case "/v1/models":
                return {"data": [{"owned_by": "vllm", "max_model_len": 4096, "root": args.model}]}
            case "/server_info":
                model = {"enable_sleep_mode": args.enable_sleep_mode}
                return {"vllm_config": {"model_config": model, "device_config": {"device": "cuda"}}}
            case "/is_sleeping":
                return {"is_sleeping": self.asleep}
            case "/sleep" if not self.asleep:
                self.asleep = True
                for weight in self.model.parameters() if query == "level=2" else []:
                    weight.normal_()
                note("sleep", level=query)
            case "/wake_up" if self.asleep:
                self.asleep = False
                note("wake")
            case "/health" | "/sleep" | "/wake_up":
                pass
            case _ if self.asleep:
                note("violation", path=path)
                return None
            case "/collective_rpc":
                files = sorted(Path(body["kwargs"]["weights_path"]).glob("*.safetensors"))
                tensors = {name: tensor for file in files for name, tensor in load_file(file).items()}
                self.model.load_state_dict(tensors, strict=False)
                linked = all(file.is_symlink() or file.stat().st_nlink > 1 for file in files)
                note("reload", linked=linked, dtypes=sorted({str(tensor.dtype) for tensor in tensors.values()}))
            case "/update_weight_version":
                self.label = body["new_version"]
            case "/inference/v1/generate":
                wanted = body["sampling_params"]
                choices = [self.sample(body["token_ids"], wanted) | {"index": i} for i in range(wanted["n"])]
                return {"choices": choices, "prompt_token_ids": body["token_ids"]}
        return {}

    def sample(self, prompt, wanted):
        tokens, content = [], []
        while len(tokens) < wanted["max_tokens"] and not set(tokens) & set(wanted["stop_token_ids"]):
            logits = self.model(torch.tensor([prompt + tokens])).logits[0, -1]
            logits[[int(token) for token in wanted["logit_bias"]]] -= 100
            logprobs = (logits / (wanted["temperature"] or 1)).log_softmax(0)
            tokens.append(int(logprobs.exp().multinomial(1) if wanted["temperature"] else logprobs.argmax()))
            top = [{"logprob": value} for value in logprobs.topk(3).values.tolist()]
            content.append({"logprob": logprobs[tokens[-1]].item(), "top_logprobs": top})
        finish = "stop" if tokens[-1] in wanted["stop_token_ids"] else "length"
        labelled = {"weight_versions": [{"version": self.label}], "finish_reason": finish}
        return {"token_ids": tokens, "logprobs": {"content": content}} | labelled


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        path, _, query = self.path.partition("?")
        body = json.loads(self.rfile.read(int(self.headers.get("content-length", 0))) or "{}")
        with lock:
            answer = engine.answer(path, query, body)
        self.send_response(503 if answer is None else 200)
        self.end_headers()
        self.wfile.write(json.dumps(answer).encode())

    do_GET = do_POST

    def log_message(self, *_):
        pass


torch.set_num_threads(1)
engine, lock = Engine(), threading.Lock()
ThreadingHTTPServer(("127.0.0.1", int(args.port)), Handler).serve_forever()
