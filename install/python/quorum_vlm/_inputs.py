"""Turns Python values into the files that the executable reads."""

import base64
import hashlib
import importlib
import json
import math
import os
import re
import stat
import tempfile
import warnings
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, is_dataclass
from decimal import Decimal
from enum import Enum
from pathlib import Path
from typing import Any, Protocol

from ._images import is_pil_image, save_pil_image
from ._numbers import FieldTypes, convert_array, mark_singles
from ._process import QuorumError


class PilImage(Protocol):
    def getbands(self) -> tuple[str, ...]: ...


class DataFrame(Protocol):
    """A data frame of pandas or Polars."""

    @property
    def columns(self) -> Any: ...


PathLike = str | os.PathLike[str]
Row = dict[str, Any]
Image = PathLike | bytes | PilImage
Table = Iterable[Mapping[str, Any]] | DataFrame
Data = Image | Iterable[Image] | Table
Sources = PathLike | Table | Iterable[PathLike | Table]
Choices = PathLike | Iterable[str | Iterable[str]]
Schema = PathLike | Mapping[str, Any] | type

# Ends the name of a new column that a frame has already.
SUFFIX = "_quorum"
IMAGE_COLUMNS = ["image", "file_name", "filename", "file", "path", "image_path"]
# The column of a row's several images, and those by which a row without any asks its question.
IMAGES = "images"
QUESTION_COLUMNS = {"prompt", "question", "problem", "messages", "query", "conversations", "instruction"}


