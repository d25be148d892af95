"""Writes a Qwen2.5-VL with the published shapes and random weights, and questions for it: workload.py SIZE FOLDER.

The model stops at each token with a fixed probability, so every trainer meets the same lengths without a hook. It is
written where it is used, so that no weights travel.
"""

import json
import math
import random
import shutil
import sys
from pathlib import Path
from typing import Any

import torch
from parts import ROOT
from PIL import Image, ImageDraw
from sizes import SIZES, STEPS, Size
from transformers import AutoConfig, AutoModelForImageTextToText

# This tiny checkpoint has Qwen's chat template and processor, and the beginning of a vocabulary.
FIXTURE = ROOT / "tests/fixtures/qwen2_5_vl"
FIRST_SPECIAL = 151643
SPECIAL = ["endoftext", "im_start", "im_end", "object_ref_start", "object_ref_end", "box_start", "box_end"]
SPECIAL += ["quad_start", "quad_end", "vision_start", "vision_end", "vision_pad", "image_pad", "video_pad"]
STOP = FIRST_SPECIAL + SPECIAL.index("im_end")
PUBLISHED_MAX_PIXELS = 12845056
# This gives 342 tokens.
IMAGE_WIDTH = 532
IMAGE_HEIGHT = 504
# With the image and the chat template, a prompt has about 410 tokens.
QUESTION = "Find the length of the side AB in the figure. Explain each of your steps."
# The logits' standard deviation.
SPREAD = 1.4


def read_fixture(name: str) -> Any:
    return json.loads((FIXTURE / name).read_text())


def make_config(size: Size) -> dict[str, Any]:
    published = json.loads((FIXTURE.parent / "published_configs.json").read_text())
    config: dict[str, Any] = next(model["config"] for model in published if model["name"] == size.model)
    if size.has_tiny_layers:
        tiny = read_fixture("config.json")
        config |= {key: value for key, value in tiny.items() if "token" not in key and key != "vocab_size"}
    return config


def fix_stop_probability(model: Any, mean_tokens: int) -> None:
    """Makes the first coordinate of the residual stream constant. The head turns that into the stop token's lead."""
    decoder = model.get_decoder()
    head = model.lm_head.weight
    width = head.shape[1]
    constant = math.sqrt(width)
    for table in (decoder.embed_tokens.weight, head):
        table.normal_()
        table[:, 0] = constant
    for layer in decoder.layers:
        # No layer reads that coordinate or writes it, and the layers add little, so that the norm hardly varies.
        layer.input_layernorm.weight[0] = 0
        layer.post_attention_layernorm.weight[0] = 0
        for projection in (layer.self_attn.o_proj, layer.mlp.down_proj):
            projection.weight.mul_(0.1)
            projection.weight[0] = 0
    # Random signs keep a tied head from repeating its input.
    decoder.norm.weight.copy_(torch.randn(width).sign() * SPREAD / constant)
    decoder.norm.weight[0] = 1 / width
    # No other special token is ever drawn.
    head[FIRST_SPECIAL:] = 0
    head[FIRST_SPECIAL:, 0] = -30 * constant

    tokens = torch.randint(FIRST_SPECIAL, (1, 512), device=head.device)
    hidden = decoder(input_ids=tokens).last_hidden_state[0].float()
    other_tokens = (hidden @ head.float().T).logsumexp(-1)
    head[STOP, 0] = ((other_tokens - math.log(mean_tokens - 1)) / hidden[:, 0]).mean()
    probability = (hidden @ head.float().T).softmax(-1)[:, STOP].mean().item()
    print(f"the model stops at each token with probability 1/{1 / probability:.0f}")


def write_model(size: Size, folder: Path) -> None:
    config = json.dumps(make_config(size))
    (folder / "config.json").write_text(config)
    torch.manual_seed(1)
    with torch.no_grad(), torch.device("cuda" if torch.cuda.is_available() else "cpu"):
        model = AutoModelForImageTextToText.from_config(AutoConfig.from_pretrained(folder), dtype=torch.bfloat16)
        fix_stop_probability(model, size.mean_tokens)
    model.save_pretrained(folder)
    # transformers has written its own form, but the published one is what users have.
    (folder / "config.json").write_text(config)


def write_processor(folder: Path) -> None:
    tokenizer = read_fixture("tokenizer.json")
    vocabulary = tokenizer["model"]["vocab"]
    vocabulary |= {f"Ġw{number}": number for number in range(len(vocabulary), FIRST_SPECIAL)}
    example = {key: value for key, value in tokenizer["added_tokens"][0].items() if key != "id"}
    special = {number: example | {"content": f"<|{name}|>"} for number, name in enumerate(SPECIAL, FIRST_SPECIAL)}
    tokenizer["added_tokens"] = [token | {"id": number} for number, token in special.items()]

    settings = read_fixture("tokenizer_config.json") | {"added_tokens_decoder": special, "model_max_length": 131072}
    files = {
        "tokenizer.json": tokenizer,
        "tokenizer_config.json": settings,
        "generation_config.json": {"eos_token_id": [STOP, FIRST_SPECIAL], "pad_token_id": FIRST_SPECIAL},
        "preprocessor_config.json": read_fixture("preprocessor_config.json") | {"max_pixels": PUBLISHED_MAX_PIXELS},
    }
    for name, content in files.items():
        (folder / name).write_text(json.dumps(content))
    shutil.copy(FIXTURE / "chat_template.json", folder)


def write_questions(count: int, folder: Path) -> None:
    """All prompts have the same length, so that no trainer has to pad them."""
    draw = random.Random(1)
    lines = []
    for row in range(count):
        image = Image.new("RGB", (IMAGE_WIDTH, IMAGE_HEIGHT), "white")
        corners = [(draw.randrange(IMAGE_WIDTH), draw.randrange(IMAGE_HEIGHT)) for _ in range(12)]
        ImageDraw.Draw(image).line(corners, "black", 2)
        image.save(folder / f"{row}.png")
        lines.append(json.dumps({"image": f"{row}.png", "question": QUESTION}))
    (folder / "questions.jsonl").write_text("\n".join(lines) + "\n")


def main() -> None:
    size = SIZES[sys.argv[1]]
    folder = Path(sys.argv[2], sys.argv[1])
    (folder / "model").mkdir(parents=True, exist_ok=True)
    write_model(size, folder / "model")
    write_processor(folder / "model")
    # A step to spare lets Quorum be stopped before the checkpoint of its last step.
    write_questions(size.prompts * (STEPS + 1), folder)


if __name__ == "__main__":
    main()
