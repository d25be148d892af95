#!/usr/bin/env bash
# Installs the torch backend as a user does, with what its tests need.
set -euo pipefail
cd "$(dirname "$0")/.."
python3 -m venv target/torch-venv
target/torch-venv/bin/pip install -q --disable-pip-version-check --no-compile --no-cache-dir ./learner/python pytest psutil pypdfium2 trl
