"""Saves PIL images as files, without importing Pillow unless the caller has."""

import hashlib
import importlib
import io
import os
import struct
import sys
import tempfile
import warnings
from pathlib import Path
from typing import Any

from ._process import QuorumError

PNG_MODES = {"1", "L", "LA", "P", "RGB", "RGBA", "I;16", "I;16B"}
EXIF_ORIENTATION = 0x0112


def is_pil_image(value: object) -> bool:
    module = sys.modules.get("PIL.Image")
    return module is not None and isinstance(value, module.Image)


def is_as_in_file(image: Any, upright: Any) -> bool:
    if image.format not in ("JPEG", "MPO", "PNG", "WEBP") or not getattr(image, "filename", ""):
        return False
    try:
        with importlib.import_module("PIL.Image").open(image.filename) as stored:
            return bool(importlib.import_module("PIL.ImageOps").exif_transpose(stored) == upright)
    except OSError:
        return False


def save_pil_image(image: Any, folder: Path) -> Path:
    """Writes the image upright and without loss, under a name that only its pixels decide.

    An image that is still as its file has it keeps that file, by which voters and corrections know it.
    """
    if image.mode not in PNG_MODES and image.mode[0] in "IF":
        raise QuorumError(f"an image has the mode {image.mode}, whose range is unknown; scale it to the mode L or RGB")
    if image.format == "TIFF" and image.is_animated:
        warnings.warn("only the current page of a PIL image is read; give the TIFF's path to read all", stacklevel=1)
    try:
        upright = importlib.import_module("PIL.ImageOps").exif_transpose(image)
        if is_as_in_file(image, upright):
            return Path(os.fsdecode(image.filename))
        # Pillow's methods return an image without a format, and keep the tag even if they turn the pixels.
        if image.format is None and image.getexif().get(EXIF_ORIENTATION) in range(2, 9):
            warnings.warn(
                "an edited PIL image is turned as its EXIF orientation says, even if you have turned it already; "
                "apply ImageOps.exif_transpose() before other edits",
                stacklevel=1,
            )
        if upright.mode not in PNG_MODES:
            upright = upright.convert("RGBA" if upright.mode[-1] in "Aa" else "RGB")
        file = io.BytesIO()
        upright.save(file, "PNG", compress_level=1, icc_profile=None)
    except (OSError, ValueError, AttributeError, AssertionError) as error:
        raise QuorumError(f"cannot read {image}, which may be damaged or closed: {error}") from error
    except (TypeError, SyntaxError, struct.error) as error:
        raise QuorumError(f"Pillow cannot read the EXIF tags of {image}; give its path instead: {error}") from error

    path = folder / f"{hashlib.sha256(file.getvalue()).hexdigest()[:16]}.png"
    if not path.exists():
        folder.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=folder) as scratch:
            draft = Path(scratch) / path.name
            draft.write_bytes(file.getvalue())
            draft.rename(path)
    return path
