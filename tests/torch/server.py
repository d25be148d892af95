"""A stand-in for vLLM on a GPU that samples with transformers: server.py serve MODEL --uds PATH …

It sleeps as vLLM's source has it: only with --enable-sleep-mode is memory freed, and level 2 loses the weights. Where
vLLM would hang or crash on a request while asleep, it refuses and notes a violation. Events go to --events.
"""

import argparse
import copy
import io
import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from socketserver import ThreadingUnixStreamServer
from urllib.request import urlopen

import torch
from PIL import Image, ImageOps
from safetensors.torch import load_file
from transformers import (
    AutoModelForCausalLM,
    AutoModelForImageTextToText,
    AutoProcessor,
)

parser = argparse.ArgumentParser(allow_abbrev=False)
for argument in ("verb", "model", "--port", "--uds", "--events"):
    parser.add_argument(argument)
parser.add_argument("--mm-processor-kwargs", type=json.loads, default={})
parser.add_argument("--enable-sleep-mode", action="store_true")
parser.add_argument("--faulty-reload", action="store_true", help="a reload doubles the weights")
parser.add_argument("--stale", action="store_true", help="it keeps its first weights")
parser.add_argument("--swap-after", type=int, default=1 << 30, help="images after which it sees other ones")
args, _ = parser.parse_known_args()


def note(event, **details):
    with open(args.events, "a") as events:
        print(json.dumps({"event": event, "time": time.time(), **details}), file=events)


class Engine:
    def __init__(self):
        note("start")
        sees = any(Path(args.model).glob("*processor_config.json"))
        self.processor, self.seen = AutoProcessor.from_pretrained(args.model) if sees else None, 0
        auto = AutoModelForImageTextToText if sees else AutoModelForCausalLM
        self.model = auto.from_pretrained(args.model, dtype=torch.float32).requires_grad_(False)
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
                for weight in self.model.parameters() if query == "level=2" and not args.stale else []:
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
            case "/v1/load_lora_adapter" if args.stale:
                pass
            case "/collective_rpc" if args.stale and hasattr(self, "base"):
                pass
            case "/v1/load_lora_adapter":
                config = json.loads(Path(body["lora_path"], "adapter_config.json").read_text())
                tensors = load_file(Path(body["lora_path"], "adapter_model.safetensors"))
                self.model = copy.deepcopy(self.base)
                for name in (name for name in tensors if ".lora_A" in name):
                    weight = self.model.get_parameter(name.removeprefix("base_model.model.").replace(".lora_A", ""))
                    weight += tensors[name.replace("_A", "_B")] @ tensors[name] * config["lora_alpha"] / config["r"]
            case "/collective_rpc" if self.processor:
                loaded = type(self.model).from_pretrained(body["kwargs"]["weights_path"], dtype=torch.float32)
                self.model = self.base = loaded.requires_grad_(False)
            case "/collective_rpc":
                files = sorted(Path(body["kwargs"]["weights_path"]).glob("*.safetensors"))
                tensors = {name: tensor for file in files for name, tensor in load_file(file).items()}
                tensors = {name: tensor * 2 if args.faulty_reload else tensor for name, tensor in tensors.items()}
                self.model.load_state_dict(tensors, strict=False)
                linked = all(file.is_symlink() or file.stat().st_nlink > 1 for file in files)
                note("reload", linked=linked, dtypes=sorted({str(tensor.dtype) for tensor in tensors.values()}))
            case "/update_weight_version":
                self.label = body["new_version"]
            case "/inference/v1/generate":
                wanted, inputs = body["sampling_params"], self.inputs(body)
                choices = [self.sample(inputs, wanted) | {"index": i} for i in range(wanted["n"])]
                return {"choices": choices, "prompt_token_ids": inputs["input_ids"][0].tolist()}
        return {}

    def inputs(self, body):
        images = [Image.open(io.BytesIO(urlopen(part["url"]).read())) for part in body["content_parts"]]
        if not images:
            return {"input_ids": torch.tensor([body["token_ids"]])}
        # A request that forbids no token is the trial of a worker, not a part of a step.
        self.seen += len(images) if body["sampling_params"]["logit_bias"] else 0
        images = [ImageOps.invert(image) if self.seen > args.swap_after else image for image in images]
        text = self.processor.decode(body["token_ids"])
        options = {"return_tensors": "pt", "return_attention_mask": False, **args.mm_processor_kwargs}
        return self.processor(text=[text], images=[images], **options)

    def sample(self, inputs, wanted):
        tokens, content = [], []
        while len(tokens) < wanted["max_tokens"] and not set(tokens) & set(wanted["stop_token_ids"]):
            new = torch.tensor([tokens], dtype=torch.long)
            more = {"input_ids": new, "token_type_ids": new * 0, "mm_token_type_ids": new * 0}
            whole = {key: torch.cat([x, more[key]], 1) if key in more else x for key, x in inputs.items()}
            logits = self.model(**whole, use_cache=False).logits[0, -1]
            logits[[int(token) for token in wanted["logit_bias"]]] -= 100
            logprobs = (logits / (wanted["temperature"] or 1)).log_softmax(0)
            tokens.append(int(logprobs.exp().multinomial(1) if wanted["temperature"] else logprobs.argmax()))
            top = [{"logprob": value} for value in logprobs.topk(3).values.tolist()]
            content.append({"logprob": logprobs[tokens[-1]].item(), "top_logprobs": top})
        finish = "stop" if tokens[-1] in wanted["stop_token_ids"] else "length"
        labelled = {"weight_versions": [{"version": self.label}], "finish_reason": finish}
        return {"token_ids": tokens, "logprobs": {"content": content}} | labelled


class Handler(BaseHTTPRequestHandler):
    lock = threading.Lock()

    def do_POST(self):
        path, _, query = self.path.partition("?")
        body = json.loads(self.rfile.read(int(self.headers.get("content-length", 0))) or "{}")
        with self.lock:
            answer = self.engine.answer(path, query, body)
        self.send_response(503 if answer is None else 200)
        self.end_headers()
        self.wfile.write(json.dumps(answer).encode())

    do_GET = do_POST

    def log_message(self, *_):
        pass


def serve(engine):
    torch.set_num_threads(1)
    Handler.engine = engine
    if args.uds:
        ThreadingUnixStreamServer.request_queue_size = 1024
        ThreadingUnixStreamServer(args.uds, Handler).serve_forever()
    ThreadingHTTPServer(("127.0.0.1", int(args.port)), Handler).serve_forever()


if __name__ == "__main__":
    serve(Engine())
