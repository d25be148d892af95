#!/usr/bin/env bash
# Asks SmolVLM-256M, by its hub name, the same question about two images. Downloads 0.5 GB the first time.
set -euo pipefail
cd "$(dirname "$0")/.."

ask() {
    timeout 600 "${QUORUM_BIN:-target/release}/coordinator" ask --model HuggingFaceTB/SmolVLM-256M-Instruct --image "$1" \
        --short-answers --set data.tiles=false "What color is the circle? Answer with one word."
}

for color in red blue; do
    image=tests/fixtures/circles/$color.png
    # A failed download gets a second attempt; a wrong answer does not.
    answer=$(ask "$image" || { sleep 20; ask "$image"; })
    echo "$image: $answer"
    [ "$(tr -cd '[:alpha:]' <<< "${answer,,}")" = "$color" ] || { echo "$0: expected $color" >&2; exit 1; }
done
