#!/usr/bin/env bash
# Two torch ranks on two nodes of a private Slurm cluster, without MPI. One is killed on the way, and the run must still
# learn what the native learner does. Needs root, slurm-wlm, munge, jq, the release executables, and learner/python
# installed for the python3 on PATH.
set -euo pipefail
cd "$(dirname "$0")/.."
ranks=1 test=$0 QUORUM_BIN=${QUORUM_BIN:-target/release}
. tests/cluster.sh
export D=$scratch/cluster SLURM_CONF=$scratch/cluster/slurm.conf QUORUM_RUN_DIR=$scratch/run QUORUM_BIN=$scratch/bin
stop() { bash tests/slurm/down.sh; }
settings=(--config tests/configs/small.toml --set run.steps=8 --set cluster.heartbeat_seconds=1)
"$QUORUM_BIN/coordinator" --workers 1 "${settings[@]}" --set run.dir="$scratch/native" > "$scratch/native.log" 2>&1 || failed "the native run failed"

bash tests/slurm/up.sh
job=$(sbatch --parsable --output="$scratch/job.log" --mem=500 : --nodes=2 --ntasks=2 --mem=2000 : --ntasks=1 --mem=500 \
  deploy/slurm/quorum.sbatch "${settings[@]}" --set learner.backend=torch)
await 300 "the third step" grep -qs '"step":3,' "$QUORUM_RUN_DIR/metrics.jsonl"
mapfile -t learners < <(pgrep -f "^$QUORUM_BIN/learner ")
nodes=$(for pid in "${learners[@]}"; do tr '\0' '\n' < "/proc/$pid/environ" | grep ^SLURMD_NODENAME=; done | sort -u | wc -l)
[ "$nodes" = 2 ] || failed "the ranks are on $nodes nodes"
kill -9 "${learners[1]}"
await 300 "the end of job $job" grep -q "coordinator ended with status 0" "$scratch/job.log"
grep -q "learner ended by itself" "$scratch/job.log" || failed "the ranks were not started again"
jq -en --slurpfile a "$scratch/native/metrics.jsonl" --slurpfile b "$QUORUM_RUN_DIR/metrics.jsonl" \
  '[$b[].step] == [$a[].step] and all(range(8); $a[.].grad_norm / $b[.].grad_norm - 1 | fabs < 1e-3)' > /dev/null || failed "the steps differ from the native run's"
echo "two torch ranks on two nodes survive a kill and learn what the native learner does"
