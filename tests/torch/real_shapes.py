"""The torch backend at the shapes of published models, with bench/counts in the place of a GPU."""

import json
import re
import shutil
import sys

import pytest
from PIL import Image
from runs import ROOT, coordinator

sys.path.insert(0, str(ROOT / "bench/counts"))
from hollow import BACKWARD_OPERATIONS, FORWARD_OPERATIONS, count_work
from rank import SHAPES, Prompt, Rank, Setup

MACHINES = ["1xT4-15GB", "1x16GB", "1x24GB", "1x80GB", "8x80GB"]
FIXTURES = {"smolvlm": "smolvlm", "qwen3": "qwen3_vl", "qwen2.5": "qwen2_5_vl"}
GROUP_SIZE, RESPONSE_TOKENS = 10, 2048


def list_cells():
    """Those of the manual's table in which a model fits."""
    manual = (ROOT / "docs/clusters/gpus.md").read_text()
    for model, cells in re.findall(r"^\| (\S+) \|((?: (?:Full|LoRA|No) \|){5})$", manual, re.MULTILINE):
        for machine, method in zip(MACHINES, re.findall(r"\w+", cells), strict=True):
            if method != "No":
                yield model.lower(), machine, method


def write_model(folder, model):
    """As tests/suite/auto/fit_table.rs: no weights, but the published shapes and image sizes."""
    fixture = FIXTURES[model.split("-")[0]]
    shutil.copytree(ROOT / "tests/fixtures" / fixture, folder, ignore=shutil.ignore_patterns("*.safetensors"))
    tokens = {key: id for key, id in json.loads((folder / "config.json").read_text()).items() if key.endswith("_token_id")}
    (folder / "config.json").write_text(json.dumps(json.loads((SHAPES / f"{model}.json").read_text()) | tokens))
    file = folder / ("processor_config.json" if fixture == "smolvlm" else "preprocessor_config.json")
    settings = json.loads(file.read_text())
    if fixture == "smolvlm":
        settings["image_seq_len"] = 64
        settings["image_processor"] |= {"max_image_size": {"longest_edge": 512}, "size": {"longest_edge": 2048}}
    elif fixture == "qwen3_vl":
        settings["size"]["longest_edge"] = 16_777_216
    else:
        settings["max_pixels"] = 12_845_056
    file.write_text(json.dumps(settings))


def plan_cell(folder, model, machine, method):
    write_model(folder / "model", model)
    Image.new("RGB", (2000, 1500)).save(folder / "a.png")
    (folder / "data.jsonl").write_text('{"question": "What is it?", "image": "a.png"}\n' * 512)
    flags = [f"--recipe={'mm_upt_lora' if method == 'LoRA' else 'mm_upt'}", f"--device=auto:{machine}", "--json"]
    return json.loads(coordinator("plan", folder / "data.jsonl", "--model", folder / "model", *flags).stdout)


