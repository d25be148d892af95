"""What a notebook needs: frames in and out, PIL images, and cells that run twice."""

import json
import subprocess
from dataclasses import dataclass
from decimal import Decimal
from enum import Enum
from pathlib import Path
from types import SimpleNamespace

import openpyxl
import pandas as pd
import pydantic.v1
import pytest
import quorum_vlm as quorum
from PIL import Image

COLOURS = ["red", "green", "blue"]
TASK = {"question": "Which colour?", "choices": COLOURS}
TOTAL = {"properties": {"total": {"type": "number"}}}


def test_a_frame_comes_back_with_its_index_and_columns():
    frame = pd.DataFrame({"path": ["photos/2.png", "photos/0.png", "photos/2.png"], "shop": list("abc")}, [9, 3, 9])
    original = frame.copy()
    result = quorum.label(frame, voters="votes.csv", as_frame=True, **TASK)
    assert frame.equals(original)
    assert result[["path", "shop"]].equals(original)
    assert list(result.label) == ["blue", "red", "blue"]
    assert quorum.label(result, voters="votes.csv", as_frame=True, **TASK).equals(result)

    result["label"] = "mine"
    with pytest.warns(UserWarning, match="label_quorum"):
        again = quorum.label(result, voters="votes.csv", as_frame=True, **TASK)
    assert list(again.label) == ["mine"] * 3
    assert list(again.label_quorum) == ["blue", "red", "blue"]


def test_a_field_named_id_keeps_its_digits():
    frame = pd.DataFrame({"image": ["photos/0.png", "photos/1.png"]})
    votes = [{"image": "photos/0.png", "id": 2**53 + 1}, {"image": "photos/1.png", "id": None}]
    result = quorum.label(frame, voters=votes, schema={"properties": {"id": {"type": "integer"}}}, as_frame=True)
    assert result["id"].tolist() == [2**53 + 1, pd.NA]


def test_one_path_and_a_pil_image_get_the_same_vote():
    photo = Image.linear_gradient("L").resize((40, 60)).convert("RGB")
    exif = photo.getexif()
    exif[0x0112] = 6
    photo.save("turned.png", exif=exif)
    inputs = ["turned.png", Image.open("turned.png"), [{"image": Image.open("turned.png").copy()}]]
    rows = [quorum.label(data, voters="siglip", choices=COLOURS)[0] for data in inputs]
    assert rows[0]["label"] in COLOURS
    assert len({(row["label"], row["confidence"]) for row in rows}) == 1


@pytest.mark.parametrize("load", [str, lambda path: Image.open(path).rotate(90)])
def test_frames_vote_and_give_known_labels(load):
    images = [load(f"photos/{number}.png") for number in range(3)]
    votes = pd.DataFrame({"image": images, "total": [1.5, 2.5, 3.5]})[::-1]
    known = [{"image": images[1], "total": 9}]
    rows = quorum.label(images, voters=[votes], known_labels=known, schema=TOTAL)
    assert [row["total"] for row in rows] == [1.5, 9, 3.5]


def test_typed_values_keep_their_meaning():
    votes = [{"image": "0.png", "total": Decimal("1.250")}]
    assert quorum.label(Image.open("photos/0.png"), voters=votes, schema=TOTAL, locale="de-DE")[0]["total"] == 1.25

    dataset = type("Dataset", (list,), {})([{"image": "photos/0.png", "mine": 2}, {"image": "photos/1.png", "mine": -1}])
    dataset.features = {"mine": SimpleNamespace(int2str=COLOURS.__getitem__)}
    colours = Enum("Colour", {name.upper(): name for name in COLOURS})
    rows = quorum.label(dataset, voters="votes.csv", question="Which?", choices=colours, known_labels="mine")
    assert [row["label"] for row in rows] == ["blue", "green"]

    nested = type(dataset)([{"image": "photos/0.png", "paint": {"mine": 2}}])
    nested.features = {"paint": dataset.features}
    schema = {"properties": {"paint": {"properties": {"mine": {"type": "string"}}}}}
    assert quorum.label("photos", voters=nested, schema=schema)[0]["paint"]["mine"] == "blue"


def test_numbers_keep_the_digits_that_a_person_sees():
    code = {"anyOf": [{"type": "string"}, {"type": "null"}]}
    fields = {"total": {"type": "number"}, "code": code}
    parts = {"type": "array", "items": {"$ref": "#/$defs/Part"}}
    schema = {"properties": {**fields, "parts": parts}, "$defs": {"Part": {"properties": fields}}}
    votes = pd.DataFrame({"image": "0.png", "total": pd.Series([19.99], dtype="float32"), "code": Decimal("1.50")})
    votes["parts"] = [[{"total": votes.total[0], "code": Decimal("10.00")}]]
    row = quorum.label("photos", voters=votes, schema=schema)[0]
    assert [row["total"], row["code"], row["parts"]] == [19.99, "1.50", [{"total": 19.99, "code": "10.00"}]]


