#!/usr/bin/env bash
# The sentinel, told no label, on another task than the digits: runs of the miniature that collapse and runs that work, three seeds. It goes on where it was.
# Needs: cargo build --release --workspace && target/release/xtask miniature. Arguments go to `quorum-bench rewards`.
set -euo pipefail
cd "$(dirname "$0")/../.."
data=runs/miniature/data

fast="optim.learning_rate=8e-4;objective.beta=0"
# The views and the teacher of `--preset digits`.
imitation="objective.kind=imitation;objective.beta=0;teacher.samples=16;teacher.views=16;teacher.view_strength=0.5;vote.band_low=0.6"
imitation+=";view.count=8;view.shift=0.054;view.rotate=12;view.scale=0.12;view.contrast=0.4"
variants=(
    "majority:"
    "views:view.count=8;view.shift=0.027;view.rotate=6;view.scale=0.06;view.contrast=0.2"
    "imitation:$imitation"
    "certain:rollout.reward=self_certainty"
    "fast:$fast"
    "imitation-fast:$imitation;optim.learning_rate=8e-3"
    "fast-back:$fast;sentinel.on_trip=rollback"
)
exec target/release/quorum-bench rewards --config bench/miniature/run.toml --out runs/miniature/sentinel --labels $data/fill_in.labels.jsonl \
    --set data.train=$data/fill_in.parquet --set data.test=$data/same.parquet --set run.steps=64 --set checkpoint.every=4 \
    "${variants[@]/#/--variant=}" "$@"
