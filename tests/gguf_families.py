"""The work of gguf-families.sh: gguf_families.py LLAMA_CPP WORK [FAMILY…]

Each model learns to name the colour of an image, so a server answers as Quorum does only if its vision part works.
"""

import base64
import contextlib
import json
import os
import random
import runpy
import shlex
import shutil
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

from PIL import Image
from ports import reserve_port
from safetensors.torch import load_file, save_file

FIXTURES = Path(__file__).resolve().parent / "fixtures"
# The bounds are no multiple of a token's 784 pixels.
ODD_BOUNDS = ["data.min_pixels=4000", "data.max_pixels=20000"]
SETTINGS = {
    "smolvlm": ["data.tiles=false"],
    "internvl": [],
    "qwen2_vl": [],
    "qwen2_5_vl": ODD_BOUNDS,
    "qwen3_vl": [],
    "qwen3_5": [],
}
TRAINING = ["objective.kind=sft", "objective.beta=0", "run.steps=120", "rollout.prompts_per_step=6"]
TRAINING += ["optim.learning_rate=3e-3", "rollout.max_new_tokens=8", "checkpoint.every=120"]
PROMPT = ["template.system=Look.", "data.suffix=Briefly."]
QUESTION = "Which colour?"
COLOURS = ["red", "green", "blue"]
# Width and height: below the pixel bounds, within them, and above them. At 30 by 30, llama.cpp would cut an image into
# more tiles than InternVL's own rule does.
SIZES = [(28, 28), (112, 84), (300, 200), (240, 240)]
# llama.cpp puts a blank line before SmolVLM's image.
EXTRA_TOKENS = {"smolvlm": 1}
# The converter knows a tokenizer by a hash, which no tiny one has. Nothing else in it is changed.
CONVERTER = """import runpy, sys
sys.path[:0] = [{llama_cpp!r}, {llama_cpp!r} + "/gguf-py"]
from conversion.base import TextModel
TextModel.get_vocab_base_pre = lambda *_: {pre_tokenizer!r}
runpy.run_path({llama_cpp!r} + "/convert_hf_to_gguf.py", run_name="__main__")
"""
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def write_rows(work, name, seed):
    """Images of one colour in a random shade, in every size."""
    draw = random.Random(seed)
    rows = []
    for width, height in SIZES:
        for channel, colour in enumerate(COLOURS):
            shade = tuple(draw.randrange(200, 256) if c == channel else draw.randrange(50) for c in range(3))
            image = f"{name}-{colour}-{width}.png"
            Image.new("RGB", (width, height), shade).save(work / image)
            rows.append({"image": image, "question": QUESTION, "response": colour})
    (work / f"{name}.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    return rows


def copy_model(family, to):
    """The fixture, with what the published checkpoints have and it lacks."""
    shutil.copytree(FIXTURES / family, to, ignore=shutil.ignore_patterns("expected*"), dirs_exist_ok=True)
    if family == "qwen3_5":
        # llama.cpp needs DeltaNet's keys and values equally wide. The layer for speculative decoding is only declared.
        text = {"linear_key_head_dim": 16, "linear_value_head_dim": 16, "mtp_num_hidden_layers": 1}
        runpy.run_path(FIXTURES / "make_family.py")["write_model"](family, to, more_text=text)
    if family in ("internvl", "qwen3_5"):
        # These templates open a response otherwise than they write one, so no prompt would be what SFT has taught.
        template = to / "chat_template.jinja"
        template.write_text(template.read_text().replace("assistant:", "assistant\n"))
    if family == "smolvlm":
        add_blank_line_token(to / "tokenizer.json")
    config = json.loads((to / "config.json").read_text())
    # The converter cannot name a projector's layer whose number is not below the number of vision blocks.
    if family == "internvl":
        config["vision_config"]["num_hidden_layers"] = 4
        repeat_two_blocks(to / "model.safetensors", "vision_tower.encoder.layer.")
    if family == "qwen2_vl":
        config["vision_config"]["depth"] = 4
        repeat_two_blocks(to / "model.safetensors", "visual.blocks.")
    (to / "config.json").write_text(json.dumps(config))


def add_blank_line_token(file):
    """llama.cpp looks it up for SmolVLM's prompt. It takes the place of the last merged token."""
    tokenizer = json.loads(file.read_text())
    vocabulary = tokenizer["model"]["vocab"]
    merges = tokenizer["model"]["merges"]
    vocabulary["ĊĊ"] = vocabulary.pop("".join(merges.pop()))
    merges.append(["Ċ", "Ċ"])
    file.write_text(json.dumps(tokenizer))


def repeat_two_blocks(file, prefix):
    tensors = {name: tensor.clone() for name, tensor in load_file(file).items()}
    for name in [name for name in tensors if name.startswith(prefix)]:
        block, rest = name.removeprefix(prefix).split(".", 1)
        tensors[f"{prefix}{int(block) + 2}.{rest}"] = tensors[name].clone()
    save_file(tensors, file)


def run_coordinator(folder, *arguments):
    command = ["coordinator", *arguments]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=1800, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"{shlex.join(command)}\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
    return done.stdout


def as_flags(settings):
    return [word for setting in settings for word in ("--set", setting)]


@contextlib.contextmanager
def serve(export):
    """Runs the model card's command, and yields the server's URL."""
    card = (export / "README.md").read_text().splitlines()
    command = shlex.split(next(line for line in card if line.startswith("llama-server ")))
    port = reserve_port()
    url = f"http://127.0.0.1:{port}"
    log = export.parent / "server.log"
    command += ["--host", "127.0.0.1", "--port", str(port), "--parallel", "1", "--threads", "1"]
    with log.open("w") as output:
        server = subprocess.Popen(command, cwd=export, stdout=output, stderr=output)
    try:
        wait_until_healthy(server, url)
        yield url
    except OSError as error:
        raise RuntimeError(f"{error}\n{log.read_text(errors='replace')[-2000:]}") from error
    finally:
        server.kill()
        server.wait(timeout=60)


def wait_until_healthy(server, url):
    deadline = time.monotonic() + 300
    while server.poll() is None and time.monotonic() < deadline:
        with contextlib.suppress(OSError), OPENER.open(f"{url}/health", timeout=10):
            return
        time.sleep(0.2)
    raise OSError("llama-server did not start")


def ask(url, image):
    picture = {"url": "data:image/png;base64," + base64.b64encode(image.read_bytes()).decode()}
    content = [{"type": "image_url", "image_url": picture}, {"type": "text", "text": QUESTION}]
    body = json.dumps({"max_tokens": 8, "messages": [{"role": "user", "content": content}]}).encode()
    request = urllib.request.Request(f"{url}/v1/chat/completions", body, {"content-type": "application/json"})
    with OPENER.open(request, timeout=300) as response:
        reply = json.load(response)
    return {"response": reply["choices"][0]["message"]["content"], "tokens": reply["usage"]["prompt_tokens"]}


def ask_quorum(family, folder):
    """Trains the model, and returns its response and the length of its prompt for each test row."""
    settings = as_flags(SETTINGS[family] + PROMPT)
    if not (folder / "quorum.jsonl").exists():
        copy_model(family, folder / "model")
        start = ["--model", "model", "--data", "../train.jsonl", "--out", "run", "--continue"]
        run_coordinator(folder, "train", *start, *settings, *as_flags(TRAINING))
        run_coordinator(folder, "answer", "run", "--data", "../test.jsonl", "--to", "quorum.jsonl")
    show = ["data", "show", "--model", "model", "--data", "../test.jsonl", "--limit", "0", "--json"]
    prompts = map(json.loads, run_coordinator(folder, *show, *settings).splitlines())
    answers = map(json.loads, (folder / "quorum.jsonl").read_text().splitlines())
    extra = EXTRA_TOKENS.get(family, 0)
    return [
        {"response": answer["response"].strip(), "tokens": prompt["prompt_tokens"] + extra}
        for answer, prompt in zip(answers, prompts, strict=True)
    ]


def check_family(family, llama_cpp, work, rows):
    folder = work / family
    folder.mkdir(exist_ok=True)
    expected = ask_quorum(family, folder)
    if {reply["response"] for reply in expected} != set(COLOURS):
        raise RuntimeError(f"the model has not learned the colours: {expected}")
    pre_tokenizer = "smollm" if family == "smolvlm" else "qwen2"
    (folder / "convert.py").write_text(CONVERTER.format(llama_cpp=llama_cpp, pre_tokenizer=pre_tokenizer))
    shutil.rmtree(folder / "gguf", ignore_errors=True)
    run_coordinator(folder, "export", "run", "--format", "gguf", "--older-server", "--converter", "convert.py", "--to", "gguf")
    if "untried" in (folder / "gguf/README.md").read_text():
        raise RuntimeError("its card calls it untried")
    with serve(folder / "gguf") as url:
        served = [ask(url, work / row["image"]) for row in rows]
    differences = [
        f"{row['image']}: Quorum {ours}, llama-server {theirs}"
        for row, ours, theirs in zip(rows, expected, served, strict=True)
        if ours != theirs | {"response": theirs["response"].strip()}
    ]
    if differences:
        raise RuntimeError("\n".join(differences))


def main(llama_cpp, work, *families):
    work = Path(work).resolve()
    write_rows(work, "train", seed=1)
    rows = write_rows(work, "test", seed=2)
    failed = []
    for family in families or SETTINGS:
        try:
            check_family(family, os.path.abspath(llama_cpp), work, rows)
            print(f"{family}: all {len(rows)} responses and prompt lengths are as expected", flush=True)
        except RuntimeError as error:
            print(f"{family}: FAILED\n{error}", flush=True)
            failed.append(family)
    if failed:
        sys.exit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    main(*sys.argv[1:])