@dataclass
class InputStore:
    """A folder of generated inputs. Each is named by its content, so that repeating a call resumes its run."""

    folder: Path
    # Those of the schema that was saved, by which later tables are written.
    types: FieldTypes = field(default_factory=FieldTypes)
    # Whether the data has images that `datasets` decoded without their names.
    lacks_names: bool = False
    # Whether a class of `datasets` stays an index, as TRL gives it to a reward function.
    keeps_indices: bool = False

    @classmethod
    def beside(cls, output: PathLike) -> "InputStore":
        # The folder is hidden, so its links never count as images of the folder around it.
        return cls(Path(output).expanduser().absolute().parent / ".quorum-inputs")

    def make_folder(self) -> Path:
        """Creates the folder without access for other accounts, unless its parent is shared with a group."""
        self.folder.parent.mkdir(parents=True, exist_ok=True)
        is_shared = self.folder.parent.stat().st_mode & stat.S_ISGID
        self.folder.mkdir(mode=0o770 if is_shared else 0o700, exist_ok=True)
        return self.folder

    def save_data(self, data: Data | None, has_fields: bool = False, run: Path | None = None) -> PathLike | None:
        """With `has_fields`, its columns may hold the values of a schema. A `run` that exists keeps its own copy."""
        if data is None or isinstance(data, str | os.PathLike):
            return expand_home(data)
        is_one_image = isinstance(data, bytes) or is_pil_image(data)
        rows = self.list_rows([data] if is_one_image else data, "the data")
        if hasattr(data, "features") and "id" not in rows[0]:
            images = (row.get("image") for row in rows)
            self.lacks_names = any(isinstance(image, Path) and self.folder in image.parents for image in images)
        links = replace_images(rows)
        text = format_lines(rows, convert_to_json)
        if has_fields and not is_input_of(run, self.locate("rows.jsonl", text, links)):
            text = self.format_table("rows.jsonl", rows, links, run)
        return self.save("rows.jsonl", text, links)

    def format_table(self, name: str, rows: list[Row], links: Mapping[str, Path], run: Path | None) -> str:
        """A `run` that began with the numbers as JSON has them resumes only with those."""
        plain = format_answers(rows)
        if is_input_of(run, self.locate(name, plain, links)):
            return plain
        return format_answers(self.types.restore_digits(rows))

    def save_sources(
        self, sources: Sources | None, argument: str, run: Path | None = None, output: PathLike | None = None
    ) -> list[str]:
        """Returns the name of each voter or source of known labels, and saves those that are tables.

        The tables for an `output` replace those of its last call, so a label that is removed from one is taken back.
        """
        names = []
        tables: list[str] = []
        earlier = self.list_saved_rows(output)
        for number, source in enumerate(split_sources(sources), start=1):
            is_file = isinstance(source, str | os.PathLike) and os.path.isfile(os.path.expanduser(source))
            if self.lacks_names and (is_file or is_frame(source)):
                warnings.warn(
                    f"`datasets` drops the file names of embedded and EXIF-tagged images, so `{argument}` cannot refer "
                    "to them by name; put the names in a column `id` of both the data set and the table",
                    stacklevel=3,
                )
            if isinstance(source, str | os.PathLike):
                names.append(os.path.expanduser(source))
                continue
            rows = self.list_rows(source, f"the table in `{argument}`")
            locate_images(rows, argument)
            if unread := [name for name in rows[0] if name.endswith(SUFFIX)]:
                own = unread[0].removesuffix(SUFFIX)
                warnings.warn(f"`{argument}` reads the column `{own}`, and not `{unread[0]}`", stacklevel=3)
            name = f"frame{len(tables) + 1 if output else number}.jsonl"
            text = self.format_table(name, rows, {}, run)
            tables.append(text)
            names.append(str(self.replace(output, name, text) if output else self.save(name, text, {})))
        if tables and earlier:
            warn_of_dropped_rows(earlier, [list_row_names(text) for text in tables])
        return names

    def list_saved_rows(self, output: PathLike | None) -> list[set[str]]:
        """The rows that each table of an output names."""
        tables: list[set[str]] = []
        while output and (file := self.locate_table(output, f"frame{len(tables) + 1}.jsonl")).exists():
            tables.append(list_row_names(file.read_text(encoding="utf-8")))
        return tables

    def locate_table(self, output: PathLike, name: str) -> Path:
        return self.locate(name, Path(output).name, {}) / name

    def replace(self, output: PathLike, name: str, text: str) -> Path:
        file = self.locate_table(output, name)
        self.make_folder()
        file.parent.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=self.folder) as scratch:
            draft = Path(scratch) / name
            draft.write_text(text, encoding="utf-8")
            return draft.replace(file)

    def list_rows(self, table: Any, name: str) -> list[Row]:
        if isinstance(table, Mapping):
            raise QuorumError(f"{name} is a dictionary; give a list of rows, a data frame, or one split of a data set")
        if not isinstance(table, Iterable) and not hasattr(table, "__getitem__"):
            raise QuorumError(f"{name} is of the type {type(table).__name__}; give a path, a list, or a data frame")
        if hasattr(type(table), "collect"):
            raise QuorumError(f"{name} is a lazy frame; call its collect() first")
        features = {} if is_frame(table) or self.keeps_indices else getattr(table, "features", None) or {}
        rows = []
        for item in list_records(table) if is_frame(table) else table:
            cells = item if isinstance(item, Mapping) else {"image": item}
            rows.append({str(key): name_classes(self.save_cell(cells[key]), features.get(key)) for key in cells})
        if not rows:
            raise QuorumError(f"{name} has no rows; check the pattern or the filter that selected them")
        if getattr(table, "features", {}) is None and not self.keeps_indices:
            warn_of_class_indices(rows, name)
        return rows

    def save_cell(self, value: Any) -> Any:
        if isinstance(value, list) and holds_pil_image(value):
            return [self.save_cell(item) for item in value]
        if isinstance(value, dict) and holds_pil_image(value):
            return {key: self.save_cell(item) for key, item in value.items()}
        return save_pil_image(value, self.make_folder() / "images") if is_pil_image(value) else to_plain(value)

    def save_choices(self, choices: Choices | None) -> PathLike | None:
        if choices is None or isinstance(choices, str | os.PathLike):
            return expand_home(choices)
        answers = [list_names(choice) for choice in choices]
        if isinstance(choices, set | frozenset):
            # The order of a set changes from one process to the next.
            answers.sort()
        return self.save("choices.json", json.dumps(dict(choices) if isinstance(choices, Mapping) else answers), {})

    def save_schema(self, schema: Schema | None) -> PathLike | None:
        file: PathLike | None
        if schema is None or isinstance(schema, str | os.PathLike):
            file = expand_home(schema)
        else:
            file = self.save("schema.json", json.dumps(to_json_schema(schema)), {})
        self.types = FieldTypes.load(file)
        return file

    def locate(self, name: str, text: str, links: Mapping[str, Path]) -> Path:
        digest = hashlib.sha256(json.dumps([name, text, links], default=str).encode()).hexdigest()
        return self.folder / digest[:16]

    def save(self, name: str, text: str, links: Mapping[str, Path]) -> Path:
        folder = self.locate(name, text, links)
        self.make_folder()
        if folder.exists():
            return folder / name
        with tempfile.TemporaryDirectory(dir=self.folder) as scratch:
            draft = Path(scratch) / "draft"
            draft.mkdir()
            (draft / name).write_text(text, encoding="utf-8")
            for link, target in links.items():
                (draft / link).parent.mkdir(parents=True, exist_ok=True)
                (draft / link).symlink_to(target)
            try:
                draft.rename(folder)
            except OSError:
                # Another process may have saved the same input meanwhile.
                if not folder.exists():
                    raise
        return folder / name


