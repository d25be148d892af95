#!/usr/bin/env bash
# Tries the errors of tests/mutations.txt, each in a copy of the tree: its test must pass without it and fail with it.
# usage: tests/mutations.sh [PART OF A NAME]    only those whose name holds it
set -euo pipefail
cd "$(dirname "$0")/.."
tree=$PWD/target/mutants/tree
bash tests/copy-tree.sh
exec python3 tests/mutations.py "$tree" "${1:-}"
