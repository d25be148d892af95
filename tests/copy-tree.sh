#!/usr/bin/env bash
# Makes target/mutants/tree a copy of the repository, for the scripts that put bugs into it.
# Cargo goes by dates, so only the files that differ are written.
set -euo pipefail
cd "$(dirname "$0")/.."
tree=target/mutants/tree
mkdir -p "$tree"

find "$tree" -path "$tree/target" -prune -o -type f -printf '%P\0' | while read -rd '' file; do
    [ -f "$file" ] || rm "$tree/$file"
done
git ls-files -z --cached --others --exclude-standard | while read -rd '' file; do
    if [ -e "$file" ] && ! cmp -s "$file" "$tree/$file" 2>/dev/null; then printf '%s\0' "$file"; fi
done | tar --null -T - -cf - | tar -xmf - -C "$tree"
