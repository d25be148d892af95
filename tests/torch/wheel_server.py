"""server.py, which also gives its command, its weights and its prompts to vLLM's CUDA wheel, and notes the results."""

import io
import json
import shutil
import sys
from pathlib import Path
from urllib.request import urlopen

import kernelless  # noqa: F401
import torch
from PIL import Image
from safetensors.torch import load_file, save_file
from server import Engine, args, note, serve
from vllm import SamplingParams
from vllm.config import set_current_vllm_config
from vllm.engine.arg_utils import AsyncEngineArgs
from vllm.entrypoints.cli.serve import ServeSubcommand
from vllm.lora.request import LoRARequest
from vllm.lora.worker_manager import LRUCacheWorkerLoRAManager
from vllm.model_executor.model_loader import get_model_loader
from vllm.model_executor.model_loader.reload.inplace import reload_weights
from vllm.renderers.registry import renderer_from_config
from vllm.usage.usage_lib import UsageContext
from vllm.utils.argparse_utils import FlexibleArgumentParser
from vllm.v1.engine.input_processor import InputProcessor

CPU = torch.device("cpu")


def parse(arguments):
    parser, command = FlexibleArgumentParser(), ServeSubcommand()
    command.subparser_init(parser.add_subparsers(dest="subparser"))
    parsed = parser.parse_args(arguments)
    command.validate(parsed)
    parsed.model = parsed.model_tag
    return AsyncEngineArgs.from_cli_args(parsed).create_engine_config(usage_context=UsageContext.OPENAI_API_SERVER)


def load_model(config, folder):
    config.device_config.device, config.load_config.device = CPU, "cpu"
    config.model_config.model = str(folder)
    config.compilation_config.static_forward_context.clear()
    return get_model_loader(config.load_config).load_model(config, config.model_config)


def list_weights(model):
    return {name.replace(".base_layer.", "."): weight for name, weight in model.named_parameters()}


class CheckedEngine(Engine):
    def __init__(self, config):
        super().__init__()
        self.config, self.received, self.adapter_id = config, {}, 0
        self.renderer = renderer_from_config(config)
        self.input_processor = InputProcessor(config, self.renderer)
        self.vllm_model = load_model(config, args.model)
        if config.lora_config:
            self.adapters = LRUCacheWorkerLoRAManager(config, CPU, self.vllm_model.embedding_modules)
            self.vllm_model = self.adapters.create_lora_manager(self.vllm_model, config)

    def answer(self, path, query, body):
        with set_current_vllm_config(self.config), torch.no_grad():
            if path == "/sleep" and query == "level=2":
                for weight in self.vllm_model.parameters():
                    weight.zero_()
            elif path == "/collective_rpc":
                body["kwargs"]["weights_path"] = self.reload(Path(body["kwargs"]["weights_path"]))
            elif path == "/v1/load_lora_adapter":
                self.load_adapter(body["lora_name"], body["lora_path"])
            elif path == "/inference/v1/generate" and body["content_parts"]:
                self.note_positions(body)
            elif path == "/resume":
                self.compare_weights()
            return super().answer(path, query, body)

    def reload(self, folder):
        """Returns a whole model that has the newest version of each tensor."""
        reload_weights(self.config, self.vllm_model, None, str(folder), True)
        for file in folder.glob("*.safetensors"):
            self.received |= load_file(file)
        self.whole = Path(args.events).with_name("whole")
        shutil.rmtree(self.whole, ignore_errors=True)
        shutil.copytree(folder, self.whole, ignore=shutil.ignore_patterns("*.safetensors*"))
        save_file(self.received, self.whole / "model.safetensors", {"format": "pt"})
        return str(self.whole)

    def compare_weights(self):
        if self.received.keys() == load_file(Path(args.model, "model.safetensors")).keys():
            fresh, reloaded = list_weights(load_model(self.config, self.whole)), list_weights(self.vllm_model)
            differing = [name for name, weight in fresh.items() if not weight.equal(reloaded[name])]
            note("weights", differing=differing, total=sum(weight.double().sum().item() for weight in fresh.values()))

    def load_adapter(self, name, folder):
        """Notes the size of the update in the files, and in the slots that vLLM's kernels would read."""
        self.adapter_id += 1
        self.adapters.add_adapter(LoRARequest(name, self.adapter_id, folder))
        config = json.loads(Path(folder, "adapter_config.json").read_text())
        tensors = load_file(Path(folder, "adapter_model.safetensors"))
        sent = [(tensors[name], tensors[name.replace("_A", "_B")]) for name in tensors if ".lora_A" in name]
        layers = [layer for layer in self.vllm_model.modules() if isinstance(getattr(layer, "lora_b_stacked", None), tuple)]
        loaded = [(a[0, 0], b[0, 0]) for layer in layers for a, b in zip(layer.lora_a_stacked, layer.lora_b_stacked, strict=True)]
        sent, loaded = (sum((b.float() @ a.float()).norm().item() for a, b in pairs) for pairs in (sent, loaded))
        note("adapter", sent=sent * config["lora_alpha"] / config["r"], loaded=loaded)

    def note_positions(self, body):
        images = [Image.open(io.BytesIO(urlopen(part["url"]).read())) for part in body["content_parts"]]
        [prompt] = self.renderer.render_cmpl([{"prompt_token_ids": body["token_ids"], "multi_modal_data": {"image": images}}])
        request = self.input_processor.process_inputs("prompt", prompt, SamplingParams(), ("generate",))
        ids = request.prompt_token_ids
        positions, shift = self.vllm_model.get_mrope_input_positions(ids, request.mm_features)
        note("prompt", ids=ids, positions=positions.tolist(), next_position=len(ids) + shift, images=len(images))


if __name__ == "__main__":
    # The test's own flag comes last.
    vllm_config = parse([*sys.argv[1:-2], "--enforce-eager"])
    with set_current_vllm_config(vllm_config):
        engine = CheckedEngine(vllm_config)
    serve(engine)
