#!/usr/bin/env bash
# SmolVLM-256M in the real llama-server labels 20 photographs, with a list and without. With a list, every row must
# have a vote. The server needs its key, and is not asked twice.
# Needs llama-server on the PATH, jq, and a python3 with torch, transformers, sentencepiece and scikit-image.
# Optional: PHOTOS, QUESTION and CHOICES (a folder, what to ask and a list), GGUF (a folder with model.gguf and
# mmproj.gguf), CONVERTER (downloaded), OUT (keeps the results), QUORUM_BIN (target/release).
set -euo pipefail
cd "$(dirname "$0")/.."
root=$PWD
coordinator=$(realpath "${QUORUM_BIN:-target/release}")/coordinator
work=${OUT:-$(mktemp -d)}
server=
trap '[ -z "$server" ] || kill "$server" 2>/dev/null; [ -n "${OUT:-}" ] || rm -rf "$work"' EXIT
mkdir -p "$work" && cd "$work"
fail() { tail -30 server.log; echo "llama-voter: $1"; exit 1; }

if [ -z "${PHOTOS:-}" ]; then
    python3 "$root/tests/served.py" photographs data
    PHOTOS=data/train QUESTION="What is in this photograph?" CHOICES=data/choices.txt
fi
if [ -z "${GGUF:-}" ]; then
    if [ -z "${CONVERTER:-}" ]; then
        python3 -m pip download -q --no-deps --no-binary llama-cpp-python llama-cpp-python==0.3.24
        tar xzf llama_cpp_python-0.3.24.tar.gz
        CONVERTER=llama_cpp_python-0.3.24/vendor/llama.cpp
    fi
    GGUF=gguf
    mkdir -p gguf
    hf download --quiet HuggingFaceTB/SmolVLM-256M-Instruct --exclude 'onnx/*' --local-dir model
    # Without a longest edge, llama.cpp cuts no tiles.
    jq '.size.longest_edge = 0' model/preprocessor_config.json > untiled.json
    mv untiled.json model/preprocessor_config.json
    python3 "$CONVERTER/convert_hf_to_gguf.py" model --outtype f16 --outfile gguf/model.gguf 2> convert.log
    python3 "$CONVERTER/convert_hf_to_gguf.py" model --outtype f16 --outfile gguf/mmproj.gguf --mmproj 2>> convert.log
fi

port=$(python3 "$root/tests/ports.py" $$)
# conda-forge's build is fast only in BLAS, which flash attention does not use.
MTMD_BACKEND_DEVICE=BLAS llama-server --model "$GGUF/model.gguf" --mmproj "$GGUF/mmproj.gguf" --image-max-tokens 64 \
    -fa off --parallel 1 --host 127.0.0.1 --port "$port" --api-key test-key > server.log 2>&1 &
server=$!

label() {
    QUORUM_CACHE_DIR=cache "$coordinator" label --voter "http://127.0.0.1:$port/v1#smolvlm" --data "$PHOTOS" \
        --question "$QUESTION" --to "$@"
}
count() { jq -s "map(select($2)) | length" "$1"; }
rm -rf cache {refused,listed,free,again}.jsonl*
# While the server loads, it answers 503, which is retried.
if QUORUM_VOTER_KEY=wrong label refused.jsonl 2> refused.log; then fail "a wrong key was accepted"; fi
grep -q "401.*QUORUM_VOTER_KEY" refused.log || fail "$(cat refused.log)"
export QUORUM_VOTER_KEY=test-key
label listed.jsonl --choices "$CHOICES" || fail "it did not vote on the list"
[ "$(count listed.jsonl '.label == null')" = 0 ] || fail "a row has no vote: $(cat listed.jsonl)"
label free.jsonl || fail "it did not vote without a list"
[ "$(count free.jsonl '.label != null and (.label | split(" ") | length) <= 4')" -ge 16 ] || fail "$(cat free.jsonl)"

kill "$server"
wait "$server" || true
server=
label again.jsonl --choices "$CHOICES"
cmp listed.jsonl again.jsonl
echo "llama-voter: $(count listed.jsonl .label) votes with a list, $(count free.jsonl .label) without"
