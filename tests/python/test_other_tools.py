"""Other tools read Quorum's labels, and Quorum reads what they save."""

import json
import subprocess
from pathlib import Path

import openpyxl
import pandas as pd
import pytest
import quorum_vlm as quorum

COLOURS = ["red", "green", "blue"]
VOTE = {"voters": "votes.csv", "question": "Which colour?"}
SCHEMA = {"properties": {"colour": {"enum": COLOURS}, "total": {"type": "number"}}}


def test_a_corrected_workbook_is_updated_and_keeps_a_persons_work():
    quorum.label("photos", choices=[*COLOURS, "Äpfel & Birnen"], to="labels.xlsx", **VOTE)
    book = openpyxl.load_workbook("labels.xlsx")
    sheet = book.active
    sheet.title = "Q&A"
    sheet["E3"] = "äpfel & birnen"
    sheet["E3"].font = openpyxl.styles.Font(italic=True)
    sheet["L1"] = "doubled"
    sheet["L3"] = "=F3*2"
    book.create_sheet("Notes", 0)["A1"] = "Checked on Monday"
    book.save("labels.xlsx")

    subprocess.run(["quorum", "review", "labels.xlsx", "--csv", "sheet.csv"], check=True, timeout=120)
    labels = pd.read_excel("labels.xlsx", sheet_name="Q&A")
    assert list(labels.label[labels.source == "a person"]) == ["Äpfel & Birnen"]
    book = openpyxl.load_workbook("labels.xlsx")
    assert book["Q&A"]["E3"].font.italic
    assert (book["Q&A"]["L3"].value, book["Notes"]["A1"].value) == ("=F3*2", "Checked on Monday")


@pytest.mark.filterwarnings("ignore:.*epoch")
def test_the_timestamps_of_pandas_are_no_corrections():
    dates = {"date": "2023-03-02", "paid_at": "2023-05-20T10:11:12"}
    schema = {"properties": {"date": {"type": "string", "format": "date"}, "paid_at": {"type": "string"}}}
    task = {"voters": [{"image": "0.png", **dates}], "schema": schema, "to": "labels.jsonl"}
    first = quorum.label("photos", **task)
    pd.read_json("labels.jsonl", lines=True).to_json("labels.jsonl", orient="records", lines=True, date_format="epoch")
    assert quorum.label("photos", **task) == first


@pytest.mark.long
@pytest.mark.parametrize("flags", [[], ["--links"]])
def test_datasets_reads_the_class_folders(flags):
    import datasets

    quorum.label("photos", choices=COLOURS, to="sorted", flags=flags, **VOTE)
    images = datasets.load_dataset("imagefolder", data_dir="sorted", cache_dir="datasets")["train"]
    by_width = {row["image"].width: images.features["label"].int2str(row["label"]) for row in images}
    assert by_width == dict(enumerate(COLOURS * 2, start=32))


@pytest.mark.long
@pytest.mark.parametrize(
    ("options", "column"),
    [(VOTE | {"choices": COLOURS}, "label"), (VOTE, "label"), ({"voters": "votes.csv", "schema": SCHEMA}, "colour")],
)
def test_label_studio_accepts_the_tasks_and_its_exports_come_back(options, column):
    from label_studio_sdk.converter import Converter
    from label_studio_sdk.label_interface import LabelInterface

    quorum.label("photos", to="tasks.json", **options)
    config = Path("tasks.xml").read_text()
    interface = LabelInterface(config)
    interface.validate()
    tasks = json.loads(Path("tasks.json").read_text())
    assert len(tasks) == 6
    for number, task in enumerate(tasks):
        # The SDK crashes on a whole task with predictions, so its parts are validated one by one.
        assert interface.validate_task({"data": task["data"]})
        assert interface.validate_prediction(task["predictions"][0])
        task.update(id=number + 1, annotations=[])
    # A person gives the first image the answers of the third.
    tasks[0]["annotations"] = [{"id": 1, "completed_by": 1, "result": tasks[2]["predictions"][0]["result"]}]
    Path("export.json").write_text(json.dumps(tasks))
    for kind in ("JSON_MIN", "CSV"):
        Converter(config, project_dir=".", download_resources=False).convert("export.json", kind, kind, is_dir=False)

    for export in ("export.json", "JSON_MIN/result.json", "CSV/result.csv"):
        rows = quorum.label("photos", known_labels=export, **options)
        assert [(row["image"], row[column]) for row in rows if row["source"] == "a person"] == [("0.png", "blue")]


@pytest.mark.long
def test_the_example_notebook_runs(checkout):
    import nbclient
    import nbformat

    notebook = nbformat.read(checkout / "docs/labelling/example.ipynb", as_version=4)
    nbclient.execute(notebook, cwd=".", timeout=3600)
    assert len(pd.read_csv("labels.csv")) == len(list(Path("sorted").glob("*/*"))) == 12
    assert Path("trained/model.safetensors").is_file()


def test_the_ledger_pairs_each_field_with_its_image():
    pytest.importorskip("pyarrow")
    quorum.label("photos", voters="votes.csv", schema=SCHEMA, to="labels.csv")
    ledger = ["quorum", "ledger", "labels.csv.run"]
    subprocess.run([*ledger, "export", "--parquet", "all.parquet"], check=True, timeout=120)
    rows = pd.read_parquet("all.parquet")[["row", "image", "answer"]].to_numpy().tolist()
    assert rows == [[row, f"{row}.png", answer] for row in range(6) for answer in (COLOURS[row % 3], f"{row}.5")]
    rescored = subprocess.run([*ledger, "rescore", "--labels", "votes.csv"], capture_output=True, check=False)
    assert b"schema cannot be rescored" in rescored.stderr
