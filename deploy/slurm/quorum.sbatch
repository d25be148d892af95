#!/usr/bin/env bash
# A whole run as one heterogeneous job: coordinator | learner ranks | rollout workers. Sizes and partitions are set when it is submitted:
#   export QUORUM_RUN_DIR=/shared/run1 QUORUM_BIN=/shared/quorum/bin QUORUM_CERTS=/shared/certs
#   sbatch --mem=8G : --ntasks=4 --cpus-per-task=16 --mem=64G : --ntasks=8 --cpus-per-task=8 --mem=64G deploy/slurm/quorum.sbatch --config /shared/run.toml
# Arguments go to the coordinator. Before the time limit the run makes a checkpoint and is queued again, and then goes on where it was.
#SBATCH --job-name=quorum
#SBATCH --output=quorum-%j.log
#SBATCH --open-mode=append
#SBATCH --requeue
#SBATCH --time=08:00:00
#SBATCH --signal=B:USR1@120
#SBATCH --nodes=1
#SBATCH --ntasks=1
#SBATCH hetjob
#SBATCH --ntasks=1
#SBATCH hetjob
#SBATCH --ntasks=2
set -uo pipefail
# The script is a copy in the spool directory; what it sources lies beside the original.
here=${QUORUM_SLURM:-$(dirname "$(scontrol show job "$SLURM_JOB_ID" | sed -n 's/^ *Command=\([^ ]*\).*/\1/p' | head -n 1)")}
. "$here/common.sh" || exit 1
ranks=${SLURM_NTASKS_HET_GROUP_1:-1}
# A start of the job is another group of ranks: what a cut-off node still runs must not pass for it.
start=$SLURM_JOB_ID-${SLURM_RESTART_COUNT:-0}
say() { echo "$(date +%FT%T) quorum.sbatch: $*"; }
say "start $start on ${SLURMD_NODENAME:-?}, $ranks learner ranks"

# The coordinator chooses the settings for PyTorch and vLLM, and starts no process itself.
[ "${QUORUM_DEVICE:-}" != auto ] || listen+=(--device auto --workers 0)

# These describe the coordinator's component, and srun would apply them to the others.
unset SLURM_MEM_PER_NODE SLURM_MEM_PER_CPU SLURM_MEM_PER_GPU SLURM_CPUS_PER_TASK SLURM_TRES_PER_TASK
# Runs the tasks of a component. Since Slurm 22.05, srun does not inherit --cpus-per-task.
tasks() {
  local cpus=SLURM_CPUS_PER_TASK_HET_GROUP_$1
  srun --het-group="$1" ${!cpus:+"--cpus-per-task=${!cpus}"} --label "${@:2}"
}

# Learner ranks: MPI needs all of them, so that one that dies ends the others, and all are started again.
learners() {
  local mpi=()
  [ "$ranks" -le 1 ] || mpi=(--mpi="${QUORUM_MPI:-pmix}")
  # PyTorch brings its own CUDA and connects its own ranks.
  local is_auto=
  if [ "${QUORUM_DEVICE:-}" = auto ]; then
    is_auto=1 QUORUM_DEVICE=cuda:0 device=(--device cuda:0)
  fi
  if [ -n "$is_auto" ] || { [[ $ranks -gt 1 || -n ${QUORUM_DEVICE:-} ]] &&
    grep -qx 'backend = "torch"' <({ cat "$QUORUM_RUN_DIR/config.resolved.toml" || coordinator config "$@"; } 2>/dev/null); }; then
    mpi=(--mpi=none)
    member+=(--backend torch)
    [[ " $* " != *" --insecure "* ]] || member+=(--insecure)
  fi
  # NCCL must see the GPUs of the node's other ranks, which --gpus-per-task hides. Without a number, `cuda` follows SLURM_LOCALID.
  local bind=()
  if [[ $ranks -gt 1 && ${QUORUM_DEVICE:-} =~ ^cuda(:0)?$ ]]; then
    bind=(--gpu-bind=none)
    device=(--device "${QUORUM_DEVICE//[:0-9]/}")
    # With that flag, Slurm 22.05 sets no CUDA_VISIBLE_DEVICES, and ranks would take other jobs' GPUs. There, a step that asks for none gets all of ours.
    if [ -z "$(tasks 1 --mpi=none "${bind[@]}" printenv CUDA_VISIBLE_DEVICES 2>/dev/null)" ]; then
      bind=()
      unset "${!SLURM_GPUS_PER_TASK@}"
    fi
  fi
  until tasks 1 "${mpi[@]}" "${bind[@]}" --kill-on-bad-exit=1 \
    learner "${member[@]}" "${device[@]}" --id "learner-$start" --log "${QUORUM_LOG:-info}"; do
    say "learner ended by itself; starting it again"
    sleep 2
  done
}
# Workers are independent of each other.
workers() {
  tasks 2 --kill-on-bad-exit=0 \
    bash -c "$served"'; until "$@"; do sleep 2; done' worker rollout-worker "${member[@]}" "${device[@]}" --log "${QUORUM_LOG:-info}"
}
learners "$@" & learners=$!
workers & workers=$!

# The coordinator runs here, in the batch step, and is started again when something kills it.
asked= coordinator=
trap 'asked=1; say "asked to give the machine back"; [ -z "$coordinator" ] || kill -USR1 "$coordinator" 2>/dev/null' USR1
# A large model needs more than the two minutes of --signal for a step and a checkpoint, but a fixed, longer notice would stop short jobs at once.
end=$(SLURM_TIME_FORMAT=%s squeue -h -j "$SLURM_JOB_ID" -o %e | head -n 1)
if [[ $end =~ ^[0-9]+$ ]]; then
  left=$((end - $(date +%s)))
  notice=${QUORUM_NOTICE_SECONDS:-$((left / 4 < 1800 ? left / 4 : 1800))}
  if [ "$notice" -ge "$left" ]; then
    say "the notice of $notice s is ignored, because the job has only $left s"
  elif [ "$notice" -gt 180 ]; then
    listen+=(--set "cluster.preempt_seconds=$((notice - 30))")
    { sleep $((left - notice)) && kill -USR1 $$; } &
  fi
fi
while :; do
  # If the sentinel has stopped the run, --continue trains no further and exits with 3, which ends the job.
  coordinator --continue --set "run.dir=$QUORUM_RUN_DIR" "${listen[@]}" --ranks "$ranks" --progress plain "$@" &
  coordinator=$!
  # A trapped signal ends `wait` before the process has ended.
  while wait "$coordinator"; status=$?; kill -0 "$coordinator" 2>/dev/null; do :; done
  [ "$status" -gt 128 ] || break
  # The time is nearly up: everything learned so far is in the ledger, and the requeued job goes on from there.
  [ -z "$asked" ] || { status=75; break; }
  say "coordinator ended by signal $((status - 128)); starting it again"
  sleep 1
done
say "coordinator ended with status $status"
if [ "$status" = 75 ]; then
  # Clusters with RequeueExit=75 queue the job again by this status alone.
  scontrol show config | grep -Eq '^RequeueExit +=.*\b75\b' || scontrol requeue "$SLURM_JOB_ID"
  exit 75
fi
# Learner and workers leave by themselves when the run is complete.
[ "$status" = 0 ] && for _ in $(seq 20); do kill -0 "$learners" "$workers" 2>/dev/null || break; sleep 0.5; done
kill "$learners" "$workers" 2>/dev/null
exit "$status"
