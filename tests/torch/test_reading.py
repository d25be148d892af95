"""Schemas and special tokens on a server, and what a card's example makes of photographs and documents."""

import json
import shutil
import sys

import numpy as np
import pytest
from cards import run_example
from PIL import Image
from ports import reserve_port
from runs import ROOT, TORCH, coordinator, sets

PORTS = sets("cluster.listen=127.0.0.1:0", "cluster.http=127.0.0.1:0")
ORIENTATION = 0x0112
XMP = 700


def lay_out(tmp_path, model):
    """The options of a run on four photographs that are stored on their side, with a file as its voter."""
    (tmp_path / "photos").mkdir()
    exif = Image.Exif()
    exif[ORIENTATION] = 6
    for n in range(4):
        pixels = np.random.default_rng(n).integers(0, 256, (56, 84, 4), dtype=np.uint8)
        Image.fromarray(pixels).save(tmp_path / f"photos/{n}.png", exif=exif)
    (tmp_path / "schema.json").write_text(json.dumps({"properties": {"c": {"enum": ["red", "blue"]}}}))
    (tmp_path / "a.csv").write_text("image,c\n" + "".join(f"{n}.png,red\n" for n in range(4)))
    options = ["--model", model, "--data", tmp_path / "photos", "--schema", tmp_path / "schema.json"]
    options += ["--voter", tmp_path / "a.csv", "--voter-weight", "start=0", "--workers=1", "--out", tmp_path / "run"]
    return [*options, *PORTS, *sets("run.steps=1", "teacher.samples=2")]


def serve(tmp_path, model):
    server = f"{sys.executable} tests/torch/server.py serve {model} --events {tmp_path}/events"
    return [f"--engine-url=http://127.0.0.1:{reserve_port()}", f"--engine-launch={server}"]


def test_the_start_model_votes_on_a_server(tmp_path):
    model = ROOT / "tests/fixtures/qwen2_5_vl"
    served = serve(tmp_path, model)
    options = [*lay_out(tmp_path, model), *served, *sets(TORCH, "optim.learning_rate=1e-6")]
    refused = coordinator("train", *options, *sets("teacher.scores=true"), check=False)
    assert "teacher.scores=false" in refused.stderr
    assert not (tmp_path / "run").exists()

    coordinator("train", *options)
    asked = coordinator("ask", "--model", tmp_path / "run", "--image", tmp_path / "photos/0.png", *served, "Which?")
    assert "--dtype float32" in asked.stderr


def test_forbidden_tokens_are_named_on_a_server(tmp_path):
    (tmp_path / "rows.jsonl").write_text(json.dumps({"question": "Which?", "response": "<repo_name>a"}))
    options = ["--model", ROOT / "tests/fixtures/llama_text", "--data", tmp_path / "rows.jsonl", "--short-answers"]
    options += sets("objective.kind=sft", "optim.learning_rate=1e-2", "run.steps=30")
    coordinator("train", *options, *PORTS, "--workers=1", "--out", tmp_path / "run")
    coordinator("export", tmp_path / "run", "--dtype", "f32", "--to", tmp_path / "export")
    # Under this name, the token that the model has learnt is a mark of the template.
    tokenizer = tmp_path / "export/tokenizer.json"
    tokenizer.write_text(tokenizer.read_text().replace("<repo_name>", "<|vision_start|>"))
    generation = tmp_path / "export/generation_config.json"
    generation.write_text(json.dumps({**json.loads(generation.read_text()), "suppress_tokens": []}))
    asked = coordinator("ask", "--model", tmp_path / "export", *serve(tmp_path, tmp_path / "export"), "Which?")
    assert "often wants to write `<|vision_start|>`" in asked.stderr


@pytest.mark.quick
def test_the_card_sees_what_training_saw(tmp_path, monkeypatch):
    monkeypatch.setenv("QUORUM_CACHE_DIR", str(tmp_path / "cache"))
    coordinator("train", *lay_out(tmp_path, ROOT / "tests/fixtures/smolvlm"), "--pages", "last")
    coordinator("export", tmp_path / "run", "--dtype", "f32", "--to", tmp_path / "export")
    document = shutil.copy(ROOT / "docs/invoice/invoices/0142.pdf", tmp_path / "photos/z.pdf")
    coordinator("answer", tmp_path / "run", "--data", tmp_path / "photos", "--to", tmp_path / "answers.jsonl")
    first = json.loads((tmp_path / "answers.jsonl").read_text().splitlines()[0])
    response, variables = run_example(tmp_path / "export", tmp_path / "photos/0.png")
    assert response == first["response"].strip()
    assert [page.size for page in variables["pages"]] == [(56, 84)]

    [page] = variables["read_pages"](document)
    drawn = Image.open(next(tmp_path.glob("cache/pages/*/*/2.image")))
    assert page.size == pytest.approx(drawn.size, abs=1)
    assert np.corrcoef([np.ravel(one.convert("L").resize((100, 140))) for one in (page, drawn)])[0, 1] > 0.95

    for tags, size in [({ORIENTATION: 6}, (40, 60)), ({XMP: b'<a tiff:Orientation="6"/>'}, (60, 40))]:
        Image.new("RGB", (60, 40)).save(tmp_path / "scan.tif", tiffinfo=tags)
        assert [page.size for page in variables["read_pages"](tmp_path / "scan.tif")] == [size]