def holds_pil_image(value: object) -> bool:
    """Looks into lists and dictionaries, such as the parts of a message."""
    if isinstance(value, list | dict):
        return any(map(holds_pil_image, value.values() if isinstance(value, dict) else value))
    return is_pil_image(value)


def warn_of_dropped_rows(earlier: list[set[str]], given: list[set[str]]) -> None:
    """Each table replaces the earlier one at its place in the list."""
    if dropped := set().union(*earlier[: len(given)]).difference(*given):
        warnings.warn(
            f"`known_labels` lacks {len(dropped)} of the rows that it had in the last call, so their labels are "
            "taken back; to keep them, give the old table and the new one in a list",
            stacklevel=4,
        )
    if set().union(*earlier[len(given) :]).difference(*given):
        warnings.warn(
            "`known_labels` has fewer tables than before, and the labels of its last ones stay; to drop them, choose "
            "another `to`",
            stacklevel=4,
        )


def list_row_names(table: str) -> set[str]:
    rows = map(json.loads, table.splitlines())
    return {str([row.get(column) for column in [*IMAGE_COLUMNS, "id", "image_hash", "row"]]) for row in rows}


def is_input_of(run: Path | None, folder: Path) -> bool:
    if run is None:
        return False
    config = run / "config.resolved.toml"
    return config.is_file() and folder.name.encode() in config.read_bytes()


def expand_home(path: PathLike | None) -> str | None:
    """Expands `~`, as a shell would have done. The rest stays as it is, since it may be a URL or a hub name."""
    return None if path is None else os.path.expanduser(path)


def list_names(choice: object) -> list[str]:
    """An answer's name, followed by its synonyms."""
    if isinstance(choice, Enum) and not isinstance(choice, int):
        return [choice.value if isinstance(choice.value, str) else choice.name]
    if isinstance(choice, Iterable) and not isinstance(choice, str):
        return [str(name) for name in choice]
    return [str(choice)]


def to_json_schema(schema: Any) -> Any:
    if isinstance(schema, Mapping):
        return dict(schema)
    # These are the methods of a model of Pydantic 2, of its type adapter, and of a model of Pydantic 1.
    for method in ("model_json_schema", "json_schema", "schema"):
        if callable(getattr(schema, method, None)):
            return getattr(schema, method)()
    problem = "give the schema as a path, a JSON Schema, a Pydantic model or, with Pydantic 2 installed, a dataclass"
    if not is_dataclass(schema):
        raise QuorumError(problem)
    try:
        return importlib.import_module("pydantic").TypeAdapter(schema).json_schema()
    except (ImportError, AttributeError) as error:
        raise QuorumError(problem) from error


def is_frame(value: object) -> bool:
    return hasattr(value, "to_dicts") or (hasattr(value, "columns") and hasattr(value, "notna"))


def list_records(frame: Any) -> list[Row]:
    """The rows of a data frame. Its index counts as a column if it alone names the images."""
    if hasattr(frame, "to_dicts"):
        return list(mark_singles(frame.to_dicts(), getattr(frame, "schema", None)))
    if frame.index.name in IMAGE_COLUMNS and not any(name in frame.columns for name in IMAGE_COLUMNS):
        frame = frame.reset_index()
    records = frame.astype(object).where(frame.notna(), None).to_dict("records")
    return list(mark_singles(records, frame.dtypes.to_dict()))


def split_sources(sources: Any) -> list[Any]:
    """Tells one source from a list of them. A list of rows is one."""
    if sources is None:
        return []
    if isinstance(sources, str | os.PathLike) or is_frame(sources) or not isinstance(sources, Iterable):
        return [sources]
    if hasattr(sources, "features"):
        return [sources]
    listed = list(sources)
    return [listed] if listed and isinstance(listed[0], Mapping) else listed


def format_lines(rows: list[Row], convert: Callable[[object], object]) -> str:
    return "".join(json.dumps(row, default=convert) + "\n" for row in rows)


def format_answers(rows: list[Row]) -> str:
    """An id is a name, so it keeps its spelling."""
    named = [{**row, "id": json.loads(json.dumps(row["id"], default=str))} if "id" in row else row for row in rows]
    return format_lines(named, convert_answer)


def convert_to_json(value: object) -> object:
    """Converts what JSON lacks: NumPy's values and arrays to Python's, and anything else, such as a path, to text."""
    return value.tolist() if hasattr(value, "tolist") else str(value)


def convert_answer(value: object) -> object:
    """Keeps a decimal a number. As a text, a locale could take its point for a separator of thousands."""
    if isinstance(value, Decimal):
        return int(value) if value.is_finite() and value == int(value) else float(value)
    if isinstance(value, set | frozenset):
        return sorted(value, key=str)
    return value.value if isinstance(value, Enum) else convert_to_json(value)


