#!/usr/bin/env bash
# Packs executables that are built already into an image, with buildah or docker; compiles nothing.
# Usage: deploy/docker/pack.sh BUILD_DIRECTORY IMAGE [BASE]      e.g. deploy/docker/pack.sh target/release quorum:cpu
# Those of deploy/cuda/build.sh, in target/cuda/build/release, get the libraries of CUDA beside them.
set -euo pipefail
cd "$(dirname "$0")/../.."
from=${1:?build directory, e.g. target/release} image=${2:?image name, e.g. quorum:cpu}
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
if [ "$from" -ef target/cuda/build/release ]; then
    kind=cuda && deploy/docker/collect-cuda.sh "$stage/out"
else
    kind=cpu && deploy/docker/collect.sh "$from" "$stage/out"
fi
base=()
[ -z "${3:-}" ] || base=(--build-arg "BASE=$3")
if command -v buildah >/dev/null; then build=(buildah build --format docker); else build=(docker build); fi
# The named context stands for the stage that would compile.
"${build[@]}" -f deploy/docker/Dockerfile --target "$kind" --network none --build-context "executables-$kind=$stage" "${base[@]}" -t "$image" .
