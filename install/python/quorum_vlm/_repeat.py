"""Lets a call replace what the same call wrote before, as long as nobody has changed that."""

import glob
import hashlib
import json
import shutil
import tempfile
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from . import _process
from ._inputs import InputStore

SYSTEM_FILES = {".DS_Store", "Thumbs.db", "desktop.ini", "@eaDir"}


def run_replacing(output: Path, call: list[str], progress: bool) -> str:
    """Moves the earlier output aside while the command writes a new one, and puts it back if that fails."""
    output = output.absolute()
    store = InputStore.beside(output)
    folder = store.folder
    record = folder / f"wrote-{hashlib.sha256(json.dumps(call).encode()).hexdigest()[:16]}.json"
    earlier = [output.parent / name for name in list_untouched(record, output.parent)]
    aside = Path(tempfile.mkdtemp(dir=folder)) if earlier else folder
    for path in earlier:
        path.rename(aside / path.name)
    try:
        others = list_companions(output)
        summary = _process.run(call, progress)
    except BaseException:
        for path in earlier:
            if not path.exists():
                (aside / path.name).rename(path)
        raise
    finally:
        if earlier:
            shutil.rmtree(aside)

    # Without a record, the next call just refuses to replace the output.
    with suppress(OSError):
        store.make_folder()
        added = list_companions(output) - others
        # Another program may have written a table of such a name meanwhile, and that must never be replaced.
        own = [path for path in added if path.suffix == ".xml" or path.name in summary]
        record.write_text(json.dumps(stamp_all([output, *own])))
    return summary


def list_companions(output: Path) -> set[Path]:
    """The files with a name that an export may write beside its output: Label Studio's form, or those of lists."""
    ending = {".json": ".xml", ".csv": f".*{output.suffix}"}.get(output.suffix.lower())
    if ending is None:
        return set()
    return {path for path in output.parent.glob(glob.escape(output.stem) + ending) if path.lstat().st_size}


def list_untouched(record: Path, parent: Path) -> list[str]:
    """The names in the record, or none if any of those files has changed."""
    try:
        stamps = json.loads(record.read_bytes())
        paths = [parent / name for name in stamps]
        # A stored record may cover the sizes and times of folders too.
        is_untouched = stamps == stamp_all(paths) or stamps == stamp_all(paths, with_folder_times=True)
        return list(stamps) if is_untouched else []
    except (OSError, ValueError):
        return []


def stamp_all(paths: Iterable[Path], with_folder_times: bool = False) -> dict[str, str]:
    stamps = {}
    for path in paths:
        digest = hashlib.sha256()
        for file in sorted(path.rglob("*")) if path.is_dir() else [path]:
            name = file.relative_to(path)
            if SYSTEM_FILES.isdisjoint(name.parts):
                status = file.lstat()
                # A system file changes the time of its folder too.
                stamp = [] if file.is_dir() and not with_folder_times else [status.st_size, status.st_mtime_ns]
                digest.update(ascii([str(name), *stamp]).encode())
        stamps[path.name] = digest.hexdigest()
    return stamps