def test_a_label_that_is_removed_from_a_frame_is_taken_back(recwarn):
    known = pd.DataFrame({"image": ["0.png", "1.png"], "label": "blue"})
    for given, first in [(known, "blue"), ((), "blue"), (known[1:], "red")]:
        rows = quorum.label("photos", voters="votes.csv", known_labels=given, to="labels.csv", **TASK)
        assert [row["label"] for row in rows[:2]] == [first, "blue"]
        assert any("taken back" in str(warning.message) for warning in recwarn) == (first == "red")


def test_a_path_may_name_a_page():
    Image.open("photos/0.png").save("scan.pdf", save_all=True, append_images=[Image.open("photos/1.png")])
    votes = pd.DataFrame({"image": ["scan.pdf#page=1", "scan.pdf#page=2"], "label": ["red", "green"]})
    assert [row["label"] for row in quorum.label(votes.image[::-1], voters=votes, **TASK)] == ["green", "red"]


def test_a_decimal_in_test_data_is_a_number_in_any_locale():
    votes = [{"image": f"{number}.png", "total": 1} for number in range(4)]
    test = [{"image": "photos/5.png", "id": Decimal("7.0"), "total": Decimal("1.250")}]
    settings = {"run.epochs": 0, "run.steps": 1}
    # The tiny model writes no JSON, so it cannot vote.
    options = {"settings": settings, "flags": ["--voter-weight", "start=0"]}
    quorum.train("photos", model="smolvlm", voters=votes, schema=TOTAL, test=test, out="run", **options)
    (saved,) = Path(".quorum-inputs").glob("*/rows.jsonl")
    assert json.loads(saved.read_text()) == {"image": "5.png", "id": "7.0", "total": 1.25}


@pytest.mark.parametrize("name", ["out", "Acme, Inc [2]"])
def test_an_export_with_lists_is_repeated_and_spares_other_files(name):
    schema = {"properties": {"parts": {"type": "array", "items": TOTAL}}}
    quorum.label("photos", voters=[{"image": "0.png", "parts": [{"total": 7}]}], schema=schema, to="labels.jsonl")
    Path(f"{name}.mine.csv").write_text("mine")
    quorum.export("labels.jsonl", f"{name}.csv")
    quorum.export("labels.jsonl", f"{name}.csv")
    assert list(pd.read_csv(f"{name}.parts.csv").total) == [7]
    assert Path(f"{name}.mine.csv").read_text() == "mine"


def test_older_models_and_dataclasses_are_schemas():
    class Older(pydantic.v1.BaseModel):
        total: float

    @dataclass
    class Plain:
        total: float

    for schema in (Older, Plain):
        assert quorum.label("photos", voters=pd.read_csv("votes.csv"), schema=schema)[1]["total"] == 1.5
    with pytest.raises(quorum.QuorumError, match="give the schema as"):
        quorum.label("photos", voters="votes.csv", schema=int)


def test_a_cell_runs_again_and_keeps_a_review():
    first = quorum.label("photos", voters="votes.csv", to="labels.csv", **TASK)
    assert quorum.label("photos", voters="votes.csv", to="labels.csv", **TASK) == first
    quorum.review("labels.csv", csv="sheet.csv")
    pd.read_csv("sheet.csv").assign(answer="blue").to_csv("sheet.csv", index=False)
    quorum.review("labels.csv", csv="sheet.csv")
    assert set(quorum.label("photos", voters="votes.csv", to="labels.csv", as_frame=True, **TASK).label) == {"blue"}


def test_an_export_is_repeated_unless_it_was_corrected():
    quorum.label("photos", voters="votes.csv", to="labels.csv", **TASK)
    for target in ["sorted", "tasks.json", "labels.xlsx"] * 2:
        quorum.export("labels.csv", target)
    book = openpyxl.load_workbook("labels.xlsx")
    assert book.active["C2"].hyperlink.target == "photos/0.png"
    assert book.active.data_validations.dataValidation[0].formula1 == '"red,green,blue"'
    book.active["E2"] = "blue"
    book.save("labels.xlsx")
    Path("sorted/red/0.png").rename("sorted/blue/0.png")

    for target in ["sorted", "labels.xlsx"]:
        with pytest.raises(quorum.QuorumError):
            quorum.export("labels.csv", target)
    assert pd.read_csv(quorum.export("labels.xlsx", "final.csv")).label[0] == "blue"
    assert quorum.label("photos", voters="votes.csv", known_labels="labels.xlsx", **TASK)[0]["source"] == "a person"


