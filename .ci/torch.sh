# shellcheck shell=bash
# Sourced by .ci/run and .ci/long: installs the torch backend as a user does, with what its tests need.
python3 -m venv target/torch-venv
target/torch-venv/bin/pip install -q --disable-pip-version-check --no-compile --no-cache-dir ./learner/python pytest psutil

# Runs a command with that python3. Every rank imports torch, which takes several times as long without cached bytecode.
with_torch() { PATH=$PWD/target/torch-venv/bin:$PATH PYTHONDONTWRITEBYTECODE='' "$@"; }
