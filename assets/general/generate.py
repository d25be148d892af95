"""Draws the images of check.parquet and replay.parquet. The two share no word, font, image or question.

Needs Pillow, pyarrow and Debian's fonts-dejavu-core and fonts-urw-base35.
"""

import io
import random
from dataclasses import dataclass
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
from PIL import Image, ImageDraw, ImageFilter, ImageFont, ImageOps

Colour = tuple[int, int, int]

HERE = Path(__file__).resolve().parent
FONTS = Path("/usr/share/fonts")
COLOURS = {"red": (205, 35, 35), "green": (35, 150, 60), "blue": (35, 70, 205), "yellow": (240, 215, 40)}
CHECK_WORDS = (
    "HARBOUR Library station MUSEUM Entrance PARKING Garage pharmacy CINEMA Tickets "
    "Welcome AIRPORT Laundry OFFICE Florist BRIDGE"
)
REPLAY_WORDS = (
    "anchor velvet summit orbit canyon lantern meadow copper signal timber falcon puzzle marble rhythm glacier "
    "voyage thunder pocket saddle whistle quartz beacon cobalt drift ember fabric gravel hinge island jigsaw "
    "kettle ledger magnet nickel oxygen paddle quiver ribbon socket tunnel umbrella vertex walnut yacht zipper "
    "archive balance circuit density engine frontier gadget horizon index journal keyboard lecture mosaic network "
    "outline pattern quota rocket sketch texture uniform valley window youth zenith admit borrow carry decide "
    "explore follow gather hurry invent jump knock listen measure notice obtain prefer quote repair search travel "
    "unfold visit wander yield zoom brave calm eager fancy gentle humble jolly lucky modern narrow polite quick "
    "rapid silent tidy urban vivid warm north west July Monday twelve forty ninth"
)
READING_QUESTIONS = [
    "What does the sign say? Give only the text.",
    "Transcribe the text.",
    "Read the text in this picture. Reply with that text and nothing else.",
    "What is printed here?",
]
SHAPE_QUESTIONS = [
    "Count the figures. Reply with a number.",
    "Name the colour of the figures.",
    "Which kind of figure is drawn here? Give its name only.",
    "Describe the drawing briefly.",
]


@dataclass
class Row:
    kind: str
    image: bytes
    question: str
    answer: str | None = None


def encode(image: Image.Image) -> bytes:
    file = io.BytesIO()
    image.save(file, "JPEG", quality=70, optimize=True)
    return file.getvalue()


def pick_colour(draw: random.Random, low: int, high: int) -> Colour:
    return draw.randint(low, high), draw.randint(low, high), draw.randint(low, high)


def draw_word(draw: random.Random, word: str, font_file: Path, paper: Colour, ink: Colour) -> bytes:
    """A word as a camera sees it on a sign: tilted, unevenly lit, small and a little out of focus."""
    font = ImageFont.truetype(font_file, 64)
    size = (int(font.getlength(word)) + draw.randint(30, 80), draw.randint(90, 130))
    image = Image.new("RGB", size, paper)
    ImageDraw.Draw(image).text((size[0] / 2, size[1] / 2), word, fill=ink, font=font, anchor="mm")
    image = image.rotate(draw.uniform(-5, 5), Image.Resampling.BICUBIC, fillcolor=paper)
    patches = Image.frombytes("L", (6, 3), draw.randbytes(18)).resize(size, Image.Resampling.BICUBIC)
    image = Image.blend(image, ImageOps.colorize(patches, "black", "white"), draw.uniform(0.1, 0.3))
    image = image.filter(ImageFilter.GaussianBlur(draw.uniform(0.5, 2.5)))
    height = draw.randint(32, 56)
    return encode(image.resize((size[0] * height // size[1], height), Image.Resampling.LANCZOS))


def draw_shapes(draw: random.Random, count: int, corners: int, colour: Colour, paper: Colour) -> bytes:
    """Equal shapes in random cells of a 3 by 3 grid. With no corners, they are circles."""
    image = Image.new("RGB", (384, 384), paper)
    pen = ImageDraw.Draw(image)
    for cell in draw.sample(range(9), count):
        x = 64 + 128 * (cell % 3) + draw.randint(-10, 10)
        y = 64 + 128 * (cell // 3) + draw.randint(-10, 10)
        pen.regular_polygon((x, y, 44), corners or 60, fill=colour)
    return encode(image.resize((128, 128), Image.Resampling.LANCZOS))


def make_check() -> list[Row]:
    draw = random.Random(1)
    names = ["DejaVuSans-Bold", "DejaVuSerif", "DejaVuSans", "DejaVuSerif-Bold", "DejaVuSansMono"]
    colours = list(COLOURS)
    rows = []
    for index, word in enumerate(CHECK_WORDS.split()):
        colour = colours[index % len(colours)]
        ink = (20, 20, 20) if colour == "yellow" else (240, 240, 240)
        font = FONTS / "truetype/dejavu" / f"{names[index % len(names)]}.ttf"
        image = draw_word(draw, word, font, COLOURS[colour], ink)
        rows.append(Row("words", image, "What word is shown in the image? Answer with one word.", word))
        if index < len(colours):
            rows.append(Row("colours", image, "What colour is the background? Answer with one word.", colour))
    for index, count in enumerate([1, 2, 2, 3, 3, 4]):
        colour = colours[index % len(colours)]
        image = draw_shapes(draw, count, 0, COLOURS[colour], (255, 255, 255))
        rows.append(Row("counts", image, "How many circles are there? Answer with one number.", str(count)))
        rows.append(Row("colours", image, "What colour are the circles? Answer with one word.", colour))
    return rows


def make_replay() -> list[Row]:
    draw = random.Random(2)
    fonts = sorted((FONTS / "opentype/urw-base35").glob("[CNPUZ]*.otf"))
    rows = []
    for index, word in enumerate(REPLAY_WORDS.split()):
        colours = [pick_colour(draw, 0, 110), pick_colour(draw, 140, 255)]
        draw.shuffle(colours)
        written = draw.choice([word.upper(), word.upper(), word.capitalize(), word])
        image = draw_word(draw, written, draw.choice(fonts), *colours)
        rows.append(Row("words", image, READING_QUESTIONS[index % len(READING_QUESTIONS)]))
        if index % 8 == 0:
            colour = pick_colour(draw, 0, 200)
            image = draw_shapes(draw, draw.randint(1, 5), draw.choice([3, 4, 6]), colour, pick_colour(draw, 210, 255))
            rows += [Row("shapes", image, question) for question in draw.sample(SHAPE_QUESTIONS, 2)]
    return rows


def write(name: str, rows: list[Row]) -> None:
    """An id begins with the kind of question, by which the check reports its results."""
    ids = [f"{row.kind}-{index}" for index, row in enumerate(rows)]
    columns = {
        "id": pa.array(ids),
        "problem": pa.array([f"<image>{row.question}" for row in rows]),
        "images": pa.array([[{"bytes": row.image, "path": f"{id_}.jpg"}] for id_, row in zip(ids, rows)]),
    }
    if any(row.answer for row in rows):
        columns["answer"] = pa.array([row.answer for row in rows])
    pq.write_table(pa.table(columns), HERE / f"{name}.parquet", compression="zstd")


if __name__ == "__main__":
    write("check", make_check())
    write("replay", make_replay())