def test_a_trained_model_answers_a_frame():
    quorum.train("photos", model="smolvlm", voters="votes.csv", out="run", **TASK)
    frame = pd.DataFrame({"image": ["photos/4.png", "photos/1.png"]}, index=["a", "b"])
    answered = quorum.answer(frame, model="run", as_frame=True)
    rows = quorum.answer("photos", model="run")
    assert answered.response.to_dict() == {"a": rows[4]["response"], "b": rows[1]["response"]}


def test_the_version_is_that_of_the_command():
    assert quorum.__version__ in subprocess.check_output(["quorum", "--version"], text=True).split()


def test_what_other_libraries_have_lost_is_reported():
    photo = Image.new("RGB", (40, 60))
    photo.getexif()[0x0112] = 6
    photo.save("turned.jpg", exif=photo.getexif())
    with pytest.warns(UserWarning, match="EXIF orientation"):
        quorum.label(Image.open("turned.jpg").rotate(-90), voters=[{"row": 0, "label": "red"}], **TASK)

    stream = type("Stream", (list,), {"features": None})
    with pytest.warns(UserWarning, match="indices of classes"):
        quorum.label("photos", voters=stream([{"image": "0.png", "label": 1}]), question="How many stars?")
    decoded = Image.open("photos/0.png").copy()
    with pytest.warns(UserWarning, match="column `id`"), pytest.raises(quorum.QuorumError):
        quorum.label(stream([{"image": decoded}]), voters="votes.csv", **TASK)
    votes = [{"id": "0.png", "label": "red"}]
    assert quorum.label(stream([{"image": decoded, "id": "0.png"}]), voters=votes, **TASK)[0]["label"] == "red"


def test_an_empty_column_that_hides_the_answers_is_named():
    with pytest.raises(quorum.QuorumError, match="`label` is empty; to use `answer`"):
        quorum.label("photos", voters=[{"image": "0.png", "label": None, "answer": "red"}], **TASK)


def test_nested_floats_of_arrow_keep_their_digits():
    pa = pytest.importorskip("pyarrow")
    parts = pd.Series([[{"total": 19.99}]], dtype=pd.ArrowDtype(pa.list_(pa.struct({"total": pa.float32()}))))
    votes = pd.DataFrame({"image": "0.png", "parts": parts})
    schema = {"properties": {"parts": {"type": "array", "items": TOTAL}}}
    assert quorum.label("photos", voters=votes, schema=schema)[0]["parts"] == [{"total": 19.99}]


@pytest.mark.parametrize(("given", "meant"), [([19.989999771118164, 2.5], [19.99, 2.5]), ([99.99609375], [99.99609375])])
def test_floats_that_pandas_has_widened_keep_their_digits(given, meant, recwarn):
    votes = pd.DataFrame({"image": "0.png", "parts": [[{"total": total} for total in given]]})
    schema = {"properties": {"parts": {"type": "array", "items": TOTAL}}}
    assert quorum.label("photos", voters=votes, schema=schema)[0]["parts"] == [{"total": total} for total in meant]
    assert any("parts.total" in str(warning.message) for warning in recwarn) == (given != meant)


def test_a_column_of_doubles_keeps_all_digits():
    votes = pd.DataFrame({"image": ["0.png"], "total": 1000.00390625})
    with pytest.warns(UserWarning, match="read with all digits"):
        assert quorum.label("photos", voters=votes, schema=TOTAL)[0]["total"] == 1000.00390625


def test_a_column_with_a_dotted_name_keeps_all_digits():
    votes = pd.DataFrame({"image": ["0.png"], "tax.total": 1000.00390625})
    with pytest.warns(UserWarning, match="read with all digits"):
        rows = quorum.label("photos", voters=votes, schema={"properties": {"tax": TOTAL}})
    assert rows[0]["tax"]["total"] == 1000.00390625


def test_a_table_of_known_labels_that_is_left_out_is_reported():
    tables = [pd.DataFrame({"image": [f"{number}.png"], "label": "red"}) for number in range(2)]
    quorum.label("photos", voters=tables[0], known_labels=tables, to="out.csv", **TASK)
    with pytest.warns(UserWarning, match="fewer tables"):
        quorum.label("photos", voters=tables[0], known_labels=tables[0], to="out.csv", **TASK)


def test_a_set_of_tags_votes():
    schema = {"properties": {"tags": {"type": "array", "items": {"enum": ["red", "blue"]}}}}
    votes = [{"image": "0.png", "tags": {"red", "blue"}}]
    assert quorum.label("photos", voters=votes, schema=schema)[0]["tags"] == ["red", "blue"]


def test_a_mistyped_flag_is_named_although_jupyter_forces_colours(monkeypatch):
    monkeypatch.setenv("CLICOLOR_FORCE", "1")
    with pytest.raises(quorum.QuorumError, match="--wrkers"):
        quorum.label("photos", voters="votes.csv", flags=["--wrkers", "2"], **TASK)