def rebuild_prompt(sizes, vision):
    tokens, image_tokens, patches = (sizes[key]["max"] for key in ("tokens", "image_tokens", "patches"))
    if vision.tile:
        return Prompt(tokens - image_tokens, [[1, vision.tile, vision.tile]] * (patches // vision.tile**2))
    height = max(side for side in range(1, int(image_tokens**0.5) + 1) if image_tokens % side == 0)
    return Prompt(tokens - image_tokens, [[1, 2 * height, 2 * image_tokens // height]])


def list_micro_batches(rank, sizes, limit):
    """The most response tokens that one prompt may have, and the most prompts."""
    prompt = rebuild_prompt(sizes, rank.vision)
    yield [rank.make_pack(prompt, [max(limit, RESPONSE_TOKENS) // GROUP_SIZE] * GROUP_SIZE)]
    cost = sizes["tokens"]["max"] + sizes["patches"]["max"] // 4
    prompts = limit // (cost + 2 * GROUP_SIZE)
    if prompts > 1:
        yield [rank.make_pack(prompt, [(limit // prompts - cost) // GROUP_SIZE] * GROUP_SIZE)] * prompts


@pytest.mark.parametrize(("model", "machine", "method"), list(list_cells()))
def test_plan_stays_above_the_counted_peak(tmp_path, model, machine, method):
    plan = plan_cell(tmp_path, model, machine, method)
    chosen = dict(setting.split("=", 1) for setting in plan["chosen"])
    precision = {"f32": "float32", "bf16": "bfloat16"}[chosen["train.precision"]]
    setup = Setup(model, method == "LoRA", int(machine[0]), precision, chosen["train.checkpointing"] == "true")
    with count_work() as counter:
        rank = Rank(setup)
        counts = counter.restart()
        # After this pass, the gradient is there as it is for every later micro-batch.
        rank.run_pass([], train=True)
        for packs in list_micro_batches(rank, plan["prompts"], int(chosen["train.micro_batch_tokens"])):
            rank.run_pass(packs, train=True)
    parts = plan["gpus"]["learner"]
    planned = sum(parts.values()) - parts["driver"]
    print(f"\n{model} {machine} {method}: {planned / 2**30:.1f} GiB planned, {counts.peak / 2**30:.1f} counted, {planned / counts.peak:.2f}")
    assert 1.25 <= planned / counts.peak <= 1.5


@pytest.mark.parametrize("groups", [[[300] * 10], [[300] * 9 + [2048]], [[8] * 10] * 2])
def test_attention_does_little_more_than_is_needed(groups):
    with count_work() as counter:
        rank = Rank(Setup("qwen2.5-vl-3b", lora=True, checkpointing=False))
        packs = [rank.make_pack(Prompt(1788, []), lengths) for lengths in groups]
        counts = counter.restart()
        rank.run_pass(packs, train=True, tower=False)
    pairs = sum(1788**2 / 2 + sum(1788 * length + length**2 / 2 for length in lengths) for lengths in groups)
    text = rank.policy.model.config.get_text_config()
    needed = pairs * text.num_hidden_layers * text.hidden_size * (FORWARD_OPERATIONS + BACKWARD_OPERATIONS)
    print(f"\nattention / needed: {counts.attention / needed:.3f}")
    assert 0.95 < counts.attention / needed < 1.3


@pytest.mark.parametrize("has_images", [True, False])
@pytest.mark.parametrize("lora", [True, False])
def test_eight_ranks_with_uneven_batches_make_the_same_collectives(lora, has_images):
    """As in a run, all ranks make the same number of passes, and run the tower if any of them has an image."""
    text = Prompt(40, [])
    image = Prompt(30, [[1, 8, 12]]) if has_images else text
    two_images = Prompt(9, [[1, 4, 4], [1, 32, 44]]) if has_images else text
    # For each rank and each of its two micro-batches: the prompts, with the lengths of their responses.
    work = [
        [[(image, [330] * 10)], [(image, [2048, 5])]],
        [[], []],
        [[(text, [7, 1])], [(text, [900] * 3)]],
        [[(two_images, [1])], []],
        [[], [(image, [1, 1]), (text, [20])]],
        [[(image, [])], [(text, [1])]],
        [[(text, [3])] * 9, [(two_images, [40, 2])] * 2],
        [[(image, [0, 5])], [(text, [])]],
    ]
    sequences = []
    for index, batches in enumerate(work):
        with count_work() as counter:
            rank = Rank(Setup("qwen2.5-vl-7b", lora, ranks=8), index)
            counts = counter.restart()
            for train in (False, True):
                for batch in batches:
                    rank.run_pass([rank.make_pack(*pack) for pack in batch], train=train, tower=has_images)
                rank.policy.reshard()
        sequences.append(counts.collectives)
    assert {name for name, _ in sequences[0]} == {"all_gather", "reduce_scatter"}
    assert [sequence == sequences[0] for sequence in sequences] == [True] * 8
