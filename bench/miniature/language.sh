#!/usr/bin/env bash
# The larger miniature of docs/results.md: makes a vision-language model of SmolLM2-135M-Instruct, then its table. The same command goes on where it was.
# PYTHON needs: pip install torch torchvision transformers pyarrow. It fetches SmolLM2 from the Hugging Face hub and easy-VQA from PyPI.
set -euo pipefail
cd "$(dirname "$0")/../.."
out=runs/language

[ -f runs/easy-vqa/data/test.parquet ] || { bench/easy_vqa.sh fetch && bench/easy_vqa.sh convert; }
[ -f $out/data/shapes.parquet ] || "${PYTHON:-python3}" bench/miniature/language.py runs/easy-vqa/data $out
if [ ! -f $out/model/README.md ]; then
    target/release/coordinator --config bench/miniature/language-warmup.toml --workers 1 --continue
    rm -rf $out/model
    target/release/coordinator export $out/warmup --to $out/model --dtype bf16
fi
target/release/coordinator table bench/miniature/language-table.toml
