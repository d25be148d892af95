"""Keeps the digits that a person sees in a 32-bit float or a decimal, which JSON's numbers would change."""

import json
import math
import os
import struct
import warnings
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import Any

# The names that NumPy, pandas, Polars, Arrow and `datasets` have for the type, in lower case.
SINGLE_TYPES = {"float32", "float"}
# Hardly any number that a person writes has so many digits and yet fits 32 bits exactly.
NOISY_DIGITS = 12
LARGEST_SINGLE = 3.4e38

FieldPath = tuple[str, ...]


class Single(float):
    """A float that had 32 bits, so that 19.99 is now 19.989999771118164."""

    def shorten(self) -> float:
        rounded = (float(f"{self:.{digits}g}") for digits in range(6, 10))
        return next((number for number in rounded if struct.pack("f", number) == struct.pack("f", self)), self)


def mark_singles(value: Any, dtype: Any) -> Any:
    """Marks the 32-bit floats in a value. The `dtype` of a row or an object has a type for each key."""
    dtype = getattr(dtype, "pyarrow_dtype", dtype)
    if hasattr(dtype, "value_type"):
        # pandas hands Arrow's lists over as arrays.
        return mark_singles(convert_array(value), dtype.value_type)
    if isinstance(value, list):
        return [mark_singles(item, getattr(dtype, "inner", dtype)) for item in value]
    if isinstance(value, dict):
        if hasattr(dtype, "get_field_index"):
            dtype = {field.name: field.type for field in dtype}
        types = dtype.to_schema() if hasattr(dtype, "to_schema") else dtype
        if isinstance(types, Mapping):
            return {key: mark_singles(item, types.get(key)) for key, item in value.items()}
    return Single(value) if isinstance(value, float) and str(dtype).lower() in SINGLE_TYPES else value


def convert_array(value: Any) -> Any:
    """Converts NumPy's values and arrays to Python's."""
    return mark_singles(value.tolist(), getattr(value, "dtype", None)) if hasattr(value, "tolist") else value


def extend_path(path: FieldPath, key: Any) -> FieldPath:
    return (*path, *str(key).split("."))


def list_untyped_floats(value: Any, path: FieldPath) -> Iterator[tuple[FieldPath, float]]:
    value = convert_array(value)
    if isinstance(value, dict):
        for key, item in value.items():
            yield from list_untyped_floats(item, extend_path(path, key))
    elif isinstance(value, list | tuple):
        for item in value:
            yield from list_untyped_floats(item, path)
    elif isinstance(value, float) and not isinstance(value, Single) and math.isfinite(value):
        yield path, value


def find_widened_fields(rows: Any) -> set[FieldPath]:
    """The fields whose values suggest that they once had 32 bits."""
    columns = defaultdict(list)
    for path, number in list_untyped_floats(rows, ()):
        columns[path].append(number)
    return {path for path, numbers in columns.items() if all(map(fits_single, numbers)) and any(map(is_noisy, numbers))}


def warn_of_widened(fields: set[FieldPath], consequence: str) -> None:
    if names := ", ".join(sorted(".".join(path) for path in fields)):
        warnings.warn(f"the numbers in {names} look like 32-bit floats, {consequence}", stacklevel=1)


def fits_single(number: float) -> bool:
    return abs(number) < LARGEST_SINGLE and struct.unpack("f", struct.pack("f", number)) == (number,)


def is_noisy(number: float) -> bool:
    return not number.is_integer() and len(Decimal(number).as_tuple().digits) >= NOISY_DIGITS


@dataclass
class FieldTypes:
    """Tells a schema's fields of text from its others. Reporting a faulty schema is left to the executable."""

    schema: Any = None

    @classmethod
    def load(cls, file: str | os.PathLike[str] | None) -> "FieldTypes":
        # A pipe can be read only once.
        if file is None or not os.path.isfile(file):
            return cls()
        try:
            schema = json.loads(Path(file).read_bytes())
        except (OSError, ValueError):
            return cls()
        return cls(find_root(schema))

    def restore_digits(self, rows: Any) -> Any:
        widened = find_widened_fields(rows)
        # A column can state its type, but pandas keeps none inside an object.
        columns = {key for row in rows for key in row}
        nested = widened - {extend_path((), column) for column in columns}
        warn_of_widened(nested, "so they are rounded to that precision; give Decimal values to keep all digits")
        warn_of_widened(widened - nested, "but are read with all digits; round them if the last digits are noise")
        return self.restore_value(rows, (), nested)

    def restore_value(self, value: Any, path: FieldPath, widened: set[FieldPath]) -> Any:
        value = convert_array(value)
        if isinstance(value, dict):
            return {key: self.restore_value(item, extend_path(path, key), widened) for key, item in value.items()}
        if isinstance(value, list | tuple):
            return [self.restore_value(item, path, widened) for item in value]
        if isinstance(value, float) and path in widened:
            value = Single(value)
        if isinstance(value, Decimal) and value.is_finite() and self.is_text(path):
            return format(value, "f")
        return value.shorten() if isinstance(value, Single) else value

    def is_text(self, path: FieldPath) -> bool:
        nodes = self.expand([self.schema])
        for name in path:
            objects = [node["properties"] for node in nodes if isinstance(node.get("properties"), dict)]
            nodes = self.expand([fields[key] for fields in objects for key in fields if key.lower() == name.lower()])
        types = [kind for node in nodes for kind in to_list(node.get("type"))]
        return "string" in types and "number" not in types and "integer" not in types

    def expand(self, pending: list[Any]) -> list[dict[str, Any]]:
        """These parts of the schema with their variants, their items and what they refer to."""
        found: list[dict[str, Any]] = []
        while pending:
            node = pending.pop()
            if not isinstance(node, dict) or node in found:
                continue
            found.append(node)
            for key in ("anyOf", "oneOf", "allOf", "items"):
                pending.extend(to_list(node.get(key)))
            if "$ref" in node:
                pending.append(self.resolve(str(node["$ref"])))
        return found

    def resolve(self, reference: str) -> Any:
        node = self.schema
        for key in reference.split("/")[1:]:
            node = node.get(key) if isinstance(node, dict) else None
        return node


def find_root(node: Any) -> Any:
    """The schema itself, which may stand inside the body of a request."""
    if isinstance(node, list):
        return next(filter(None, map(find_root, node)), None)
    if not isinstance(node, dict):
        return None
    return node if node.keys() & {"properties", "$ref", "allOf"} else find_root(list(node.values()))


def to_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]
