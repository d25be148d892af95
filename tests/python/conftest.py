"""Each test gets a working directory with six photographs, a voter's file and tiny models."""

from pathlib import Path

import pytest
from PIL import Image


@pytest.fixture
def checkout():
    return Path(__file__).resolve().parents[2]


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch, checkout):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORUM_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.setenv("QUORUM_SET", "cluster.listen=127.0.0.1:0;cluster.http=127.0.0.1:0")
    for model in ("smolvlm", "siglip"):
        Path(model).symlink_to(checkout / "tests/fixtures" / model)
    Path("photos").mkdir()
    lines = ["image,prediction,colour,total"]
    for number, colour in enumerate(["red", "green", "blue"] * 2):
        Image.new("RGB", (32 + number, 32), colour).save(f"photos/{number}.png")
        lines.append(f"{number}.png,{colour},{colour},{number}.5")
    Path("votes.csv").write_text("\n".join(lines))