def name_classes(value: Any, feature: Any) -> Any:
    """Hugging Face's `datasets` stores a class as its index, and no class as -1."""
    if isinstance(value, list):
        inner = feature[0] if isinstance(feature, list) else getattr(feature, "feature", feature)
        return [name_classes(item, inner) for item in value]
    fields = getattr(feature, "feature", feature)
    if isinstance(value, Mapping) and isinstance(fields, Mapping):
        return {key: name_classes(item, fields.get(key)) for key, item in value.items()}
    if isinstance(value, int) and hasattr(feature, "int2str"):
        return feature.int2str(value) if value >= 0 else None
    return mark_singles(value, getattr(feature, "dtype", None))


def warn_of_class_indices(rows: list[Row], name: str) -> None:
    """A stream of `datasets` loses its features in `map`, and with them the names of its classes."""
    columns = {key for row in rows for key, value in row.items() if type(value) is int} - {"id", "row"}
    if columns:
        warnings.warn(
            f"{name} has no features, so the numbers in {', '.join(sorted(columns))} are read as they are; if they are "
            "indices of classes, give map() the argument `features`",
            stacklevel=5,
        )


def locate_images(rows: list[Row], argument: str) -> None:
    """Makes the paths in a table of answers absolute, because the table is saved in another folder."""
    for row in rows:
        for column in row.keys() & IMAGE_COLUMNS:
            image = row[column]
            if isinstance(image, Mapping):
                image = image.get("bytes") or image.get("path")
            if isinstance(image, bytes):
                if "id" not in row and "image_hash" not in row:
                    raise QuorumError(f"the images in `{argument}` are bytes; give it and the data a column `id`")
                del row[column]
            elif isinstance(image, str | os.PathLike) and os.path.isfile(find_file(image)):
                row[column] = os.path.abspath(os.path.expanduser(image))


def find_file(image: PathLike) -> Path:
    """The file of an image, which for `scan.pdf#page=2` is `scan.pdf`."""
    name = os.path.expanduser(image)
    return Path(name if os.path.isfile(name) else re.sub(r"#page=\d+$", "", name))


def to_plain(value: Any) -> Any:
    """Converts NumPy's values, and the NaN that stands for a missing one."""
    value = convert_array(value)
    return None if isinstance(value, float) and math.isnan(value) else value


def replace_images(rows: list[Row]) -> dict[str, Path]:
    """Gives each row images that a table may hold, and returns the links that the table needs beside it.

    A table can only name images in its own folder, or behind a link there.
    """
    column = next((name for name in [*IMAGE_COLUMNS, IMAGES] if any(name in row for row in rows)), None)
    has_questions = not QUESTION_COLUMNS.isdisjoint(rows[0])
    if column is None and has_questions:
        return {}
    if column is None:
        raise QuorumError(
            f"the data needs a column `image` with paths or images, or one of questions, and has only {', '.join(rows[0])}"
        )

    cells = [row.pop(column, None) for row in rows]
    given = [list_images(cell, may_lack=has_questions) for cell in cells]
    read = [[read_image(image, index) for image in images] for index, images in enumerate(given)]
    files = [image for images in read for image in images if isinstance(image, Path)]
    root = os.path.commonpath([file.parent for file in files]) if files else ""
    for index, row in enumerate(rows):
        names = [str(image.relative_to(root)) if isinstance(image, Path) else image for image in read[index]]
        is_list = isinstance(cells[index], list | tuple)
        if not is_list and names and isinstance(read[index][0], Path):
            row.setdefault("id", os.fspath(given[index][0]))
        row[IMAGES if column == IMAGES else "image"] = names if is_list else next(iter(names), None)
    return {str(file.relative_to(root)): file for file in map(find_file, files)}


def list_images(cell: Any, *, may_lack: bool) -> list[Any]:
    if cell is None and may_lack:
        return []
    images = cell if isinstance(cell, list | tuple) else [cell]
    # This is how Hugging Face's `datasets` stores an image.
    return [(image.get("bytes") or image.get("path")) if isinstance(image, Mapping) else image for image in images]


def read_image(image: object, row: int) -> Path | str:
    """The absolute path of an image's file, or a data URL with its bytes."""
    if isinstance(image, bytes):
        return "data:image/*;base64," + base64.b64encode(image).decode()
    if not isinstance(image, str | os.PathLike):
        raise QuorumError(f"row {row} of the data: its image is a {type(image).__name__}; give a path, bytes or a PIL image")
    file = Path(os.path.abspath(os.path.expanduser(image)))
    if not find_file(file).is_file():
        raise QuorumError(f"row {row} of the data: there is no file {image}; correct the path or drop the row")
    return file
