#!/usr/bin/env bash
# Submits the sbatch command of deploy/README.md to a private Slurm cluster, with scripts in place of the
# executables, and checks the CPUs, memory, GPUs and notice that they get. Needs root and the Debian packages slurm-wlm
# and munge.
set -euo pipefail
cd "$(dirname "$0")/.."
scratch=$(mktemp -d)
export D=$scratch/cluster SLURM_CONF=$scratch/cluster/slurm.conf QUORUM_RUN_DIR=$scratch QUORUM_BIN=$scratch
trap 'bash tests/slurm/down.sh; rm -rf "$scratch"' EXIT
GPUS=5 RESOURCES=CR_Core_Memory CPUS=64 MEMORY=200000 bash tests/slurm/up.sh

tee "$scratch/learner" > "$scratch/rollout-worker" <<'SCRIPT'
#!/bin/bash
echo "${0##*/} cpus=$SLURM_CPUS_PER_TASK $(scontrol show step | grep -o "cpu=$((SLURM_NTASKS * SLURM_CPUS_PER_TASK)),mem=[^,]*")"
SCRIPT
cat > "$scratch/coordinator" <<'SCRIPT'
#!/bin/bash
echo "$*"
trap 'echo notified; exit' USR1
for _ in $(seq 60); do sleep 1; done
SCRIPT
chmod +x "$scratch"/{learner,rollout-worker,coordinator}

read -ra sizes <<< "$(sed -n 's/^sbatch \(--mem.*\) \\$/\1/p' deploy/README.md)"
QUORUM_NOTICE_SECONDS=$((8 * 3600 - 15)) timeout 180 sbatch --wait --output="$scratch/log" "${sizes[@]}" deploy/slurm/quorum.sbatch
for line in "learner cpus=16 cpu=16,mem=64G" "rollout-worker cpus=8 cpu=64,mem=64G" "preempt_seconds=28755" notified; do
  grep -q "$line" "$scratch/log" || { cat "$scratch/log"; echo "$0: no line has: $line"; exit 1; }
done
echo "every component has its own CPUs and memory, and the coordinator is notified in time"

# Ranks on one node must see each other's GPUs, and use their own. A worker sees only its own.
tee "$scratch/learner" > "$scratch/rollout-worker" <<'SCRIPT'
#!/bin/bash
echo "${0##*/} $SLURM_LOCALID sees $CUDA_VISIBLE_DEVICES and uses $(grep -o 'cuda[^ ]*' <<< "$*")."
SCRIPT
cat > "$scratch/coordinator" <<'SCRIPT'
#!/bin/bash
[ "$1" != config ] || exit
for _ in $(seq 60); do [ "$(grep -c ' sees ' "$QUORUM_RUN_DIR/log")" = 4 ] || sleep 1; done
SCRIPT
with_gpus() {
  rm "$scratch/log"
  local two=(--nodes=1 --ntasks=2 --gpus-per-task="$1" --mem=100)
  QUORUM_MPI=none QUORUM_DEVICE=$2 timeout 180 sbatch --wait --output="$scratch/log" --mem=100 : "${two[@]}" : "${two[@]}" deploy/slurm/quorum.sbatch
  for line in "${@:3}"; do
    grep -qE "$line\.$" "$scratch/log" || { cat "$scratch/log"; echo "$0: no line has: $line"; exit 1; }
  done
}
# Other jobs have the first GPU of each node.
for node in n{0..3}; do sbatch --output=/dev/null --nodelist="$node" --mem=100 --gpus=1 --wrap 'sleep 600'; done
with_gpus 1 cuda:0 "learner "{0,1}" sees 1,2 and uses cuda" "rollout-worker "{0,1}" sees [1-4] and uses cuda:0"
echo "ranks see all GPUs of their job on the node, and workers only their own"
