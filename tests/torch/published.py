"""Published checkpoints respond as in transformers, before and after a step. Downloads 4 GB the first time."""

import json
import shutil

import pytest
import torch
from cards import run_example
from PIL import Image, ImageDraw
from runs import BY_TEXT, coordinator, sets
from transformers import AutoModelForImageTextToText, AutoProcessor

DESCRIBE = "Describe this image."
GRANITE = "ibm-granite/granite-docling-258M"
QUESTIONS = {
    "HuggingFaceTB/SmolVLM-256M-Instruct": DESCRIBE,
    "HuggingFaceTB/SmolVLM-500M-Instruct": DESCRIBE,
    "HuggingFaceTB/SmolVLM2-500M-Video-Instruct": DESCRIBE,
    GRANITE: "Convert this page to docling.",
}
TOKENS = 24
ONE_STEP = [*BY_TEXT, "run.steps=1", "rollout.group_size=6", "optim.warmup_steps=0"]
ONE_STEP += ["optim.learning_rate=1e-3", "forgetting.check=false", "cluster.listen=127.0.0.1:0", "cluster.http=127.0.0.1:0"]


def draw_page(file):
    """So wide that it has one row of four tiles."""
    page = Image.new("RGB", (1000, 240), "white")
    ImageDraw.Draw(page).text((40, 40), "Invoice 2041\nThree desk lamps, 119.85 in all", "black", font_size=56)
    page.save(file)
    return page


def respond_with_transformers(name, page, tiles):
    processor = AutoProcessor.from_pretrained(name, do_image_splitting=tiles)
    model = AutoModelForImageTextToText.from_pretrained(name, dtype=torch.float32)
    messages = [{"role": "user", "content": [{"type": "image"}, {"type": "text", "text": QUESTIONS[name]}]}]
    prompt = processor.apply_chat_template(messages, add_generation_prompt=True)
    inputs = processor(text=prompt, images=[page], return_tensors="pt")
    assert inputs["pixel_values"].shape[1] == (5 if tiles else 1)
    tokens = model.generate(**inputs, do_sample=False, max_new_tokens=TOKENS, use_cache=True)
    return processor.decode(tokens[0, inputs["input_ids"].shape[1] :]).removesuffix(processor.tokenizer.eos_token).strip()


def respond_with_quorum(to, *arguments):
    done = coordinator("answer", *arguments, "--to", to)
    assert "forbidden" not in done.stderr
    return json.loads(to.read_text())["response"]


@pytest.mark.parametrize("tiles", [False, True])
@pytest.mark.parametrize("name", QUESTIONS)
def test_greedy_responses(tmp_path, name, tiles):
    data = tmp_path / "pages"
    data.mkdir()
    page = draw_page(data / "page.png")
    options = ["--model", name, "--data", data, "--question", QUESTIONS[name], "--short-answers"]
    options += sets(f"data.tiles={json.dumps(tiles)}", f"rollout.max_new_tokens={TOKENS}")
    start = respond_with_quorum(tmp_path / "start.jsonl", *options)
    assert start == respond_with_transformers(name, page, tiles)
    assert start.startswith("<doctag>") == (name == GRANITE)

    run = tmp_path / "run"
    coordinator("train", *options, "--recipe", "mm_upt_lora", *sets(*ONE_STEP), "--workers=1", "--out", run)
    assert json.loads((run / "metrics.jsonl").read_text())["grad_norm"] > 0
    export = tmp_path / "export"
    coordinator("export", run, "--dtype", "f32", "--to", export)
    exported, _ = run_example(export, data / "page.png")
    shutil.rmtree(export)
    print(f"{start!r} became {exported!r}")
    assert exported == respond_with_quorum(tmp_path / "trained.jsonl", run, "--data", data)


def test_the_default_export_needs_only_the_image_and_the_bare_question(tmp_path):
    coordinator("samples", tmp_path)
    rows = [json.loads(line) for line in (tmp_path / "test-questions.jsonl").read_text().splitlines()]
    prompt = ["data.suffix=Answer in a whole sentence.", "template.system=You are a careful greengrocer."]
    settings = [*ONE_STEP, *prompt, "data.tiles=false", "vote.extract.whole=true", f"rollout.max_new_tokens={TOKENS}"]
    options = ["--model", "HuggingFaceTB/SmolVLM-256M-Instruct", "--recipe", "mm_upt_lora", *sets(*settings)]
    run = tmp_path / "run"
    export = tmp_path / "export"
    coordinator("train", tmp_path / "questions.jsonl", *options, "--out", run)
    coordinator("export", run, "--to", export)
    coordinator("answer", run, "--data", tmp_path / "test-questions.jsonl", "--to", tmp_path / "answers.jsonl")
    expected = [json.loads(line)["response"].strip() for line in (tmp_path / "answers.jsonl").read_text().splitlines()]

    processor = AutoProcessor.from_pretrained(export)
    model = AutoModelForImageTextToText.from_pretrained(export, dtype="auto")
    gaps = []
    for row, response in zip(rows, expected, strict=True):
        content = [{"type": "image", "path": str(tmp_path / row["image"])}, {"type": "text", "text": row["question"]}]
        inputs = processor.apply_chat_template(
            [{"role": "user", "content": content}], add_generation_prompt=True, tokenize=True, return_dict=True, return_tensors="pt"
        )
        output = model.generate(**inputs, output_scores=True, return_dict_in_generate=True)
        theirs = output.sequences[0, inputs["input_ids"].shape[1] :]
        if processor.decode(theirs, skip_special_tokens=True).strip() != response:
            ours = processor.tokenizer.encode(f" {response}<end_of_utterance>", add_special_tokens=False)
            fork = next(index for index, token in enumerate(ours) if token != theirs[index])
            scores = output.scores[fork][0]
            gaps.append(float(scores.max() - scores[ours[fork]]))
    shown = processor.decode(inputs["input_ids"][0])
    assert all(setting.partition("=")[2] in shown for setting in prompt)
    print(f"{model.dtype}: {len(gaps)} of {len(rows)} responses differ, where the logits are this far apart: {gaps}")
    # Decoding and resizing give slightly different pixels, so a near tie may fall the other way.
    assert max(gaps, default=0) < 0.1
