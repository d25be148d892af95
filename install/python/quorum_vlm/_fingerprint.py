"""A digest of what a reward function computes: its code, and the code and the values that it refers to.

A pickle cannot serve, because it differs from one process to the next.
"""

import argparse
import datetime
import dis
import enum
import functools
import hashlib
import inspect
import numbers
import re
import sys
import sysconfig
from collections.abc import Iterator
from pathlib import Path, PurePath
from types import CodeType, ModuleType, SimpleNamespace
from typing import Any

PLAIN = (type(None), numbers.Number, str, bytes, range, PurePath, re.Pattern, enum.Enum, datetime.date)
STANDARD_LIBRARY = Path(sysconfig.get_path("stdlib"))


def fingerprint(value: object, parents: frozenset[int] = frozenset()) -> str:
    """Comments and line numbers do not count. `parents` holds the ids of the objects that led to this one."""
    if isinstance(value, PLAIN):
        return repr(value)
    if id(value) in parents:
        return "again"
    inner = parents | {id(value)}
    parts = [fingerprint(part, inner) for part in list_parts(value)]
    if isinstance(value, set | frozenset):
        parts.sort()
    return hashlib.sha256(ascii([type(value).__qualname__, parts]).encode()).hexdigest()


def list_parts(value: Any) -> Iterator[object]:
    """Of an installed package's function, class or object, only the name counts."""
    if isinstance(value, dict):
        yield from value.items()
    elif isinstance(value, list | tuple | set | frozenset):
        yield from value
    elif isinstance(value, CodeType):
        yield from (value.co_code, value.co_consts, value.co_names, value.co_varnames)
    elif isinstance(value, functools.partial):
        yield from (value.func, value.args, value.keywords)
    elif inspect.ismethod(value):
        yield from (value.__func__, value.__self__)
    elif inspect.ismodule(value):
        yield read_own_module(value)
    elif inspect.isfunction(value):
        yield from list_function_parts(value)
    elif inspect.isclass(value):
        yield from list_class_parts(value)
    elif hasattr(value, "__wrapped__"):
        yield value.__wrapped__
    elif hasattr(value, "tolist"):
        yield value.tolist()
    elif isinstance(value, SimpleNamespace | argparse.Namespace):
        yield vars(value)
    elif is_own(type(value).__module__):
        yield from (type(value), getattr(value, "__dict__", None))
    elif hasattr(value, "to_dict"):
        yield value.to_dict()
    elif inspect.isroutine(value):
        yield value.__name__


def list_function_parts(function: Any) -> Iterator[object]:
    yield [cell.cell_contents for cell in function.__closure__ or [] if cell != type(cell)()]
    # A decorator's wrapper has the module of the function within, but the globals of its own.
    if is_own(function.__globals__.get("__name__")):
        yield from (function.__code__, function.__defaults__, function.__kwdefaults__)
        yield [function.__globals__.get(name) for name in list_names(function.__code__)]
    else:
        yield function.__qualname__


def list_class_parts(kind: type) -> Iterator[object]:
    yield kind.__qualname__
    if is_own(kind.__module__):
        yield kind.__bases__
        yield {name: part for name, part in vars(kind).items() if not name.startswith("__") or inspect.isfunction(part)}


def list_names(code: CodeType) -> list[str]:
    """The global names that it reads."""
    own = [step.argval for step in dis.get_instructions(code) if step.opname in ("LOAD_GLOBAL", "LOAD_NAME")]
    inner = [name for constant in code.co_consts if inspect.iscode(constant) for name in list_names(constant)]
    return own + inner


def is_own(module_name: str | None) -> bool:
    """Whether the user wrote the module, as they did a notebook's cells."""
    if module_name in sys.builtin_module_names:
        return False
    file = getattr(sys.modules.get(module_name or ""), "__file__", None)
    if module_name == "__main__" or file is None:
        return True
    path = Path(file)
    return STANDARD_LIBRARY not in path.parents and {"site-packages", "dist-packages"}.isdisjoint(path.parts)


def read_own_module(module: ModuleType) -> str | bytes:
    """A run imports the file, whatever this process has imported earlier."""
    file = getattr(module, "__file__", None)
    return Path(file).read_bytes() if file and is_own(module.__name__) and Path(file).is_file() else module.__name__
