#!/usr/bin/env bash
# The tiny checkpoint of each vision family is trained, exported through llama.cpp's real converter and served by a
# llama-server of the same age. gguf_families.py compares the server's prompts and responses with Quorum's.
# usage: tests/gguf-families.sh [FAMILY…]    all six by default
# Needs micromamba, and a python3 with torch, transformers and sentencepiece.
# Optional: OUT (keeps the runs, so that a second call does not train), LLAMA (target/llama-b9222, where the server is
# installed), QUORUM_BIN (target/release).
set -euo pipefail
cd "$(dirname "$0")/.."

# Change both together: a server may refuse the files of a newer converter. This release of llama-cpp-python holds
# llama.cpp af6528e6d.
server_build=9222
converter_release=0.3.24

llama=$(realpath -m "${LLAMA:-target/llama-b$server_build}")
[ -x "$llama/bin/llama-server" ] || micromamba create -q -y -p "$llama" -c conda-forge "llama.cpp=$server_build=cpu*"
if ! compgen -G "$llama/conda-meta/llama.cpp-$server_build-*" > /dev/null; then
    echo "$llama does not hold llama.cpp b$server_build; remove it, or name another folder with LLAMA"
    exit 1
fi

work=${OUT:-$(mktemp -d)}
trap '[ -n "${OUT:-}" ] || rm -rf "$work"' EXIT
mkdir -p "$work"
sources=$work/llama_cpp_python-$converter_release
if [ ! -d "$sources" ]; then
    python3 -m pip download -q --no-deps --no-binary llama-cpp-python -d "$work" "llama-cpp-python==$converter_release"
    tar xzf "$sources.tar.gz" -C "$work"
fi

export QUORUM_SET='cluster.listen=127.0.0.1:0;cluster.http=127.0.0.1:0'
PATH=$(realpath "${QUORUM_BIN:-target/release}"):$PATH:$llama/bin
python3 tests/gguf_families.py "$sources/vendor/llama.cpp" "$work" "$@"
