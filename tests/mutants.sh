#!/usr/bin/env bash
# cargo-mutants over what decides a result: fewer than 5 % of the mutants may survive the tests, and each of those has its reason.
# usage: tests/mutants.sh [SEED|all] [OPTION...]    SEED picks 200 (default: the day); options as in `xtask mutants --help`
#
# They are compiled at once, each behind a switch. target/mutants/SEED has the results, and --resume goes on from them.
# A survivor that changes no result belongs into tests/mutants-explained.txt, with the reason; others want a test.
set -euo pipefail
cd "$(dirname "$0")/.."
seed=${1:-$(($(date +%s) / 86400))}
options=("${@:2}")
[ "$seed" = all ] || options+=(--seed "$seed")
# --workspace: without it only default members count, and core is none. What another feature compiles would survive unseen,
# and so would the torch backend, whose tests are in Python.
files=(--workspace -f 'core/src/**' -f 'learner/src/**' -f 'rollout-worker/src/**' -f 'coordinator/scheduler/src/**'
  -e 'learner/src/broadcast.rs' -e 'rollout-worker/src/follow.rs' -e 'learner/src/collective/nccl/**' -e 'learner/src/collective/mpi*' -e 'learner/src/collective/mpi/**'
  -e 'learner/src/backend/torch/**' -e 'rollout-worker/src/sampler/transfer.rs' -E 'die_with_mpirun|Self::Nccl in Transport::new_id|replace forming |WeightStore::following'
  -E '(!adapters with \w+|delete !) in Model::start_servers')
out=$PWD/target/mutants/$seed
mkdir -p "$out"
[[ $* == *--resume* ]] || bash tests/copy-tree.sh

cargo mutants --list --json "${files[@]}" >"$out/list.json"
# Not `cargo run`, whose variables would make the builds that follow compile dependencies again.
cargo build --profile test -p xtask
"${CARGO_TARGET_DIR:-target}/debug/xtask" mutants "$out/list.json" \
  --tree target/mutants/tree --out "$out" --explained tests/mutants-explained.txt "${options[@]}"
