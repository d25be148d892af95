#!/usr/bin/env bash
# SFT on worked solutions, and from there GRPO with labels and GRPO on the vote. Run it again to resume.
# The runs test on the validation rows. With the argument `test`, it then measures their last steps on the test rows.
set -euo pipefail
cd "$(dirname "$0")/../.."
bin=${QUORUM_BIN:-target/release}
model=HuggingFaceTB/SmolLM2-135M-Instruct
runs=runs/word-problems/route
data=runs/word-problems/data

"$bin/quorum-bench" word-problems --out "$data" --validation 64 --test 256
# GRPO gets 256 questions that SFT has not seen.
sed -n 129,384p "$data/train.jsonl" > "$data/more.jsonl"
sed -n 129,384p "$data/train.labels.jsonl" | jq -c '.row -= 128' > "$data/more.labels.jsonl"

train() {
    "$bin/quorum" train "${@:2}" --test "$data/validation.jsonl" --set eval.samples=1 --out "$runs/$1" --continue
}
train sft "$data/worked.jsonl" --model "$model" --recipe sft
train labels "$data/more.jsonl" --model "$runs/sft" --reward ground_truth --set "data.train_labels=$data/more.labels.jsonl"
train vote "$data/more.jsonl" --model "$runs/sft"

[ "${1:-}" = test ] || exit 0
measure() {
    "$bin/quorum" eval "${@:2}" --test "$data/test.jsonl" --set eval.samples=1 --to "$runs/$1.jsonl"
}
measure start --config "$runs/sft/config.resolved.toml" --set vote.extract.last_number=true
measure sft "$runs/sft" --step last --against "$runs/start.jsonl"
measure labels "$runs/labels" --step last --against "$runs/sft.jsonl"
measure vote "$runs/vote" --step last --against "$runs/sft.jsonl"
