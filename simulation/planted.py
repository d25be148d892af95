#!/usr/bin/env python3
"""Plants the bugs of planted.toml in a copy of the repository, each behind a switch: the simulation must find every one within 200 seeds.

usage: simulation/planted.py [--check]    --check only looks whether all can still be planted
"""
import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TREE = ROOT / "target/mutants/tree"
SEEDS = 200
# A promise that is broken, unlike a simulator that crashes or spins.
BROKEN = re.compile(r"INV-\d|D4:|the run ends as Failed|did not answer")


def planted(bugs):
    """The sources that have bugs, by name."""
    sources = {}
    for name, bug in bugs.items():
        text = sources.get(bug["file"]) or (ROOT / bug["file"]).read_text()
        if text.count(bug["find"]) != 1:
            sys.exit(f"{name}: its text stands {text.count(bug['find'])} times in {bug['file']}")
        switch = f'std::env::var("QUORUM_PLANTED").is_ok_and(|bug| bug == "{name}")'
        sources[bug["file"]] = text.replace(bug["find"], bug["put"].replace("PLANTED", switch))
    return sources


def build(sources):
    subprocess.run(["bash", ROOT / "tests/copy-tree.sh"], check=True)
    for name, text in sources.items():
        (TREE / name).write_text(text)
    subprocess.run(["cargo", "build", "--profile", "mutants", "-p", "quorum-simulation", "--target-dir", "target"], cwd=TREE, check=True)


def violation(bug):
    """What the search says of the first seed that fails, if one does."""
    command = [TREE / "target/mutants/simulate", "search", "--seeds", str(SEEDS)]
    search = subprocess.run(command, env={**os.environ, "QUORUM_PLANTED": bug}, capture_output=True, text=True)
    return search.stderr.partition("\n")[0] if search.returncode else None


def main():
    bugs = tomllib.loads((ROOT / "simulation/planted.toml").read_text())
    sources = planted(bugs)
    if "--check" in sys.argv:
        return 0
    build(sources)
    if said := violation(""):
        sys.exit(f"without a planted bug: {said}")
    found = 0
    for bug in bugs:
        said = violation(bug)
        found += bool(said and BROKEN.search(said))
        print(f"{bug}\n    {said or 'NOT FOUND'}", flush=True)
    print(f"{found} of {len(bugs)} planted bugs found within {SEEDS} seeds")
    return found < len(bugs)


if __name__ == "__main__":
    sys.exit(main())
