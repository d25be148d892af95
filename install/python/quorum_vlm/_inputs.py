"""Turns Python values into the files that the executable reads."""

import base64
import hashlib
import json
import math
import os
import tempfile
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from ._process import QuorumError


class PydanticModel(Protocol):
    @classmethod
    def model_json_schema(cls) -> dict[str, Any]: ...


class DataFrame(Protocol):
    """A data frame of pandas or Polars."""

    @property
    def columns(self) -> Any: ...


PathLike = str | os.PathLike[str]
Row = dict[str, Any]
Data = PathLike | Iterable[PathLike] | Iterable[Mapping[str, Any]] | DataFrame
Choices = PathLike | Iterable[str | Iterable[str]]
Schema = PathLike | Mapping[str, Any] | type[PydanticModel]

IMAGE_COLUMNS = ["image", "file_name", "filename", "file", "path", "image_path"]


@dataclass
class InputStore:
    """A folder of generated inputs. Each is named by its content, so that repeating a call resumes its run."""

    folder: Path

    @classmethod
    def beside(cls, output: PathLike) -> "InputStore":
        # The folder is hidden, so its links never count as images of the folder around it.
        return cls(Path(output).expanduser().absolute().parent / ".quorum-inputs")

    def save_data(self, data: Data | None) -> PathLike | None:
        if data is None or isinstance(data, str | os.PathLike):
            return expand_home(data)
        rows = list_rows(data)
        links = replace_images(rows)
        text = "".join(json.dumps(row, default=str) + "\n" for row in rows)
        return self.save("rows.jsonl", text, links)

    def save_choices(self, choices: Choices | None) -> PathLike | None:
        if choices is None or isinstance(choices, str | os.PathLike):
            return expand_home(choices)
        answers = [list_names(choice) for choice in choices]
        if isinstance(choices, set | frozenset):
            # The order of a set changes from one process to the next.
            answers.sort()
        return self.save("choices.json", json.dumps(dict(choices) if isinstance(choices, Mapping) else answers), {})

    def save_schema(self, schema: Schema | None) -> PathLike | None:
        if schema is None or isinstance(schema, str | os.PathLike):
            return expand_home(schema)
        content = dict(schema) if isinstance(schema, Mapping) else schema.model_json_schema()
        return self.save("schema.json", json.dumps(content), {})

    def save(self, name: str, text: str, links: Mapping[str, Path]) -> Path:
        digest = hashlib.sha256(json.dumps([name, text, links], default=str).encode()).hexdigest()
        folder = self.folder / digest[:16]
        self.folder.mkdir(parents=True, exist_ok=True)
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


def expand_home(path: PathLike | None) -> str | None:
    """Expands `~`, as a shell would have done. The rest stays as it is, since it may be a URL or a hub name."""
    return None if path is None else os.path.expanduser(path)


def list_names(choice: object) -> list[str]:
    """An answer's name, followed by its synonyms."""
    if isinstance(choice, Iterable) and not isinstance(choice, str):
        return [str(name) for name in choice]
    return [str(choice)]


def list_rows(data: Any) -> list[Row]:
    if hasattr(data, "to_dicts"):
        data = data.to_dicts()
    elif hasattr(data, "columns") and hasattr(data, "notna"):
        data = data.astype(object).where(data.notna(), None).to_dict("records")
    elif isinstance(data, Mapping):
        raise QuorumError("the data is a dictionary; give a list of rows, or a data frame")
    rows = []
    for item in data:
        cells = item if isinstance(item, Mapping) else {"image": item}
        rows.append({str(column): to_plain(value) for column, value in cells.items()})
    if not rows:
        raise QuorumError("the data has no rows; check the pattern or the filter that selected them")
    return rows


def to_plain(value: Any) -> Any:
    """Converts NumPy's values, and the NaN that stands for a missing one."""
    if hasattr(value, "tolist"):
        value = value.tolist()
    return None if isinstance(value, float) and math.isnan(value) else value


def replace_images(rows: list[Row]) -> dict[str, Path]:
    """Gives each row an `image` that a table may hold, and returns the links that the table needs beside it.

    A table can only name images in its own folder, or behind a link there.
    """
    column = next((name for name in IMAGE_COLUMNS if any(name in row for row in rows)), None)
    if column is None:
        raise QuorumError(f"the data needs a column `image` with paths or bytes, and has only {', '.join(rows[0])}")
    files: dict[int, Path] = {}
    for index, row in enumerate(rows):
        image = row.pop(column, None)
        if isinstance(image, Mapping):
            # This is how Hugging Face's `datasets` stores an image.
            image = image.get("bytes") or image.get("path")
        if isinstance(image, bytes):
            row["image"] = "data:image/*;base64," + base64.b64encode(image).decode()
        elif isinstance(image, str | os.PathLike):
            files[index] = Path(os.path.abspath(os.path.expanduser(image)))
            if not files[index].is_file():
                raise QuorumError(f"row {index} of the data: there is no file {image}; correct the path or drop the row")
            row.setdefault("id", os.fspath(image))
        else:
            raise QuorumError(f"row {index} of the data: its image is a {type(image).__name__}; give a path or bytes")
    if not files:
        return {}
    root = os.path.commonpath([file.parent for file in files.values()])
    for index, file in files.items():
        rows[index]["image"] = str(file.relative_to(root))
    return {rows[index]["image"]: file for index, file in files.items()}
