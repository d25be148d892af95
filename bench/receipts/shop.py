"""Labels shop photographs with an enumeration, a boolean and tags, and compares the enumeration with `--choices`."""

import json
import shutil
from pathlib import Path

from work import SMOLVLM, Work, read_table

PHOTOS = 40
VOTERS = ["--voter", SMOLVLM, "--voter", "google/siglip2-base-patch16-224", "--int8"]


def measure_shop(work: Work, grocery: Path) -> list[list[object]]:
    rows = [json.loads(line) for line in (grocery / "validation.jsonl").read_text().splitlines()[:PHOTOS]]
    photos = work.out / "shop"
    photos.mkdir(exist_ok=True)
    for row in rows:
        shutil.copy(grocery / row["image"], photos)
    # An enumeration has no synonyms.
    names = [line.split(",")[0] for line in (grocery / "choices.txt").read_text().splitlines()]
    choices = work.out / "shop.txt"
    choices.write_text("\n".join(names))
    question = rows[0]["question"]
    colours = {"type": "array", "items": {"enum": ["red", "green", "yellow"]}, "description": "Which colours has the produce?"}
    packed = {"type": "boolean", "description": "Is the produce wrapped in plastic?"}
    schema = work.out / "shop.json"
    schema.write_text(json.dumps({"properties": {"kind": {"enum": names, "description": question}, "packed": packed, "colours": colours}}))

    by_field = work.path("shop", "fields")
    by_list = work.path("shop", "choices")
    work.run(by_field, ["label", "--data", photos, *VOTERS, "--schema", schema, "--to", by_field])
    work.run(by_list, ["label", "--data", photos, *VOTERS, "--question", question, "--choices", choices, "--to", by_list])
    fields = read_table(by_field)
    listed = read_table(by_list)
    counts = {
        "photographs": len(fields),
        "same label as with --choices": sum(fields[image]["kind"] == line["label"] for image, line in listed.items()),
        "same confidence": sum(fields[image]["kind_confidence"] == line["confidence"] for image, line in listed.items()),
        "right": sum(fields[Path(row["image"]).name]["kind"] in row["answer"] for row in rows),
        "with a boolean and tags": sum(line["packed"] is not None and line["colours"] is not None for line in fields.values()),
    }
    return [["measure", "value"], *([name, count] for name, count in counts.items())]
