"""Has trios of hosted models' stored answers vote on documents with lists, and grades the labels and the disputes.

    pip install numpy pillow scipy
    git clone https://github.com/DocuPipe/DocuBench && git -C DocuBench checkout 43fae2e
    python3 bench/lists/run.py --docubench DocuBench --directories FOLDER > lists.csv

FOLDER has the `company_lists` of the Humanities Data Benchmark (see bench/cards) as images/, schema.json, test.jsonl
and voters/MODEL.jsonl. The same command resumes from --out. The executables are in $QUORUM_BIN, or target/release.
"""

import argparse
import itertools
import json
import os
import random
import shutil
import subprocess
import tempfile
import urllib.request
from dataclasses import asdict
from pathlib import Path
from typing import Any

import numpy as np
from grading import count_disputes, measure_f1, split_tables
from PIL import Image

COORDINATOR = Path(os.environ.get("QUORUM_BIN", "target/release")).resolve() / "coordinator"
DOCUBENCH_VOTERS = ["gemini", "gpt", "claude", "extend"]
READABLE = [".pdf", ".jpeg", ".png", ".tiff"]
RANDOM_TRIOS = 60
RESAMPLES = 2000

# The figures of each document, by its name.
Grades = dict[str, dict[str, float]]


def read_lines(file: Path) -> dict[str, Any]:
    return {Path(line["image"]).name: line for line in map(json.loads, file.read_bytes().splitlines())}


def read_forms(labels: Path) -> dict[str, Any]:
    """Skips through a review, and returns the form of each document."""
    command = [str(COORDINATOR), "review", str(labels), "--http", "127.0.0.1:0"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as server:
        assert server.stderr
        origin, token = next(line for line in server.stderr if "/#" in line).split()[-1].split("/#")
        headers = {"content-type": "application/json", "authorization": f"Bearer {token}", "origin": origin}
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        forms: dict[str, Any] = {}
        action: dict[str, Any] = {"action": "state", "as_form": True}
        try:
            while True:
                request = urllib.request.Request(f"{origin}/api/review", json.dumps(action).encode(), headers)
                with opener.open(request, timeout=600) as reply:
                    form = json.load(reply)["document"]
                if not form:
                    return forms
                forms[form["name"]] = form
                action |= {"action": "confirm", "item": form["item"], "answers": {}}
        finally:
            server.kill()


def grade_trio(folder: Path, voters: list[Path], stored: Path) -> Grades:
    if stored.exists():
        return dict(json.loads(stored.read_bytes()))
    with tempfile.TemporaryDirectory() as scratch:
        output = Path(scratch) / "labels.jsonl"
        command = [str(COORDINATOR), "label", f"{folder}/images", f"--schema={folder}/schema.json", f"--to={output}"]
        # A voter without any answer would be refused.
        command += [f"--voter={voter}" for voter in voters if voter.stat().st_size]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode:
            raise SystemExit(f"{folder}: {done.stderr}")
        labels = read_lines(output)
        forms = read_forms(output)
    schema = json.loads((folder / "schema.json").read_bytes())
    answers = [read_lines(voter) for voter in voters]
    grades: Grades = {}
    for name, line in read_lines(folder / "test.jsonl").items():
        truth = split_tables(line, schema)
        voted = split_tables(labels[name], schema)
        grades[name] = {"vote": measure_f1(voted, truth), **asdict(count_disputes(voted, truth, forms[name]))}
        for at, lines in enumerate(answers):
            grades[name][f"voter {at}"] = measure_f1(split_tables(lines.get(name), schema), truth)
    stored.write_text(json.dumps(grades))
    return grades


def prepare_document(checkout: Path, schema: Path, folder: Path) -> None:
    """A blank image stands in for an office file, or a missing one."""
    (folder / "images").mkdir(parents=True, exist_ok=True)
    shutil.copy(schema, folder / "schema.json")
    files = [file for file in checkout.glob(f"documents/{schema.stem}.*") if file.suffix in READABLE]
    image = folder / "images" / (files[0].name if files else f"{schema.stem}.png")
    if files:
        shutil.copy(files[0], image)
    else:
        Image.new("L", (32, 32), 255).save(image)
    lines = {"test": json.loads((checkout / "labels" / schema.name).read_bytes())}
    for voter in DOCUBENCH_VOTERS:
        result = checkout / "results" / voter / schema.name
        lines[voter] = json.loads(result.read_bytes()).get("data") if result.exists() else None
    for name, line in lines.items():
        (folder / f"{name}.jsonl").write_text(json.dumps({"image": image.name, **line}) if line else "")


def measure_docubench(checkout: Path, out: Path) -> list[Grades]:
    trios: dict[tuple[str, ...], Grades] = {trio: {} for trio in itertools.combinations(DOCUBENCH_VOTERS, 3)}
    for schema in sorted(checkout.glob("schemas/*.json")):
        folder = out / schema.stem
        prepare_document(checkout, schema, folder)
        for trio, grades in trios.items():
            grades |= grade_trio(folder, [folder / f"{name}.jsonl" for name in trio], folder / "-".join(trio))
    return list(trios.values())


def measure_directories(folder: Path, out: Path) -> list[Grades]:
    voters = sorted(folder.glob("voters/*.jsonl"))
    generator = random.Random(0)
    return [grade_trio(folder, generator.sample(voters, 3), out / f"trio-{at}") for at in range(RANDOM_TRIOS)]


def report(name: str, trios: list[Grades]) -> None:
    """The intervals are from a bootstrap over documents. A trio's best voter is chosen in hindsight."""

    def collect(figure: str) -> Any:
        return np.array([[grade[figure] for grade in grades.values()] for grades in trios])

    vote = collect("vote")
    voters = np.stack([collect(f"voter {at}") for at in range(3)], axis=1)
    best = voters[np.arange(len(trios)), voters.mean(axis=2).argmax(axis=1)]
    ones = np.ones_like(vote)
    ratios = {
        "mean voter": (voters.mean(axis=1), ones),
        "best voter": (best, ones),
        "vote": (vote, ones),
        "vote less mean voter": (vote - voters.mean(axis=1), ones),
        "cells marked": (collect("marked"), collect("shown")),
        "errors among the marked": (collect("found"), collect("wrong")),
    }
    documents = vote.shape[1]
    draws = np.random.default_rng(0).integers(documents, size=(RESAMPLES, documents))
    for measure, (part, whole) in ratios.items():
        resampled = part.sum(axis=0)[draws].sum(axis=1) / whole.sum(axis=0)[draws].sum(axis=1)
        figures = [part.sum() / whole.sum(), *np.percentile(resampled, [2.5, 97.5])]
        print(name, documents, len(trios), measure, *(f"{100 * figure:.1f}" for figure in figures), sep=",")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--docubench", type=Path)
    parser.add_argument("--directories", type=Path)
    parser.add_argument("--out", type=Path, default=Path("target/lists"))
    arguments = parser.parse_args()
    arguments.out.mkdir(parents=True, exist_ok=True)
    print("set,documents,trios,measure,percent,low,high")
    if arguments.docubench:
        report("DocuBench", measure_docubench(arguments.docubench, arguments.out))
    if arguments.directories:
        report("directories", measure_directories(arguments.directories, arguments.out))


if __name__ == "__main__":
    main()
