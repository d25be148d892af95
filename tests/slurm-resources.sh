#!/usr/bin/env bash
# Submits the sbatch command of deploy/README.md to a private Slurm cluster, with scripts in place of the executables, and checks the CPUs, memory and
# notice that they get. Needs root and the Debian packages slurm-wlm and munge.
set -euo pipefail
cd "$(dirname "$0")/.."
scratch=$(mktemp -d)
export D=$scratch/cluster SLURM_CONF=$scratch/cluster/slurm.conf QUORUM_RUN_DIR=$scratch QUORUM_BIN=$scratch
trap 'bash tests/slurm/down.sh; rm -rf "$scratch"' EXIT
RESOURCES=CR_Core_Memory CPUS=64 MEMORY=200000 bash tests/slurm/up.sh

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
