"""An output of `label` that LibreOffice or pandas has opened and saved gives no correction, and one edit gives one.

    pytest tests/resaved.py      # needs soffice, pandas, openpyxl, xlsxwriter and pillow; QUORUM_BIN has the executables
"""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pandas
import pytest
from PIL import Image

QUORUM = Path(os.environ.get("QUORUM_BIN", "target/release")).resolve() / "coordinator"
# Each field's type, and its value in each image.
FIELDS = {
    "price": ({"type": "number"}, [1.859, 1.799, 12.749, 123.456, 0.125, 2.5]),
    "total": ({"type": ["number", "null"]}, [12.5, 1234567.89, -48.2, 3.1, None, 1200]),
    "share": ({"type": "number"}, [0.1234567890123, 1e-7, 1.01, 31.12, 123456789012345, 10.1]),
    "items": ({"type": ["integer", "null"]}, [3, None, 0, -2, 1234567890123, 45000]),
    "day": ({"type": ["string", "null"], "format": "date"}, ["2024-03-04", "2024-12-25", None, "1948-05-06", "2051-01-02", "1899-07-08"]),
    "paid_at": ({"type": "string", "format": "date-time"}, [f"2024-03-0{n}T10:30:0{n}" for n in range(1, 6)] + ["2024-03-04T10:30:00Z"]),
    "paid": ({"type": ["boolean", "null"]}, [True, False, None, True, True, False]),
    "code": ({"type": ["string", "null"]}, ["007", "4-6", "1.859", "24952000000010910141", "1.10", "12E3"]),
    "name": ({"type": ["string", "null"]}, ["NA", "Müller & Söhne", "=1+1", "+49 30 1234", "梨子; 苹果", None]),
    "note": ({"type": ["string", "null"]}, ["50%", "$5", "true", "1/2", "10:30", "two\nlines"]),
    "grade": ({"enum": ["None", "1.5", "8-12", "A", None]}, ["None", "1.5", "8-12", "A", None, "A"]),
    "rate": ({"enum": [0.075, 7.5, 19]}, [0.075, 7.5, 19, 19, 7.5, 19]),
    "marks": ({"type": "array", "items": {"enum": ["stamp", "tear"]}}, [[], ["stamp"], ["stamp", "tear"], [], ["tear"], []]),
}
# LibreOffice's names of the languages, and the delimiter that their users choose.
LANGUAGES = {"de-DE": (1031, ";"), "en-US": (1033, ",")}


def quorum(folder, *arguments):
    done = subprocess.run([QUORUM, *arguments], cwd=folder, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr
    return done.stderr + done.stdout


def label(folder, name, fields=FIELDS):
    (folder / "photos").mkdir()
    lines = []
    for n in range(6):
        Image.new("RGB", (8 + n, 8)).save(folder / f"photos/{n}.png")
        lines.append({"image": f"{n}.png"} | {field: values[n] for field, (_, values) in fields.items()})
    (folder / "a.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))
    (folder / "schema.json").write_text(json.dumps({"properties": {field: kind for field, (kind, _) in fields.items()}}))
    quorum(folder, "label", "photos", "--schema", "schema.json", "--voter", "a.jsonl", "--to", name)
    return folder / name


def save_with_libreoffice(file, language, detects_special_numbers):
    code, delimiter = LANGUAGES[language]
    profile = file.parent / "profile"
    (profile / "user").mkdir(parents=True)
    setting = f'<prop oor:name="ooSetupSystemLocale" oor:op="fuse"><value>{language}</value></prop>'
    (profile / "user/registrymodifications.xcu").write_text(
        '<oor:items xmlns:oor="http://openoffice.org/2001/registry">'
        f'<item oor:path="/org.openoffice.Setup/L10N">{setting}</item></oor:items>'
    )
    options = ["--convert-to", "xlsx"]
    if file.suffix == ".csv":
        reading = f"--infilter=CSV:44,34,76,1,,{code},false,{str(detects_special_numbers).lower()}"
        options = [reading, "--convert-to", f"csv:Text - txt - csv (StarCalc):{ord(delimiter)},34,76,1,,{code}"]
    command = ["soffice", f"-env:UserInstallation={profile.as_uri()}", "--headless", *options, "--outdir", "saved", file]
    subprocess.run(command, cwd=file.parent, check=True, capture_output=True, timeout=300)
    shutil.move(file.parent / "saved" / file.name, file)


def save_with_pandas(file, engine, **options):
    if file.suffix == ".csv":
        pandas.read_csv(file).to_csv(file, **options)
    else:
        sheets = pandas.read_excel(file, sheet_name=None)
        with pandas.ExcelWriter(file, engine=engine) as workbook:
            for name, sheet in sheets.items():
                sheet.to_excel(workbook, sheet_name=name, index=False)


SAVERS = {
    "German": lambda file: save_with_libreoffice(file, "de-DE", False),
    "German, special numbers": lambda file: save_with_libreoffice(file, "de-DE", True),
    "English": lambda file: save_with_libreoffice(file, "en-US", False),
    "English, special numbers": lambda file: save_with_libreoffice(file, "en-US", True),
    "pandas": lambda file: save_with_pandas(file, "openpyxl", index=False),
    "pandas, German with an index": lambda file: save_with_pandas(file, "xlsxwriter", sep=";", decimal=","),
}


def export(file, fields=FIELDS):
    said = quorum(file.parent, "export", file.name, "--to", "export.jsonl")
    lines = [json.loads(line) for line in (file.parent / "export.jsonl").read_text().splitlines()]
    return {field: [line[field] for line in lines] for field in fields}, said


@pytest.mark.parametrize("saver", SAVERS)
@pytest.mark.parametrize("name", ["out.csv", "out.xlsx"])
def test_an_untouched_output_gives_no_correction(tmp_path, name, saver):
    file = label(tmp_path, name)
    written = file.read_bytes()
    SAVERS[saver](file)
    assert file.read_bytes() != written
    labels, said = export(file)
    assert labels == {field: values for field, (_, values) in FIELDS.items()}, said
    assert "correction" not in said


@pytest.mark.parametrize("saver", SAVERS)
def test_one_edit_in_a_saved_file_is_one_correction(tmp_path, saver):
    file = label(tmp_path, "out.csv")
    SAVERS[saver](file)
    file.write_text(file.read_text().replace("-48", "-49"))
    labels, said = export(file)
    assert labels["total"][2] == -49.2
    assert "read 1 correction " in said


@pytest.mark.parametrize("saver", SAVERS)
@pytest.mark.parametrize(("name", "saved"), [("out.csv", "out.lines.csv"), ("out.xlsx", "out.xlsx")])
def test_an_untouched_list_gives_no_correction(tmp_path, name, saved, saver):
    items = [{field: values[n] for field, (_, values) in FIELDS.items()} for n in range(6)]
    lists = [items[:n] for n in [0, 1, 2, 4, 6, 6]]
    kind = {"type": "array", "items": {"properties": {field: kind for field, (kind, _) in FIELDS.items()}}}
    file = label(tmp_path, name, {"lines": (kind, lists)})
    SAVERS[saver](tmp_path / saved)
    labels, said = export(file, ["lines"])
    assert labels["lines"] == lists, said
    assert "correction" not in said
