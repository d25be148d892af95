"""Checks that the chart gives vLLM the flags for the LoRA rank and pixel bounds that the coordinator resolves."""

import argparse
import json
import pathlib
import subprocess
import sys
import tempfile
import tomllib

import yaml

ROOT = pathlib.Path(__file__).resolve().parents[2]
CHART = ROOT / "deploy/helm/quorum"
ENGINE = {"image": "vllm", "model": "/data/model"}
# The flags that every run gets come first.
CONSTANT_FLAGS = 4
INPUTS = {"model.path": "/data/model", "data.train": "/data/train", "data.train_labels": "/data/labels"}
# (run.config, run.settings)
RUNS = [
    ("", {}),
    ("", {"train.lora.rank": 1}),
    ("", {"train.lora.rank": "33"}),
    ("", {"train.lora.rank": 4096}),
    ("", {"data.max_pixels": 1204224}),
    ("", {"teacher.voters": '["/data/a", "/data/b"]'}),
    ('teacher.voters = ["/data/a", "/data/b"]', {}),
    ('teacher.voters = ["/data/a", "/data/b"]', {"teacher.voters": "[]"}),
    ("[train]\nlora = { rank = 64 } # not {{ a template }}", {}),
    ("[train.lora]\nrank = 64", {"train.lora.rank": 0}),
    ('recipe = "mm-upt-lora"', {}),
    ('recipe = "mm_upt_lora"\ntrain.lora.rank = 0', {}),
    ('recipe = "mm_upt_lora"\ntrain.lora.rank = 20', {}),
    ((ROOT / "configs/qwen2.5-vl-7b-geometry3k.toml").read_text(), {"data.min_pixels": 3136}),
    *((f'recipe = "{path.stem}"', {}) for path in sorted((ROOT / "assets/recipes/methods").glob("*.toml"))),
]
# (values of workers.engine, the resulting flags) for a run with rank 8 and a pixel bound.
OVERRIDES = [
    (
        {"loraRank": 24, "args": ["--mm-processor-kwargs.max_pixels=9"]},
        ["--enable-lora", "--max-lora-rank=32", "--mm-processor-kwargs.max_pixels=9"],
    ),
    (
        {"args": ["--max_lora_rank", "64", "--mm-processor-kwargs={}"]},
        ["--enable-lora", "--max_lora_rank", "64", "--mm-processor-kwargs={}"],
    ),
]


def render_flags(helm, run, engine):
    values = {"run": run, "workers": {"gpus": 1, "engine": ENGINE | engine}}
    command = [helm, "template", CHART, "--kube-version=1.34", "--show-only=templates/workers.yaml", "--values=-"]
    rendered = subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, check=False)
    if rendered.returncode != 0:
        sys.exit(f"{values}: {rendered.stderr}")
    (container,) = yaml.safe_load(rendered.stdout)["spec"]["template"]["spec"]["initContainers"]
    return container["args"][CONSTANT_FLAGS:]


def resolve(coordinator, config, settings):
    with tempfile.NamedTemporaryFile("w", suffix=".toml") as file:
        file.write(config)
        file.flush()
        flags = [f"--set={key}={value}" for key, value in (INPUTS | settings).items()]
        return tomllib.loads(subprocess.check_output([coordinator, "config", "--config", file.name, *flags], text=True))


def list_needed_flags(resolved):
    flags = []
    rank = resolved["train"]["lora"]["rank"]
    if rank > 0:
        flags += ["--enable-lora", f"--max-lora-rank={max(8, 1 << (rank - 1).bit_length())}"]
    pixels = {bound: resolved["data"][bound] for bound in ("max_pixels", "min_pixels") if resolved["data"][bound]}
    if pixels:
        flags.append("--mm-processor-kwargs=" + json.dumps(pixels, separators=(",", ":")))
    return flags


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--helm", required=True)
    parser.add_argument("--executables", required=True, type=pathlib.Path)
    args = parser.parse_args()
    faults = []
    for config, settings in RUNS:
        found = render_flags(args.helm, {"config": config, "settings": settings}, {})
        needed = list_needed_flags(resolve(args.executables / "coordinator", config, settings))
        if found != needed:
            faults.append(f"{config!r} with {settings}: vLLM gets {found}, not {needed}")
    for engine, needed in OVERRIDES:
        found = render_flags(args.helm, {"settings": {"train.lora.rank": 8, "data.max_pixels": 50176}}, engine)
        if found != needed:
            faults.append(f"{engine}: vLLM gets {found}, not {needed}")
    if faults:
        sys.exit("\n".join(faults))
    print(f"helm: vLLM's flags for {len(RUNS) + len(OVERRIDES)} runs: ok")


main()
