#!/usr/bin/env bash
# Stands in for cargo, so that maturin can pack executables of the test profile. Maturin calls `cargo rustc`, which
# would build test harnesses under that profile.
set -euo pipefail
if [ "${1:-}" = rustc ]; then
    exec cargo build "${@:2}"
fi
exec cargo "$@"
