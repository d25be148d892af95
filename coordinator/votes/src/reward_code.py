"""Makes Python import the user's own source files from a run's copies. The first import of a file makes its copy.

A module keeps its original `__file__`, so it still finds the data beside it. Installed packages are not copied.
"""

from __future__ import annotations

import contextlib
import importlib.util
import linecache
import os
import sys
import sysconfig
import tempfile
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, SourceFileLoader
from pathlib import Path
from types import CodeType

STANDARD_LIBRARY = Path(sysconfig.get_path("stdlib"))


def is_installed(file: Path) -> bool:
    return STANDARD_LIBRARY in file.parents or not {"site-packages", "dist-packages"}.isdisjoint(file.parts)


class KeptSources:
    """The copies in one folder, each under the absolute path of its original."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def locate(self, file: Path) -> Path:
        return self.folder / os.path.abspath(file).lstrip("/")

    def read(self, file: Path) -> bytes:
        copy = self.locate(file)
        if not copy.is_file():
            source = file.read_bytes()
            copy.parent.mkdir(parents=True, exist_ok=True)
            with tempfile.NamedTemporaryFile(dir=copy.parent) as draft:
                draft.write(source)
                draft.flush()
                os.fsync(draft.fileno())
                publish(Path(draft.name), copy)
        return copy.read_bytes()

    def find_spec(self, name: str, path: Sequence[str] | None, _target: object = None) -> ModuleSpec | None:
        """Finds a module whose original has been deleted. Python asks this finder last."""
        stem = name.rpartition(".")[2]
        for folder in sys.path if path is None else path:
            for file in (Path(folder, stem, "__init__.py"), Path(folder, f"{stem}.py")):
                if self.locate(file).is_file():
                    return importlib.util.spec_from_file_location(name, file)
        return None


def publish(draft: Path, copy: Path) -> None:
    """Of several processes that copy a file at once, the first one wins."""
    try:
        with contextlib.suppress(FileExistsError):
            os.link(draft, copy)
    except OSError:
        # Some file systems have no hard links.
        second = draft.with_suffix(".second")
        second.write_bytes(draft.read_bytes())
        second.replace(copy)


def keep_sources(folder: Path) -> None:
    kept = KeptSources(folder)
    get_installed_code = SourceFileLoader.get_code

    def get_code(loader: SourceFileLoader, name: str) -> CodeType | None:
        if is_installed(Path(loader.path)):
            return get_installed_code(loader, name)
        source = kept.read(Path(loader.path))
        # Tracebacks and `inspect` must see the same lines. An entry without a time is never read again.
        lines = importlib.util.decode_source(source).splitlines(keepends=True)
        linecache.cache[loader.path] = (len(source), None, lines, loader.path)
        return compile(source, loader.path, "exec", dont_inherit=True)

    # Unlike a finder, this also covers files that the user's code loads by their paths.
    SourceFileLoader.get_code = get_code  # type: ignore[method-assign,assignment]
    sys.meta_path.append(kept)
