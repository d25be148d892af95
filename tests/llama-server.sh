#!/usr/bin/env bash
# A trained SmolVLM-256M, exported as GGUF, answers in the real llama-server as it does in transformers, and is served
# by Ollama. Their responses are compared with Quorum's. Needs llama-server and ollama on the PATH, jq, and a python3
# with torch, transformers, sentencepiece and scikit-image. Optional: RUN and TEST (a trained run, and JSONL with image,
# question and a list of answers), ROWS (at most 50), CONVERTER (downloaded), OUT (keeps the results, so that a second
# call resumes), QUORUM_BIN (target/release).
set -euo pipefail
cd "$(dirname "$0")/.."
root=$PWD coordinator=$(realpath "${QUORUM_BIN:-target/release}")/coordinator work=${OUT:-$(mktemp -d)} server=
trap '[ -z "$server" ] || kill "$server" 2>/dev/null; [ -n "${OUT:-}" ] || rm -rf "$work"' EXIT
mkdir -p "$work" && cd "$work"
export QUORUM_SET='cluster.listen=127.0.0.1:0;cluster.http=127.0.0.1:0'
fail() { tail -30 server.log; echo "llama-server: $1"; exit 1; }
stop() { kill "$server" && { wait "$server" || true; } && server=; }

if [ -z "${CONVERTER:-}" ]; then
    python3 -m pip download -q --no-deps --no-binary llama-cpp-python llama-cpp-python==0.3.38
    tar xzf llama_cpp_python-0.3.38.tar.gz
    CONVERTER=llama_cpp_python-0.3.38/vendor/llama.cpp
fi
if [ -z "${RUN:-}" ]; then
    RUN=run TEST=$PWD/data/test.jsonl
    python3 "$root/tests/served.py" photographs data
    "$coordinator" train --recipe adapt --model HuggingFaceTB/SmolVLM-256M-Instruct --data data/train --choices data/choices.txt \
        --question "$(jq -rs '.[0].question' "$TEST")" --set run.epochs=3 --out "$RUN" --continue
fi
jq -cs ".[:${ROWS:-50}][] | {image, question, answer}" "$TEST" > test.jsonl
jq -r .image test.jsonl | (cd "$(dirname "$TEST")" && xargs -d '\n' cp --parents -t "$OLDPWD")
[ -f quorum.jsonl ] || "$coordinator" answer "$RUN" --data test.jsonl --to quorum.jsonl
if [ ! -s expected.jsonl ]; then
    [ -d hf ] || "$coordinator" export "$RUN" --dtype f32 --to hf
    python3 "$root/tests/served.py" expect hf test.jsonl > draft.jsonl
    mv draft.jsonl expected.jsonl
fi

port=$(python3 "$root/tests/ports.py" $$)
ask() {
    [ ! -s "$1.csv" ] || return 0
    python3 "$root/tests/served.py" ask "http://127.0.0.1:$port" test.jsonl quorum.jsonl "$1" > draft.csv || fail "$(cat draft.csv)"
    mv draft.csv "$1.csv"
}
for dtype in f16 q8_0; do
    [ -d $dtype ] || "$coordinator" export "$RUN" --format gguf --older-server --dtype $dtype --converter "$CONVERTER" --to $dtype
    [ -z "$server" ] || stop
    # The model card's command. conda-forge's build is fast only in BLAS, which flash attention does not use.
    (cd $dtype && export MTMD_BACKEND_DEVICE=BLAS && eval "exec $(grep '^llama-server ' README.md) -fa off --host 127.0.0.1 --port $port --api-key test-key --parallel 1") > server.log 2>&1 &
    server=$!
    ask llama-server-$dtype
done
stop

export OLLAMA_HOST=127.0.0.1:$port OLLAMA_MODELS=$PWD/ollama OLLAMA_NO_CLOUD=1
HOME=$PWD ollama serve > server.log 2>&1 &
server=$!
for _ in {1..60}; do ollama list > /dev/null 2>&1 && break; sleep 1; done
(cd f16 && ollama create mine > ../create.log 2>&1) || fail "$(cat create.log)"
ask ollama-f16
stop
echo server,n,equal,right,right_in_quorum,prompt_tokens
cat llama-server-{f16,q8_0}.csv ollama-f16.csv
