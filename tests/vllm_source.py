"""Checks that vLLM's source has the routes, fields, flags and variables that the worker's source names.

usage: vllm_source.py REQUIREMENT…    such as vllm==0.32.0, or vllm for the newest. Its wheels need a GPU, so
none is run.
"""

import ast
import re
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
# The files that talk to vLLM, without their tests.
OURS = {
    name: (ROOT / f"rollout-worker/src/sampler/{name}.rs").read_text().partition("#[cfg(test)]")[0]
    for name in ("vllm", "transfer", "trial", "server", "program")
}
EVERYTHING = "\n".join(OURS.values())
OUR_FLAGS = {"--engine-url", "--engine-dir", "--engine-launch", "--engine-nccl", "--engine", "--colocate"}


class Source:
    def __init__(self, wheel):
        with zipfile.ZipFile(wheel) as files:
            self.files = {name: files.read(name).decode() for name in files.namelist() if name.endswith(".py")}

    def within(self, folder):
        return [text for name, text in self.files.items() if name.startswith(f"vllm/{folder}")]

    def nodes(self, folder, kind):
        return [node for text in self.within(folder) for node in ast.walk(ast.parse(text)) if isinstance(node, kind)]

    def routes(self):
        """Each with its methods, and the names that its functions take or read from the request."""
        found = {}
        for function in self.nodes("entrypoints/", ast.AsyncFunctionDef):
            for call in (call for call in function.decorator_list if isinstance(call, ast.Call) and call.args):
                if isinstance(call.args[0], ast.Constant) and isinstance(call.func, ast.Attribute):
                    read = re.findall(r"(?:get|getlist)\('(\w+)'", ast.unparse(function))
                    names = {call.func.attr.upper(), *(arg.arg for arg in function.args.args), *read}
                    found.setdefault(call.args[0].value, set()).update(names)
        return found

    def fields(self, folder, *names):
        """Of those classes of `names` that exist, with what they inherit."""
        classes, found, open_ = {node.name: node for node in self.nodes(folder, ast.ClassDef)}, set(), list(names)
        while open_:
            if node := classes.get(open_.pop()):
                found |= {line.target.id for line in node.body if isinstance(line, ast.AnnAssign)}
                open_ += map(ast.unparse, node.bases)
        return found


def keys(text):
    return set(re.findall(r'"(\w+)"(?::|\] =)', text))


def between(text, start, end):
    return text.partition(start)[2].partition(end)[0]


def struct(name):
    return set(re.findall(r"(\w+): ", between(OURS["vllm"], f"struct {name} {{", "}")))


def expectations(source):
    """What is compared, what Quorum uses of it, and what vLLM has."""
    routes = source.routes()
    used = re.findall(r'"(/[a-z_][a-z_/0-9]+)(?:\?(\w+)=\w+)?"', re.sub("/dev/urandom|/tmp", "", EVERYTHING))
    yield "routes", {path for path, _ in used}, routes.keys()
    for path, parameter in {route for route in used if route[1]}:
        yield path, {parameter}, routes.get(path, set())
    for path in ("/health", "/v1/models", "/server_info", "/is_sleeping", "/get_world_size"):
        yield path, {"GET"}, routes.get(path, set())
    yield "/collective_rpc", {"POST", "method", "kwargs"}, routes.get("/collective_rpc", set())
    yield "/update_weight_version", {"POST", "new_version"}, routes.get("/update_weight_version", set())

    request = between(OURS["vllm"], "let mut body", "fn parse_responses")
    sampling = keys(between(request, '"sampling_params": {', "},"))
    yield "sampling parameters", sampling, source.fields("sampling_params.py", "SamplingParams")
    generate = "entrypoints/scale_out/token_in_token_out/"
    yield "the request", keys(request) - sampling, source.fields(generate, "GenerateRequest")
    yield "the reply", struct("VllmReply"), source.fields(generate, "GenerateResponse", "GenerateTokensResponse")
    yield "a choice", struct("Choice"), source.fields(generate, "GenerateResponseChoice", "GenerateTokensChoice")
    tokens = source.fields("entrypoints/", "GenerateLogProbsContent") or source.fields(
        "entrypoints/", "ChatCompletionLogProbsContent"
    )
    yield "a token", struct("Token"), tokens
    yield "a weight version", {"version", "start"}, source.fields("", "WeightVersionSpan")
    yield "an adapter", {"lora_name", "lora_path"}, source.fields("entrypoints/", "LoadLoRAAdapterRequest")
    for name, line in [("Init", "let group = json!"), ("Update", '"update_info": ')]:
        theirs = source.fields("distributed/weight_transfer/", f"NCCLWeightTransfer{name}Info")
        yield f"NCCL's {name}Info", keys(between(OURS["transfer"], line, "\n")), theirs
    reloads = [node for node in source.nodes("v1/worker/gpu", ast.FunctionDef) if node.name == "reload_weights"]
    yield "reload_weights", {"weights_path"}, {arg.arg for node in reloads for arg in node.args.args}

    arguments = "\n".join(source.within("engine/arg_utils.py") + source.within("entrypoints/"))
    flags = set(re.findall(r'"(--[a-z-]+)"', arguments))
    flags |= {"--" + name.replace("_", "-") for name in source.fields("entrypoints/", "FrontendArgs")}
    # Quorum only looks for this one in a command.
    ours = set(re.findall(r"--[a-z][a-z-]+", EVERYTHING)) - OUR_FLAGS - {"--device-memory-utilization"}
    yield "flags", ours, flags
    variables = set(re.findall(r"VLLM_\w+", EVERYTHING))
    if direct := source.within("model_executor/model_loader/reload/direct.py"):
        refusal = between(OURS["vllm"], 'INCOMPLETE_UPDATE: &str = "', '"')
        yield "reloading", {'"layerwise"', refusal}, re.findall(f'"layerwise"|{re.escape(refusal)}', *direct)
    else:
        # Older releases always reload layer by layer, and only warn of a variable that they do not know.
        variables.remove("VLLM_RELOAD_MODE")
    yield "variables", variables, set(re.findall(r'"(VLLM_\w+)"', *source.within("envs.py")))
    config = "\n".join(source.within("config/"))
    yield "values", {'"processed_logprobs"', "enable_sleep_mode"}, set(re.findall(r'"\w+"|\w+', config))


def check(requirement):
    with tempfile.TemporaryDirectory() as folder:
        download = ["download", "-q", "--disable-pip-version-check", "--no-deps", "--only-binary=:all:", "-d", folder]
        subprocess.run([sys.executable, "-m", "pip", *download, requirement], check=True, timeout=1800)
        (wheel,) = Path(folder).glob("*.whl")
        found, version = list(expectations(Source(wheel))), wheel.name.split("-")[1]
    faults = [f"{what} lacks {sorted(ours - set(theirs))}" for what, ours, theirs in found if ours - set(theirs)]
    faults += [f"nothing was found in Quorum's source for {what}" for what, ours, _ in found if not ours]
    print(f"vLLM {version}: {sum(len(ours) for _, ours, _ in found)} names", *faults or ["all are there"], sep="\n  ")
    return not faults


sys.exit(sum(not check(requirement) for requirement in sys.argv[1:] or ["vllm"]))
