#!/usr/bin/env bash
# Builds and checks this platform's files of a release in target/dist: the wheel, the archive and, with BASE, the image.
# All three have the same executables.
# Usage: [BASE=debian:bookworm-slim] deploy/release/all.sh TAG
set -euo pipefail
cd "$(dirname "$0")/../.."

version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
if [ "${1:-}" != "v$version" ]; then
    echo "the tag is '${1:-}', but Cargo.toml has version $version; tag the release v$version" >&2
    exit 1
fi

deploy/release/wheel.sh
tests/wheel.sh target/dist/*.whl

unpacked=$(mktemp -d)
trap 'rm -rf "$unpacked"' EXIT
unzip -q -j target/dist/*.whl '*.data/scripts/*' -d "$unpacked"
deploy/release/build.sh "$unpacked"
