#!/usr/bin/env bash
# Tries the errors of tests/mutations.txt, each in a copy of the tree: its test must pass without it and fail with it.
# usage: tests/mutations.sh [PART OF A NAME]    only those whose name holds it
set -euo pipefail
cd "$(dirname "$0")/.."
tree=$PWD/target/mutants/tree
# Cargo goes by dates: a file that differs must get a new one, or the last mutation stays in the build.
mkdir -p "$tree"
git ls-files -z | while read -rd '' file; do cmp -s "$file" "$tree/$file" 2>/dev/null || printf '%s\0' "$file"; done |
  tar --null -T - -cf - | tar -xmf - -C "$tree"
exec python3 tests/mutations.py "$tree" "${1:-}"
