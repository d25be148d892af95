"""Tiny images that stand in for the cards. If all voters are files, `label` only hashes and decodes the images."""

import random
import struct
import zlib
from collections.abc import Iterable
from pathlib import Path

SIDE = 32


def encode_chunk(kind: bytes, content: bytes) -> bytes:
    return struct.pack(">I", len(content)) + kind + content + struct.pack(">I", zlib.crc32(kind + content))


def draw_noise(seed: str) -> bytes:
    """A PNG of 8-bit grey noise, so that no two cards look like copies."""
    generator = random.Random(seed)
    header = struct.pack(">IIBBBBB", SIDE, SIDE, 8, 0, 0, 0, 0)
    # Each line begins with the number of its filter.
    lines = b"".join(b"\0" + generator.randbytes(SIDE) for _ in range(SIDE))
    chunks = [encode_chunk(b"IHDR", header), encode_chunk(b"IDAT", zlib.compress(lines)), encode_chunk(b"IEND", b"")]
    return b"\x89PNG\r\n\x1a\n" + b"".join(chunks)


def write_stand_ins(cards: Iterable[str], folder: Path) -> None:
    """Each file has the name of the real image, as the voters give it. `label` tells the format from the content."""
    folder.mkdir(parents=True, exist_ok=True)
    for card in cards:
        (folder / f"{card}.jpg").write_bytes(draw_noise(card))
