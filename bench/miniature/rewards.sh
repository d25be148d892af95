#!/usr/bin/env bash
# Rewards, gates, views and teachers on the miniature's fill-in questions, three seeds: the table of bench/README.md. It goes on where it was.
# Needs: cargo build --release --workspace && target/release/xtask miniature. Arguments go to `quorum-bench rewards`.
set -euo pipefail
cd "$(dirname "$0")/../.."
data=runs/miniature/data

views="view.count=8;view.shift=0.027;view.rotate=6;view.scale=0.06;view.contrast=0.2"
# The views and the teacher of `--preset digits`.
strong="view.count=8;view.shift=0.054;view.rotate=12;view.scale=0.12;view.contrast=0.4"
teacher="$strong;teacher.samples=16;teacher.views=16;teacher.view_strength=0.5;vote.band_low=0.6"
variants=(
    "majority:"
    "soft:rollout.reward=soft"
    "confidence_weighted:rollout.reward=confidence_weighted"
    "margin:rollout.reward=margin"
    "expected:rollout.reward=expected"
    "novelty:rollout.reward=novelty"
    "self_certainty:rollout.reward=self_certainty"
    "entropy:rollout.reward=entropy"
    "random:rollout.reward=random"
    "ground_truth:rollout.reward=ground_truth;data.train_labels=$data/fill_in.labels.jsonl"
    "band:vote.band_low=0.6"
    "band-refill:vote.band_low=0.6;rollout.refill=32"
    "negative_below:objective.negative_below=0.8"
    "blind_weight:rollout.blind_share=1;objective.blind_weight=0"
    "views:$views"
    "views-band:$views;vote.band_low=0.6"
    "cross_view:$views;rollout.reward=cross_view"
    "frozen-teacher:$teacher"
    "moving-teacher:$teacher;teacher.every=1;teacher.rate=0.1"
    "imitation:$teacher;objective.kind=imitation;objective.beta=0;teacher.every=16"
)
exec target/release/quorum-bench rewards --config bench/miniature/run.toml --out runs/miniature/rewards --labels $data/fill_in.labels.jsonl \
    --set data.train=$data/fill_in.parquet --set data.test=$data/same.parquet --set eval.samples=4 --set eval.temperature=1 \
    "${variants[@]/#/--variant=}" "$@"
