# Alert rules of Quorum. Each has a line in docs/clusters/runbook.md and two cases in alerts_test.yml.
groups:
  - name: quorum
    # Prometheus's default of a minute is too slow for LearnerLost and NoReadyWorkers.
    interval: 15s
    rules:
      - alert: LearnerStalled
        expr: >-
          time() - max by (job) (quorum_learner_last_step_timestamp_seconds) > 1800 unless on (job) quorum_coordinator_steps_remaining == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "No optimiser step for {{ $value | humanizeDuration }}"
          description: "Steps remain, and none has finished for half an hour."
          runbook: docs/clusters/runbook.md#learnerstalled
      - alert: LearnerLost
        expr: >-
          max by (job) (quorum_coordinator_workers{role="learner",state="lost"}) > 0 unless on (job) quorum_coordinator_steps_remaining == 0
        # A rank counts as lost after 10 s of silence, so this fires within a minute of an outage.
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: "The coordinator has lost {{ $value }} of the learner's ranks"
          description: "The run is paused until the learner returns or is replaced. It waits at least for the learner's --reconnect-seconds."
          runbook: docs/clusters/runbook.md#learnerlost
      - alert: CoordinatorDown
        expr: >-
          max by (job) (last_over_time(quorum_coordinator_epoch[1h])) unless on (job) quorum_coordinator_epoch unless on (job) max by (job) (last_over_time(quorum_coordinator_steps_remaining[1h])) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The coordinator's page is gone and steps remain"
          description: "It was there within the last hour. Workers and learner wait for it for --reconnect-seconds, then end."
          runbook: docs/clusters/runbook.md#coordinatordown
      # If the coordinator is the target that is down, its last known number of steps counts.
      - alert: ScrapeTargetDown
        expr: >-
          up == 0 and on (job) (quorum_coordinator_steps_remaining or on (job) last_over_time(quorum_coordinator_steps_remaining[1h])) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}"
          description: "The run has steps left, and the panels and alerts that need this target have no data."
          runbook: docs/clusters/runbook.md#scrapetargetdown
      - alert: NoReadyWorkers
        expr: >-
          sum by (job) (quorum_coordinator_workers{role="rollout_worker",state="ready"}) == 0 and sum by (job) (quorum_coordinator_prompts{state=~"ready|leased"}) > 0
        # Below the 60 s of cluster.join_seconds, after which a run ends if no worker joined or the last one left.
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Prompts wait and no rollout worker is ready"
          description: "The run is paused until a worker joins. It fails after cluster.join_seconds, or a lost worker's --reconnect-seconds if that is longer."
          runbook: docs/clusters/runbook.md#noreadyworkers
      - alert: CheckpointTooOld
        expr: >-
          (time() - max by (job) (quorum_checkpoint_last_success_timestamp_seconds) > 7200 or (max by (job) (quorum_learner_step) > 100 unless on (job) quorum_checkpoint_last_success_timestamp_seconds)) unless on (job) quorum_coordinator_steps_remaining == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The newest checkpoint is too old, or there is none after 100 steps"
          description: "A crash now would replay many steps from the ledger; nothing is lost, but it takes as long as they took."
          runbook: docs/clusters/runbook.md#checkpointtooold
      - alert: StalenessAtLimit
        expr: >-
          histogram_quantile(0.99, sum by (job, le) (rate(quorum_learner_staleness_steps_bucket[10m]))) >= 4
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "1 % of the trained samples are {{ $value | humanize }} or more steps old"
          description: "Samples are as old as rollout.max_lag says. They are too far off-policy: 1 or 2 is enough to keep all processes busy."
          runbook: docs/clusters/runbook.md#stalenessatlimit
      # Pseudo-labels do not follow the policy and are selected on purpose, so this alert and GroupsDropped ignore them.
      - alert: MajorityCollapse
        expr: >-
          sum by (job) (rate(quorum_vote_majority_fraction_sum{dataset!="teacher"}[15m])) / sum by (job) (rate(quorum_vote_majority_fraction_count{dataset!="teacher"}[15m])) > 0.97 and sum by (job) (rate(quorum_vote_entropy_nats_sum{dataset!="teacher"}[15m])) / sum by (job) (rate(quorum_vote_entropy_nats_count{dataset!="teacher"}[15m])) < 0.1
          unless on (job) quorum_reward_value_count{source="pseudo_label"}
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Groups agree to {{ $value | humanizePercentage }}: the votes may have collapsed"
          description: "Nearly every group gives one answer. With held-out accuracy rising this is success; with accuracy flat or falling it is collapse."
          runbook: docs/clusters/runbook.md#majoritycollapse
      - alert: RewardZeroVarianceHigh
        expr: >-
          max by (job) (avg_over_time(quorum_reward_zero_variance_groups_ratio[15m])) > 0.9
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the groups teach nothing"
          description: "All samples of a group have the same reward, so its advantages are 0."
          runbook: docs/clusters/runbook.md#rewardzerovariancehigh
      - alert: KLTooHigh
        expr: >-
          max by (job) (quorum_learner_kl_nats{against="reference"}) > 0.5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The policy is {{ $value | printf `%.2f` }} nats per token away from the reference"
          description: "The policy drifts far from where it began."
          runbook: docs/clusters/runbook.md#kltoohigh
      - alert: NonFinite
        expr: >-
          sum by (job) (increase(quorum_learner_nonfinite_total[10m])) > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "Gradient batches were skipped: not finite"
          description: "A loss or a gradient held NaN or infinity; the batch changed nothing."
          runbook: docs/clusters/runbook.md#nonfinite
      - alert: SentinelTripped
        expr: >-
          sum by (job) (increase(quorum_coordinator_sentinel_trips_total[10m])) > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "The run collapses or cannot learn"
          description: "The verdict was collapsing or failing for sentinel.patience steps, one after the other."
          runbook: docs/clusters/runbook.md#sentineltripped
      - alert: ModelDrifted
        expr: >-
          max by (job) (quorum_drift_lost_ratio) and max by (job) (quorum_drift_detected) == 1
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "The policy has lost {{ $value | humanizePercentage }} of the start model's clear answers"
          description: "The model has probably become worse."
          runbook: docs/clusters/runbook.md#modeldrifted
      - alert: UnparsedAnswersHigh
        expr: >-
          sum by (job) (rate(quorum_vote_unparsed_answers_total[15m])) / sum by (job) (rate(quorum_reward_value_count[15m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the completions have no answer that can be read"
          description: "Missing answers never vote and are never rewarded, so most of the sampling is wasted."
          runbook: docs/clusters/runbook.md#unparsedanswershigh
      - alert: ResponsesCutOff
        expr: >-
          sum by (job) (rate(quorum_rollout_completions_total{finish_reason="length"}[15m])) / sum by (job) (rate(quorum_rollout_completions_total{finish_reason=~"length|stop"}[15m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the completions are truncated"
          description: "They reach rollout.max_new_tokens before their end; most have no answer then."
          runbook: docs/clusters/runbook.md#responsescutoff
      - alert: GroupsDropped
        expr: >-
          sum by (job) (rate(quorum_vote_groups_total{dataset!="teacher",outcome=~"no_majority|tie|below_threshold"}[15m])) / sum by (job) (rate(quorum_vote_groups_total{dataset!="teacher"}[15m])) > 0.5
          unless on (job) quorum_reward_value_count{source="pseudo_label"}
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the groups are dropped"
          description: "Too few answers, a tie, or less agreement than vote.band_low: the group is sampled but gives no training signal."
          runbook: docs/clusters/runbook.md#groupsdropped
      - alert: RolloutMismatch
        expr: >-
          max by (job) (max_over_time(quorum_learner_rollout_mismatch_nats[10m])) > max by (job) (quorum_learner_rollout_mismatch_bound_nats)
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "Rollout and learner log-probs differ by {{ $value | printf `%.2f` }} nats"
          description: "More than learner.max_mismatch_nats: samples are trained on that the policy would not have drawn so. The learner's log names the worker."
          runbook: docs/clusters/runbook.md#rolloutmismatch
      - alert: RolloutOffPolicy
        expr: >-
          max by (job) (quorum_learner_rollout_kl_nats) > 0.015
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The sampler is {{ $value | printf `%.3f` }} nats per token from the learner's policy"
          description: "Above 0.015 nats per token, importance weights are no longer a small correction."
          runbook: docs/clusters/runbook.md#rolloutoffpolicy
      - alert: WorkerFlapping
        expr: >-
          max by (job) (changes(quorum_coordinator_workers{role="rollout_worker",state="ready"}[30m])) > 10
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The number of ready workers changed {{ $value }} times in half an hour"
          description: "Workers come and go; each loss costs the leases it held."
          runbook: docs/clusters/runbook.md#workerflapping
      - alert: RpcRejectedSpike
        expr: >-
          sum by (job, reason) (rate(quorum_coordinator_rpc_rejected_total[5m])) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} calls a second are refused ({{ $labels.reason }})"
          description: "Calls are refused before a handler runs."
          runbook: docs/clusters/runbook.md#rpcrejectedspike
      - alert: WeightSyncSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, le) (rate(quorum_weight_sync_duration_seconds_bucket[15m]))) > 60
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A version takes {{ $value | humanizeDuration }} until the last worker holds it"
          description: "Every step waits for this in synchronous mode."
          runbook: docs/clusters/runbook.md#weightsyncslow
