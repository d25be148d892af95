"""A vision-language model with real language, before its warm-up, and its data: SmolLM2-135M-Instruct under the bundled model's tower. language.sh runs it."""

import io
import json
import random
import shutil
import sys
from pathlib import Path

import pyarrow
import pyarrow.parquet
import torch
import transformers
from huggingface_hub import snapshot_download
from PIL import Image
from safetensors.torch import load_file, save_file
from torchvision.transforms import RandomAffine

SMALL = Path("assets/model")
# Control tokens of SmolLM2 that no conversation has become those of images, so the embeddings stay as they are.
RENAMED = {
    "<repo_name>": ("<|vision_start|>", "vision_start_token_id"),
    "<reponame>": ("<|vision_end|>", "vision_end_token_id"),
    "<file_sep>": ("<|vision_pad|>", "vision_token_id"),
    "<filename>": ("<|image_pad|>", "image_token_id"),
    "<gh_stars>": ("<|video_pad|>", "video_token_id"),
}
SHARED = """bos_token_id eos_token_id hidden_size intermediate_size max_position_embeddings num_attention_heads num_hidden_layers num_key_value_heads
rms_norm_eps rope_theta tie_word_embeddings vocab_size""".split()
ABOUT_DIGITS = {"what is the left digit?": 0, "what is the right digit?": 1, "which digit comes first?": 0, "which digit comes last?": 1}


def graft(llama, out):
    """A Llama decoder is Qwen2.5-VL's with zero biases: on text, all three sections of the rotation turn by the same position."""
    out.mkdir(parents=True, exist_ok=True)
    theirs, config = (json.loads((folder / "config.json").read_text()) for folder in (llama, SMALL))
    vocabulary = json.loads((llama / "tokenizer.json").read_text())["model"]["vocab"]
    config |= {key: theirs[key] for key in SHARED} | {key: vocabulary[old] for old, (_, key) in RENAMED.items()}
    config["rope_scaling"]["mrope_section"] = [8, 12, 12]
    config["vision_config"]["out_hidden_size"] = width = config["hidden_size"]
    (out / "config.json").write_text(json.dumps(config, indent=2))
    for name in ("tokenizer.json", "tokenizer_config.json"):
        text = (llama / name).read_text()
        for old, (new, _) in RENAMED.items():
            text = text.replace(f'"{old}"', f'"{new}"')
        (out / name).write_text(json.dumps({key: value for key, value in json.loads(text).items() if key != "chat_template"}))
    for name in ("chat_template.json", "preprocessor_config.json"):
        shutil.copy(SMALL / name, out)

    weights = load_file(llama / "model.safetensors")
    attention = [name for name in weights if name.endswith(("q_proj.weight", "k_proj.weight", "v_proj.weight"))]
    weights |= {name.replace("weight", "bias"): torch.zeros(len(weights[name])) for name in attention}
    weights |= {name: tensor for name, tensor in load_file(SMALL / "model.safetensors").items() if name.startswith("visual.")}
    torch.manual_seed(1)
    last = "visual.merger.mlp.2"
    weights |= {f"{last}.weight": 0.02 * torch.randn(width, weights[f"{last}.weight"].shape[1]), f"{last}.bias": torch.zeros(width)}
    save_file({name: tensor.bfloat16() for name, tensor in weights.items()}, out / "model.safetensors", {"format": "pt"})


def align(out, kinds):
    """The tower learns to put the embeddings of four words in the place of an image. That needs no pass through the decoder, and the warm-up starts from something it can read."""
    model = transformers.AutoModelForImageTextToText.from_pretrained(out, dtype=torch.float32)
    tower, tokenizer, pixels = model.model.visual, transformers.AutoTokenizer.from_pretrained(out), transformers.AutoImageProcessor.from_pretrained(out)
    draw, steps, right = random.Random(2), 800, []

    def words(description):
        *_, before, last = description.removesuffix(".").split()
        four = [" left", last[0], " right", last[1]] if last.isdigit() else [" color", f" {before}", " shape", f" {last}"]
        return [ids[0] for ids in tokenizer(four).input_ids]

    def moved(shown):
        image = Image.open(io.BytesIO(shown[0]["bytes"])).convert("RGB")
        return RandomAffine(6, (0.04, 0.04), fill=image.getpixel((0, 0)))(image)

    wanted = {description: words(description) for description in {item[3] for kind in kinds for item in kind}}
    known = sorted({token for four in wanted.values() for token in four})
    embeddings = model.get_input_embeddings().weight[known].detach()
    adam = torch.optim.AdamW(tower.parameters(), 6e-4)
    rate = torch.optim.lr_scheduler.OneCycleLR(adam, 6e-4, total_steps=steps, pct_start=0.1)
    for _ in range(steps):
        batch = [draw.choice(kind) for kind in kinds for _ in range(16)]
        seen = pixels([moved(item[0]) for item in batch], return_tensors="pt")
        targets = torch.tensor([known.index(token) for item in batch for token in wanted[item[3]]])
        apart = torch.cdist(tower(seen.pixel_values, seen.image_grid_thw).pooler_output, embeddings).square()
        # Near its word, and nearer than to the others: digits lie so close together that the first alone ends at their mean.
        loss = 0.2 * apart.gather(1, targets[:, None]).mean() + torch.nn.functional.cross_entropy(-4 * apart, targets)
        adam.zero_grad()
        loss.backward()
        torch.nn.utils.clip_grad_norm_(tower.parameters(), 1)
        adam.step()
        rate.step()
        right.append((apart.argmin(1) == targets).view(2, -1, 2)[..., 1].float().mean(1))
    print("nearest to the right word in training: {:.0%} of the digits, {:.0%} of colours and shapes".format(*torch.stack(right[-50:]).mean(0)))
    learned = {f"visual.{name}": tensor.bfloat16() for name, tensor in tower.state_dict().items()}
    save_file(load_file(out / "model.safetensors") | learned, out / "aligned", {"format": "pt"})
    (out / "aligned").replace(out / "model.safetensors")


