#!/usr/bin/env bash
# The pages of `coordinator compare` and `review` in a real browser.
# Needs the executables (QUORUM_BIN, or target/release), Node.js with npm, and Debian's chromium.
# tests/compare-page.sh [SHOTS_DIR]
set -euo pipefail
cd "$(dirname "$0")/.."
bin=${QUORUM_BIN:-target/release}
for tool in node npm "${CHROMIUM:-/usr/bin/chromium}" "$bin/coordinator"; do
  command -v "$tool" >/dev/null || { echo "tests/compare-page.sh needs $tool"; exit 1; }
done

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
mkdir -p target/page
cp tests/page/{package.json,browser.mjs,compare.mjs,review.mjs,fields.mjs,typing.mjs,conflict.mjs} target/page/
(cd target/page && npm install --no-audit --no-fund --silent)

# One step at this rate changes most answers.
"$bin/coordinator" train --config tests/configs/small.toml --set run.dir="$dir/run" --set run.steps=1 \
  --set optim.learning_rate=0.003 --set optim.warmup_steps=0 --set eval.enabled=false >"$dir/out" 2>&1 || { cat "$dir/out"; exit 1; }
timeout 600 node target/page/compare.mjs "$dir" "${1:-}"
mkdir "$dir/review"
timeout 600 node target/page/review.mjs "$dir/review" "${1:-}"
mkdir "$dir/fields"
timeout 600 node target/page/fields.mjs "$dir/fields" "${1:-}"
mkdir "$dir/typing"
timeout 600 node target/page/typing.mjs "$dir/typing" "${1:-}"
mkdir "$dir/conflict"
timeout 600 node target/page/conflict.mjs "$dir/conflict" "${1:-}"
