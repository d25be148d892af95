"""Blanks the code for other GPUs in a shared library, so that it compresses well. No byte moves."""

import mmap
import re
import struct
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

# A fat binary holds one source file's kernels for several GPUs. Its header has a magic number, a version, its own size
# and the size of the entries.
FAT_BINARY = struct.Struct("<4sHHQ")
MAGIC = bytes.fromhex("50ed55ba")
# An entry's header has its kind, its own size, the size of its code and the compute capability.
ENTRY = struct.Struct("<H2xIQ12xI")
MACHINE_CODE = 2


@dataclass(frozen=True)
class Entry:
    # Otherwise it is PTX, which the driver can compile for any later GPU.
    is_machine_code: bool
    capability: int
    code: slice


def prune(library: Path, capability: int) -> None:
    """Keeps what a GPU of this compute capability, such as 90, would load."""
    sections = subprocess.run(["readelf", "-SW", library], check=True, capture_output=True, text=True).stdout
    section = re.search(r"\.nv_fatbin +\w+ +\w+ +(\w+) +(\w+)", sections)
    if not section:
        return
    start = int(section[1], 16)
    end = start + int(section[2], 16)
    with library.open("r+b") as file, mmap.mmap(file.fileno(), 0) as data:
        while (start := data.find(MAGIC, start, end)) >= 0:
            _, _, header_size, size = FAT_BINARY.unpack_from(data, start)
            first = start + header_size
            start = first + size
            for entry in list_unused(list(read_entries(data, first, start)), capability):
                data[entry.code] = bytes(entry.code.stop - entry.code.start)


def read_entries(data: mmap.mmap, start: int, end: int) -> Iterator[Entry]:
    while start < end:
        kind, header_size, size, capability = ENTRY.unpack_from(data, start)
        code = slice(start + header_size, start + header_size + size)
        yield Entry(kind == MACHINE_CODE, capability, code)
        start = code.stop


def list_unused(entries: list[Entry], capability: int) -> list[Entry]:
    if any(entry.is_machine_code and entry.capability == capability for entry in entries):
        return [entry for entry in entries if entry.capability != capability]

    def can_run(entry: Entry) -> bool:
        # Machine code runs only within its major version.
        is_of_same_major = entry.capability // 10 == capability // 10
        return entry.capability <= capability and (is_of_same_major or not entry.is_machine_code)

    return [entry for entry in entries if not can_run(entry)]