def check(llama, out):
    ids = transformers.AutoTokenizer.from_pretrained(llama)("The three sides of a triangle are 3, 4 and", return_tensors="pt").input_ids
    kinds = (transformers.AutoModelForCausalLM, llama), (transformers.AutoModelForImageTextToText, out)
    with torch.no_grad():
        theirs, ours = (kind.from_pretrained(folder, dtype=torch.float32)(input_ids=ids).logits for kind, folder in kinds)
    apart = (theirs - ours).abs().max().item()
    print(f"on text its logits are {apart:.1e} from SmolLM2's")
    assert apart < 1e-3


def digits(part, draw):
    """Images with a question, its answer, and a description."""
    shown = json.loads(Path("assets/data/digits.json").read_text())[part]
    for at, row in enumerate(pyarrow.parquet.read_table(f"assets/data/{part}.parquet").to_pylist()):
        question, pair = draw.choice(list(ABOUT_DIGITS)), shown[2 * at : 2 * at + 2]
        yield row["images"], question, pair[ABOUT_DIGITS[question]], f"The number {pair}."


def shapes(folder, part):
    """The same of easy-VQA's questions for a colour or a shape. Only its warm-up part has descriptions."""
    rows = pyarrow.parquet.read_table(folder / f"{part}.parquet").to_pylist()
    if part == "unlabelled":
        rows = [row | json.loads(line) for row, line in zip(rows, (folder / "unlabelled.labels.jsonl").read_text().splitlines(), strict=True)]
    for row in rows:
        if row["problem"].startswith("<image>what"):
            yield row["images"], row["problem"].removeprefix("<image>"), row["answer"], (row.get("response") or "").split(" \\")[0]


def data(easy, kinds, out):
    out.mkdir(parents=True, exist_ok=True)
    draw = random.Random(1)

    def write(name, rows):
        pyarrow.parquet.write_table(pyarrow.Table.from_pylist(rows), out / f"{name}.parquet")

    def asked(items, labelled=True):
        return [{"images": images, "problem": f"<image>{question}"} | ({"answer": answer} if labelled else {}) for images, question, answer, _ in items]

    def both(part, n):
        return draw.sample(list(digits(part, draw)), n), draw.sample(list(shapes(easy, part)), n)

    def lesson(images, question, answer, description):
        prompt, response = draw.choices([(question, answer), ("Describe the image.", description), ("Ask about the image.", question)], [13, 5, 2])[0]
        return {"images": images, "problem": f"<image>{prompt}", "response": response}

    write("warmup", [lesson(*draw.choice(kind)) for _ in range(512) for kind in kinds])
    train = draw.sample(sum(both("unlabelled", 128), []), 256)
    write("unlabelled", asked(train, labelled=False))
    (out / "unlabelled.labels.jsonl").write_text("".join(json.dumps({"row": row, "answer": item[2]}) + "\n" for row, item in enumerate(train)))
    for name, items in zip(("digits", "shapes"), both("test", 128)):
        write(name, asked(items))


if __name__ == "__main__":
    easy, out = map(Path, sys.argv[1:])
    llama = Path(snapshot_download("HuggingFaceTB/SmolLM2-135M-Instruct", allow_patterns=["config.json", "tokenizer*.json", "model.safetensors"]))
    graft(llama, out / "grafted")
    kinds = list(digits("warmup", random.Random(0))), list(shapes(easy, "warmup"))
    align(out / "grafted", kinds)
    check(llama, out / "grafted")
    data(easy, kinds, out / "data")
