#!/usr/bin/env bash
# Installs a wheel into a new environment outside the checkout, and runs tests/python there without Rust on the PATH.
# Usage: tests/wheel.sh [WHEEL]    Without one, it packs what `cargo test --workspace` has compiled.
# With LONG=1, it also runs the notebooks and has other tools read the labels.
set -euo pipefail
cd "$(dirname "$0")/.."
checkout=$PWD
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

python3 -m venv "$scratch/venv"
add() { "$scratch/venv/bin/pip" install -q --disable-pip-version-check --no-compile "$@"; }

if [ $# -eq 0 ]; then
    add maturin==1.17.3
    # With the tests' profile and features, only the executables' own main files are compiled.
    CARGO=$checkout/tests/cargo-for-maturin.sh "$scratch/venv/bin/maturin" build --profile test \
        --features cpu --auditwheel skip --out "$scratch"
    set -- "$scratch"/*.whl
fi
add "$1" pytest pandas pyarrow pydantic pillow openpyxl psutil ipykernel
selection="not long"
if [ -n "${LONG:-}" ]; then
    add datasets label-studio-sdk nbclient
    selection=""
fi

QUORUM_WHEEL=$(realpath "$1")
export QUORUM_WHEEL
cd "$scratch"
unset QUORUM_BIN
PATH=$scratch/venv/bin:/usr/bin:/bin pytest -q --tb=short -p no:cacheprovider -m "$selection" "$checkout/tests/python"
