#!/usr/bin/env bash
# How soon the review page shows the next of 100,000 rows, in Chromium. Needs Node.js with npm, and Debian's chromium.
# Optional: OUT (runs/review-page), QUORUM_BIN (target/release, with quorum-bench).
set -euo pipefail
cd "$(dirname "$0")/.."
out=${OUT:-runs/review-page}
[ -f "$out/run/ledger.db" ] || "${QUORUM_BIN:-target/release}/quorum-bench" review-pool "$(realpath -m "$out")"
rm -rf "$out/run/review"
mkdir -p target/page
cp tests/page/{package.json,browser.mjs,review-speed.mjs} target/page/
(cd target/page && npm install --no-audit --no-fund --silent)
node target/page/review-speed.mjs "$out/run"
