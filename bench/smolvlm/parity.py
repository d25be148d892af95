"""Compares Quorum with transformers on real weights: token ids, the logits of every position, and greedy responses.

    cargo build --release --workspace --bins --example logits
    python bench/smolvlm/parity.py PHOTOS
    python bench/smolvlm/parity.py PHOTOS --run RUN_DIR --model ITS_EXPORT

Photographs are converted to PNG first, as JPEG decoders differ. Exits with 1 if anything differs.
"""

import json
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from PIL import Image
from reference import QUESTION, Reference, answer, parser, write_questions
from safetensors.torch import load_file

TOLERANCE = 1e-3


def without_tiles(model: Path, to: Path) -> Path:
    shutil.copytree(model, to)
    file = to / "preprocessor_config.json"
    file.write_text(json.dumps({**json.loads(file.read_text()), "do_image_splitting": False}))
    return to


def compare(executables: Path, model: Path, run: Path | None, prompts: list[list[Path]], scratch: Path) -> bool:
    """Prints a JSON line for each prompt. With `run`, only its responses are compared."""
    reference, agreed = Reference(model), True
    data = write_questions(scratch / "questions.jsonl", prompts)
    for images, ours in zip(prompts, answer(executables, data, run or f"--model={model}"), strict=True):
        inputs = reference.inputs(images)
        embedded = reference.after_tower(inputs)
        theirs = reference.generate(embedded)[0]
        line = {"images": [image.stem for image in images], "tokens": inputs["input_ids"].shape[1], "ours": ours, "theirs": theirs}
        agreed &= ours.strip() == theirs.strip()
        if not run:
            file, text = scratch / "logits.safetensors", "<image>" * len(images) + QUESTION
            subprocess.run([executables / "examples/logits", model, file, text, *images], check=True, stdout=subprocess.DEVNULL)
            found = load_file(file)
            line["same_ids"] = found["ids"].tolist() == inputs["input_ids"][0].tolist()
            line["logits"] = (found["logits"] - reference.model(**embedded).logits[0]).abs().max().item()
            agreed &= line["same_ids"] and line["logits"] <= TOLERANCE
        print(json.dumps(line), flush=True)
    return agreed


def main() -> None:
    arguments = parser(__doc__)
    arguments.add_argument("--run", type=Path, help="compare this run with its export, which --model names")
    args = arguments.parse_args()
    with tempfile.TemporaryDirectory() as name:
        scratch = Path(name)

        def png(photo: Path) -> Path:
            Image.open(photo).save(scratch / f"{photo.stem}.png")
            return scratch / f"{photo.stem}.png"

        prompts = [[png(photo)] for photo in args.photos[:20]]
        prompts.append(prompts[0] + prompts[1])
        model = args.model if args.run else without_tiles(args.model, scratch / "model")
        agreed = compare(args.bin, model, args.run, prompts, scratch)
        if not args.run:
            # Photographs of different sizes first, for different grids of tiles.
            by_size = {Image.open(photo).size: photo for photo in args.photos}
            tiled = [[png(photo)] for photo in [*by_size.values(), *args.photos][:3]]
            agreed &= compare(args.bin, args.model, None, tiled, scratch)
    sys.exit(0 if agreed else "Quorum and transformers differ")


if __name__ == "__main__":
    main()
