#!/usr/bin/env bash
# Builds the wheel into target/dist. On Linux, Zig links it against glibc 2.28, whatever this machine has.
# Usage: deploy/release/wheel.sh
set -euo pipefail
cd "$(dirname "$0")/../.."

venv=$PWD/target/release-venv
python3 -m venv "$venv"
"$venv/bin/pip" install -q --disable-pip-version-check maturin==1.17.3 ziglang==0.17.1
options=(--release --out target/dist)
if [ "$(uname)" = Linux ]; then
    options+=(--zig --compatibility manylinux_2_28)
fi
rm -f target/dist/*.whl
PATH=$venv/bin:$PATH maturin build "${options[@]}"
