"""Draws the fruit of the tutorials, and packs it with the invoice into the archive that `quorum samples` unpacks."""

import io
import json
import zipfile
from dataclasses import dataclass
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from PIL import Image, ImageDraw, ImageFilter

HERE = Path(__file__).parent
INVOICE = HERE.parents[1] / "docs" / "invoice"
FOLDERS = {"photos": 40, "held-out": 24, "week2": 8}
QUESTIONS = [
    "Which fruit or vegetable is this? Answer with its name only, in the singular.",
    "What colour is the fruit or vegetable? Answer with one word.",
    "How many fruits or vegetables are there? Answer with a number.",
]
# Drawing at twice the size smooths the edges.
CANVAS = 640
SIDE = 320

Colour = tuple[int, int, int]


@dataclass
class Fruit:
    colour: Colour
    blush: Colour
    # Its half-width at evenly spaced heights from the stem down, as shares of its half-height.
    outline: list[float]
    size: float = 1.0
    bend: float = 0.0
    roughness: float = 0.01
    stem: Colour | None = None
    leaves: int = 0


BROWN = (90, 60, 30)
GREEN = (70, 120, 45)
ROUND = [0, 0.68, 0.89, 0.99, 1.02, 0.99, 0.89, 0.68, 0]
POINTED = [0, 0.16, 0.48, 0.65, 0.72, 0.72, 0.65, 0.48, 0.18, 0]
FRUITS = {
    "apple": Fruit((190, 30, 35), (215, 170, 60), [0, 0.92, 1.07, 1.1, 1.08, 1.01, 0.9, 0.73, 0], stem=BROWN, leaves=1),
    "aubergine": Fruit(
        (60, 25, 75), (35, 15, 45), [0, 0.2, 0.24, 0.29, 0.36, 0.41, 0.41, 0.33, 0], 1.5, 0.12, 0, GREEN, 4
    ),
    "banana": Fruit(
        (240, 205, 60), (195, 190, 60), [0, 0.14, 0.18, 0.19, 0.19, 0.19, 0.18, 0.14, 0], 1.6, 0.4, stem=BROWN
    ),
    "lemon": Fruit((245, 215, 50), (200, 200, 50), POINTED, roughness=0.07),
    "lime": Fruit((95, 155, 40), (175, 190, 55), [1.15 * width for width in POINTED], 0.85, roughness=0.07),
    "orange": Fruit((245, 135, 20), (240, 165, 35), ROUND, roughness=0.09),
    "pear": Fruit(
        (175, 185, 70), (190, 130, 60), [0, 0.26, 0.33, 0.44, 0.62, 0.74, 0.74, 0.6, 0], 1.25, 0.03, 0.03, BROWN
    ),
    "tomato": Fruit((215, 35, 25), (230, 90, 30), [1.15 * width for width in ROUND], 0.9, 0, 0, GREEN, 6),
}
TABLES = [(170, 130, 90), (215, 210, 200), (95, 75, 60), (130, 145, 160)]


def make_noise(random: np.random.Generator, rows: int, columns: int) -> NDArray[np.float64]:
    coarse = Image.fromarray(random.normal(size=(rows, columns)).astype(np.float32))
    return np.asarray(coarse.resize((CANVAS, CANVAS), Image.Resampling.BICUBIC), dtype=np.float64)


def draw_body(fruit: Fruit, radius: float, random: np.random.Generator) -> Image.Image:
    y, x = (np.mgrid[:CANVAS, :CANVAS] - CANVAS / 2) / radius
    x = x - fruit.bend * (y**2 - 0.5)
    heights = np.linspace(-1, 1, len(fruit.outline))
    profile = np.polynomial.Polynomial.fit(heights, np.square(fruit.outline), len(heights) - 1)
    depth = np.sqrt(np.clip(profile(y) - x**2, 0, None)) * (np.abs(y) < 1)

    normal = np.stack([x, -profile.deriv()(y) / 2, depth + 1e-6], axis=-1)
    normal /= np.linalg.norm(normal, axis=-1, keepdims=True)
    normal[..., 0] += fruit.roughness * make_noise(random, 170, 170)
    normal /= np.linalg.norm(normal, axis=-1, keepdims=True)
    light = np.clip(normal @ [-0.4, -0.45, 0.798], 0, 1)[..., None]

    blush = np.clip(0.25 + 0.25 * make_noise(random, 4, 5) + 0.04 * make_noise(random, 12, 110), 0, 1)[..., None]
    skin = (1 - blush) * fruit.colour + blush * fruit.blush
    pixels = np.dstack([skin * (0.45 + 0.6 * light) + 110 * light**60, 255 * (depth > 0)])
    return Image.fromarray(np.clip(pixels, 0, 255).astype(np.uint8))


