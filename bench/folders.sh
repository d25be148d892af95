#!/usr/bin/env bash
# Times `data show` on folders of 25,000 and 200,000 files, half images and half sidecars.
# Linear growth gives a ratio of 8.
set -euo pipefail
cd "$(dirname "$0")/.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Prints the milliseconds for a folder of so many thousand files.
timed() {
    local folder=$work/$1 began
    mkdir -p "$folder"
    for ((class = 0; class < $1; class++)); do cp -rl "$work/class" "$folder/$class"; done
    began=$(date +%s%3N)
    "${QUORUM_BIN:-target/release}/coordinator" data show --model assets/model --data "$folder" --question What --limit 1 |
        grep 'files in the folder' >&2
    echo $(($(date +%s%3N) - began))
}

mkdir "$work/class"
for ((file = 0; file < 500; file++)); do
    cp tests/fixtures/data_images/rgb.png "$work/class/$file.png"
    echo "0 0.5 0.5 1 1" > "$work/class/$file.txt"
done
small=$(timed 25)
large=$(timed 200)
awk "BEGIN { printf \"25,000 files: $small ms; 200,000 files: $large ms; ratio %.1f\n\", $large / $small }"
