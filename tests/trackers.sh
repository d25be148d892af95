#!/usr/bin/env bash
# `--report-to` against a real MLflow server on loopback and W&B's offline mode. Arguments go to pytest.
# Needs python3-venv, and the executables in QUORUM_BIN (by default those of cargo build --release).
set -euo pipefail
cd "$(dirname "$0")/.."

venv=$PWD/target/tracker-venv
[ -x "$venv/bin/pip" ] || python3 -m venv "$venv"
"$venv/bin/pip" install -q --disable-pip-version-check wandb==0.32.0 mlflow==3.19.0 pytest

QUORUM_BIN=$(realpath -m "${QUORUM_BIN:-${CARGO_TARGET_DIR:-target}/release}")
export QUORUM_BIN
PATH=$venv/bin:$PATH exec pytest tests/trackers "$@"
