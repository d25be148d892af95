#!/usr/bin/env bash
# A real llama-server with SmolVLM-256M votes: it needs its key, names the colours of three images, and is not asked twice.
# Needs llama-server on the PATH, jq, and a python3 with gguf, huggingface_hub and Pillow. QUORUM_BIN defaults to target/release.
set -euo pipefail
cd "$(dirname "$0")/.."
bin=$(realpath "${QUORUM_BIN:-target/release}") work=$(mktemp -d) server=
trap '[ -z "$server" ] || kill "$server" 2>/dev/null; rm -rf "$work"' EXIT

model=$(python3 -c 'import huggingface_hub as hub
print(hub.snapshot_download("HuggingFaceTB/SmolVLM-256M-Instruct", allow_patterns=["*.json", "model.safetensors"]))')
python3 tests/llama_files.py "$model" "$work"
cd "$work"
mkdir images
python3 -c 'from PIL import Image
for name in ("blue", "green", "red"): Image.new("RGB", (512, 512), name).save(f"images/{name}.png")'
printf '%s\n' red green blue > choices.txt
port=$(python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
llama-server --model model.gguf --mmproj tower.gguf --host 127.0.0.1 --port "$port" --api-key test-key --parallel 1 > server.log 2>&1 &
server=$!

# While the server loads, it answers 503, which is retried.
label() {
    QUORUM_CACHE_DIR=cache "$bin/coordinator" label --data images --question "Which colour is this? Answer with one word." \
        --choices choices.txt --voter "http://127.0.0.1:$port/v1#smolvlm" --set teacher.requests=1 --to "$1"
}
fail() { cat server.log; echo "llama-server: $1"; exit 1; }
if QUORUM_VOTER_KEY=wrong label refused.jsonl 2> refused.log; then fail "a wrong key was accepted"; fi
grep -q "401.*QUORUM_VOTER_KEY" refused.log || fail "$(cat refused.log)"
QUORUM_VOTER_KEY=test-key label first.jsonl || fail "it did not vote"
[ "$(jq -r .label first.jsonl | xargs)" = "blue green red" ] || fail "$(cat first.jsonl)"
kill "$server" && server=
label second.jsonl
cmp first.jsonl second.jsonl
echo "llama-server: 3 passed, 0 failed"
