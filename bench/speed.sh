#!/bin/bash
# The figures of speed in README.md for this machine, as Markdown. It takes about two hours on two AVX2 cores, which should do nothing else.
#
#     python -m venv V && V/bin/pip install torch torchvision transformers trl pillow
#     bench/speed.sh V/bin/python [PYTHON_WITH_VLLM]        # bench/engines/install.sh makes the second
#
# With QUORUM_AVX512=0 a machine that has AVX-512 gives the figures of AVX2.
set -euo pipefail
[ $# -ge 1 ] || { sed -n '2,7s/^# \?//p' "$0" >&2; exit 2; }
python=$(realpath -s "$1")
vllm=${2:+$(realpath -s "$2")}
cd "$(dirname "$0")/.."
cargo build --release --workspace >&2
bench=target/release/quorum-bench

paragraph() { "$@"; echo; }
paragraph $bench peak
paragraph $bench peers --python "$python" --configs T,V --compiled --repeats 9 --images target/photographs
paragraph $bench peers --python "$python" --configs L,S135 --compiled --repeats 1
if [ -n "$vllm" ]; then
    paragraph $bench peers --python "$vllm" --vllm --configs L,S135 --repeats 1
    paragraph $bench peers --python "$vllm" --vllm --bf16 --configs L --repeats 1
fi
paragraph $bench threads
paragraph $bench threads --configs L --rows 2
paragraph "$python" bench/peers/trl_step.py