def draw_fruit(fruit: Fruit, scale: float, random: np.random.Generator) -> Image.Image:
    radius = scale * fruit.size
    image = draw_body(fruit, radius, random)
    pen = ImageDraw.Draw(image)
    top = complex(CANVAS / 2 + radius * fruit.bend / 2, CANVAS / 2 - 0.93 * radius)
    for angle in np.linspace(-0.3, 3.3, fruit.leaves):
        leaf = [top + scale * np.exp(1j * angle) * point for point in (0, 0.22 + 0.1j, 0.55, 0.22 - 0.1j)]
        pen.polygon([(point.real, point.imag) for point in leaf], fill=GREEN)
    if fruit.stem:
        pen.line([top.real, top.imag, top.real + 0.1 * scale, top.imag - 0.33 * scale], fruit.stem, int(0.09 * scale))
    return image.rotate(random.uniform(-40, 40), Image.Resampling.BICUBIC)


def draw_scene(fruit: Fruit, random: np.random.Generator) -> bytes:
    grain = make_noise(random, 90, 3) * 0.04 + 1 + make_noise(random, 3, 3) * 0.05
    scene = Image.fromarray(np.clip(grain[..., None] * random.choice(TABLES), 0, 255).astype(np.uint8))
    places = [(0, 0)] if random.random() < 0.5 else [(-130, -100), (140, -60), (-20, 130)]
    for left, top in places:
        image = draw_fruit(fruit, random.uniform(125, 160) / len(places) ** 0.25, random)
        shadow = image.getchannel("A").filter(ImageFilter.GaussianBlur(16)).point(lambda alpha: alpha // 2)
        scene.paste((20, 15, 10), (left + 18, top + 22), shadow)
        scene.paste(image, (left, top), image)
    file = io.BytesIO()
    scene.resize((SIDE, SIDE), Image.Resampling.LANCZOS).save(file, "JPEG", quality=60, optimize=True)
    return file.getvalue()


def make_question_files(files: dict[str, bytes]) -> dict[str, bytes]:
    """Asks every question about each training image, and the first about each labelled one."""
    photos = [path for path in files if path.startswith("photos/")]
    labelled = [json.loads(line) for line in files["test.jsonl"].splitlines()]
    tables = {
        "questions.jsonl": [{"image": path, "question": question} for path in photos for question in QUESTIONS],
        "test-questions.jsonl": [row | {"question": QUESTIONS[0]} for row in labelled],
    }
    return {name: "".join(json.dumps(row) + "\n" for row in rows).encode() for name, rows in tables.items()}


def main() -> None:
    random = np.random.default_rng(1)
    files = {str(path.relative_to(INVOICE)): path.read_bytes() for path in sorted(INVOICE.rglob("*.*"))}
    files["choices.txt"] = "".join(f"{name}\n" for name in FRUITS).replace("aubergine", "aubergine, eggplant").encode()
    files["test.jsonl"] = b""
    for folder, count in FOLDERS.items():
        for number, name in enumerate(random.permutation(list(FRUITS) * (count // len(FRUITS))), start=1):
            path = f"{folder}/{number:04}.jpg"
            files[path] = draw_scene(FRUITS[name], random)
            if folder == "held-out":
                answer = [name, "eggplant"] if name == "aubergine" else name
                files["test.jsonl"] += json.dumps({"image": path, "answer": answer}).encode() + b"\n"
    files |= make_question_files(files)
    with zipfile.ZipFile(HERE / "samples.zip", "w") as archive:
        for path, content in files.items():
            archive.writestr(zipfile.ZipInfo(path), content)


if __name__ == "__main__":
    main()
