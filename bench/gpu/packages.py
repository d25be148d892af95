"""The Python environment of the trials: what travels, and what the GPU machine adds to it."""

import shutil
import subprocess
import sys
import tomllib
import venv
from fnmatch import fnmatch
from importlib import metadata
from pathlib import Path

from parts import ROOT
from prune import prune

SETTINGS = tomllib.loads(Path(__file__).with_suffix(".toml").read_text())
SITE = Path(f"lib/python{SETTINGS['python']}/site-packages")
VLLM_COMMAND = """#!/usr/bin/env python3
from vllm.entrypoints.cli.main import main

if __name__ == "__main__":
    main()
"""
# Several processes import each of these, and all would compile them at first.
COMPILED_AHEAD = ["torch", "transformers", "vllm", "sympy", "openai", "triton"]


def install_packages(tree: Path, capability: int) -> None:
    """Installs the packages that travel, in the layout of a virtual environment."""
    backend = ROOT / "learner/python"
    target = [f"--python-version={SETTINGS['python']}", "--python-platform=x86_64-manylinux_2_39"]
    wanted = "\n".join([f"{backend}[gpu]", *SETTINGS["peers"]])
    resolve = ["uv", "pip", "compile", "-q", "--no-annotate", "--no-header", *target, "-"]
    pins = subprocess.run(resolve, input=wanted, check=True, stdout=subprocess.PIPE, text=True).stdout.splitlines()

    left_out = SETTINGS["borrowed"] + SETTINGS["unused"]
    kept = [pin for pin in pins if not any(fnmatch(pin.partition("==")[0], pattern) for pattern in left_out)]
    site = tree / SITE
    # The libraries are changed in place, so they must be no links to uv's cache.
    install = ["uv", "pip", "install", "-q", "--no-deps", "--link-mode=copy", *target, f"--target={site}", *kept]
    subprocess.run(install, check=True)
    shrink(site, capability)

    (tree / "bin").mkdir(exist_ok=True)
    (tree / "bin/vllm").write_text(VLLM_COMMAND)
    (tree / "bin/vllm").chmod(0o755)


def shrink(site: Path, capability: int) -> None:
    def find(key: str) -> list[Path]:
        return [path for pattern in SETTINGS[key] for path in site.glob(pattern)]

    for path in find("unused_paths"):
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink()
    for library in find("stripped"):
        subprocess.run(["strip", library], check=True)
    for library in find("pruned"):
        prune(library, capability)


def complete_environment(tree: Path) -> None:
    """Makes the unpacked `tree` a virtual environment of the Python that runs this."""
    if f"{sys.version_info.major}.{sys.version_info.minor}" != SETTINGS["python"]:
        raise OSError(f"the packages are for Python {SETTINGS['python']}; run this with that version")
    venv.create(tree, symlinks=True)
    site = tree / SITE
    for name in SETTINGS["borrowed"]:
        for distribution in metadata.distributions(name=name):
            link_files(distribution, site)
    # Some packages have files for newer versions of Python, so this may fail in part.
    compile_ahead = [sys.executable, "-m", "compileall", "-qq", "-j0", *COMPILED_AHEAD]
    subprocess.run(compile_ahead, cwd=site, check=False, stderr=subprocess.DEVNULL)


def link_files(distribution: metadata.Distribution, site: Path) -> None:
    for file in distribution.files or []:
        link = site / file
        if ".." not in file.parts and not link.is_symlink() and not link.exists():
            link.parent.mkdir(parents=True, exist_ok=True)
            link.symlink_to(str(file.locate()))
