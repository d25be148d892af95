"""The notebook on SFT and GRPO runs in an environment that has neither Quorum nor a Rust compiler."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest


@pytest.mark.long
def test_the_notebook_installs_a_wheel_and_goes_from_sft_to_an_export(checkout):
    shutil.copy(os.environ["QUORUM_WHEEL"], ".")
    shutil.copy(checkout / "docs/training/sft.ipynb", ".")
    subprocess.run([sys.executable, "-m", "venv", "bare"], check=True)
    subprocess.run(["bare/bin/pip", "install", "-q", "nbclient", "ipykernel"], check=True)
    environment = os.environ | {"PATH": f"{Path('bare/bin').resolve()}:/usr/bin:/bin"}
    subprocess.run(["bare/bin/jupyter-execute", "sft.ipynb"], check=True, env=environment, timeout=3600)

    loss = json.loads(Path("runs/sft/report.json").read_text())["held_out_loss"]
    assert loss["rows"] == 16
    assert loss["after"] < loss["before"] / 4
    assert "| sft |" in Path("trained/README.md").read_text()
    assert Path("trained/model.safetensors").is_file()
