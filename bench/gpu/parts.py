"""The large parts of a kit. Each is an archive that travels in pieces, so that a slow or limited link can carry it."""

import hashlib
import json
import subprocess
import time
from dataclasses import asdict, dataclass
from pathlib import Path

# The kit has the layout of the repository.
ROOT = Path(__file__).resolve().parents[2]
# A window of 128 MiB finds what the executables and the libraries repeat.
WINDOW = "--long=27"
POLL_SECONDS = 0.5


@dataclass(frozen=True)
class Piece:
    name: str
    size: int
    sha256: str


def write_part(name: str, tree: Path, kit: Path, piece_bytes: int) -> None:
    """Compresses `tree` into pieces, and lists them in the kit. An earlier part of that name is replaced."""
    folder = kit / "pieces"
    folder.mkdir(parents=True, exist_ok=True)
    listing = locate_listing(name, kit)
    listing.parent.mkdir(parents=True, exist_ok=True)
    listing.unlink(missing_ok=True)
    for earlier in folder.glob(f"{name}.*"):
        earlier.unlink()

    pieces: list[Piece] = []
    command = ["tar", f"--use-compress-program=zstd -7 -T0 {WINDOW}", "-cf", "-", "-C", str(tree), "."]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as tar:
        while tar.stdout and (data := tar.stdout.read(piece_bytes)):
            piece = Piece(f"{name}.{len(pieces):02}", len(data), hashlib.sha256(data).hexdigest())
            (folder / piece.name).write_bytes(data)
            pieces.append(piece)
    if tar.returncode:
        raise subprocess.CalledProcessError(tar.returncode, command)
    listing.write_text(json.dumps([asdict(piece) for piece in pieces]))
    print(f"{name}: {sum(piece.size for piece in pieces) / 1e6:.0f} MB in {len(pieces)} pieces")


def locate_listing(name: str, kit: Path) -> Path:
    return kit / "scripts/parts" / f"{name}.json"


def unpack_part(name: str, kit: Path, to: Path, deadline: float) -> None:
    """Unpacks each piece as it arrives. `deadline` is a time of `time.monotonic`."""
    pieces = [Piece(**piece) for piece in json.loads(locate_listing(name, kit).read_text())]
    # The machine need not have zstd, so the kit brings it.
    command = ["tar", f"--use-compress-program=./zstd {WINDOW}", "--no-same-owner", "-xf", "-", "-C", str(to)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, cwd=kit / "scripts") as tar:
        assert tar.stdin
        for piece in pieces:
            tar.stdin.write(await_piece(piece, kit / "pieces", deadline))
    if tar.returncode:
        raise subprocess.CalledProcessError(tar.returncode, command)


def await_piece(piece: Piece, folder: Path, deadline: float) -> bytes:
    path = folder / piece.name
    while True:
        try:
            data = path.read_bytes() if path.stat().st_size == piece.size else b""
        except FileNotFoundError:
            data = b""
        if hashlib.sha256(data).hexdigest() == piece.sha256:
            return data
        if time.monotonic() > deadline:
            raise TimeoutError(f"{path} is missing, incomplete or from another kit; copy it again")
        time.sleep(POLL_SECONDS)
