# promtool test rules alerts_test.yml: every alert once firing and once silent.
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - name: LearnerStalled fires
    interval: 1m
    input_series:
      - series: 'quorum_learner_last_step_timestamp_seconds{job="quorum"}'
        values: '60x70'
    alert_rule_test:
      - eval_time: 60m
        alertname: LearnerStalled
        exp_alerts:
          - exp_labels:
              severity: critical
              job: quorum
            exp_annotations:
              summary: "No optimiser step for 59m 0s"
              description: "Steps remain, and none has finished for half an hour."
              runbook: docs/clusters/runbook.md#learnerstalled
  - name: LearnerStalled is silent
    interval: 1m
    input_series:
      - series: 'quorum_learner_last_step_timestamp_seconds{job="quorum"}'
        values: '0+60x70'
    alert_rule_test:
      - eval_time: 60m
        alertname: LearnerStalled
        exp_alerts: []
  - name: LearnerStalled is silent after the last step
    interval: 1m
    input_series:
      - series: 'quorum_learner_last_step_timestamp_seconds{job="quorum",role="learner"}'
        values: '60x70'
      - series: 'quorum_coordinator_steps_remaining{job="quorum",role="coordinator"}'
        values: '1 0x69'
    alert_rule_test:
      - eval_time: 60m
        alertname: LearnerStalled
        exp_alerts: []
  - name: LearnerLost fires
    # The learner is cut off at 5 s, and counts as lost from the scrape at 20 s on.
    interval: 5s
    input_series:
      - series: 'quorum_coordinator_workers{job="quorum",role="learner",state="lost"}'
        values: '0x3 1x20'
      - series: 'quorum_coordinator_steps_remaining{job="quorum",role="coordinator"}'
        values: '7x24'
    alert_rule_test:
      - eval_time: 45s
        alertname: LearnerLost
        exp_alerts:
          - exp_labels:
              severity: critical
              job: quorum
            exp_annotations:
              summary: "The coordinator has lost 1 of the learner's ranks"
              description: "The run is paused until the learner returns or is replaced. It waits at least for the learner's --reconnect-seconds."
              runbook: docs/clusters/runbook.md#learnerlost
  - name: LearnerLost is silent
    interval: 5s
    input_series:
      # One learner is back, one run has lost only a worker, and one has taken its last step.
      - series: 'quorum_coordinator_workers{job="back",role="learner",state="lost"}'
        values: '1x12 0x12'
      - series: 'quorum_coordinator_workers{job="worker",role="rollout_worker",state="lost"}'
        values: '1x24'
      - series: 'quorum_coordinator_workers{job="ended",role="learner",state="lost"}'
        values: '1x24'
      - series: 'quorum_coordinator_steps_remaining{job="ended",role="coordinator"}'
        values: '0x24'
    alert_rule_test:
      - eval_time: 2m
        alertname: LearnerLost
        exp_alerts: []
  - name: CoordinatorDown fires
    interval: 5s
    input_series:
      - series: 'quorum_coordinator_epoch{job="quorum",role="coordinator"}'
        values: '1x12 stale'
      - series: 'quorum_coordinator_steps_remaining{job="quorum",role="coordinator"}'
        values: '7x12 stale'
    alert_rule_test:
      - eval_time: 3m
        alertname: CoordinatorDown
        exp_alerts:
          - exp_labels:
              severity: critical
              job: quorum
            exp_annotations:
              summary: "The coordinator's page is gone and steps remain"
              description: "It was there within the last hour. Workers and learner wait for it for --reconnect-seconds, then end."
              runbook: docs/clusters/runbook.md#coordinatordown
  - name: CoordinatorDown is silent
    interval: 5s
    input_series:
      # One is up; another has ended after its last step.
      - series: 'quorum_coordinator_epoch{job="up",role="coordinator"}'
        values: '1x60'
      - series: 'quorum_coordinator_steps_remaining{job="up",role="coordinator"}'
        values: '7x60'
      - series: 'quorum_coordinator_epoch{job="ended",role="coordinator"}'
        values: '1x12 stale'
      - series: 'quorum_coordinator_steps_remaining{job="ended",role="coordinator"}'
        values: '7x10 0 0 stale'
    alert_rule_test:
      - eval_time: 3m
        alertname: CoordinatorDown
        exp_alerts: []
  - name: ScrapeTargetDown fires
    interval: 5s
    input_series:
      # One run has lost its only target. Another has a target for each process, and a worker's is down.
      - series: 'up{job="single",instance="head:7071",role="coordinator"}'
        values: '1x12 0x24'
      - series: 'quorum_coordinator_steps_remaining{job="single",instance="head:7071",role="coordinator"}'
        values: '7x12 stale'
      - series: 'up{job="several",instance="head:7071",role="coordinator"}'
        values: '1x36'
      - series: 'up{job="several",instance="gpu1:7072",role="rollout_worker"}'
        values: '0x36'
      - series: 'quorum_coordinator_steps_remaining{job="several",instance="head:7071",role="coordinator"}'
        values: '7x36'
    alert_rule_test:
      - eval_time: 3m
        alertname: ScrapeTargetDown
        exp_alerts:
          - exp_labels:
              severity: warning
              job: single
              instance: "head:7071"
              role: coordinator
            exp_annotations:
              summary: "Prometheus cannot scrape head:7071"
              description: "The run has steps left, and the panels and alerts that need this target have no data."
              runbook: docs/clusters/runbook.md#scrapetargetdown
          - exp_labels:
              severity: warning
              job: several
              instance: "gpu1:7072"
              role: rollout_worker
            exp_annotations:
              summary: "Prometheus cannot scrape gpu1:7072"
              description: "The run has steps left, and the panels and alerts that need this target have no data."
              runbook: docs/clusters/runbook.md#scrapetargetdown
  - name: ScrapeTargetDown is silent
    interval: 5s
    input_series:
      # A run that has ended after its last step.
      - series: 'up{job="ended",instance="head:7071"}'
        values: '1x12 0x24'
      - series: 'quorum_coordinator_steps_remaining{job="ended",instance="head:7071"}'
        values: '7x10 0 0 stale'
      # A run whose coordinator moved to another address and took the last step there.
      - series: 'up{job="moved",instance="gpu1:7072"}'
        values: '1x12 0x24'
      - series: 'quorum_coordinator_steps_remaining{job="moved",instance="old:7071"}'
        values: '7x4 stale'
      - series: 'quorum_coordinator_steps_remaining{job="moved",instance="new:7071"}'
        values: '_x6 7x4 0x25'
      # Another program's target.
      - series: 'up{job="node",instance="gpu1:9100"}'
        values: '0x36'
    alert_rule_test:
      - eval_time: 3m
        alertname: ScrapeTargetDown
        exp_alerts: []
  - name: NoReadyWorkers fires
    # Within the default cluster.join_seconds.
    interval: 5s
    input_series:
      - series: 'quorum_coordinator_workers{job="quorum",role="rollout_worker",state="ready"}'
        values: '0x20'
      - series: 'quorum_coordinator_workers{job="quorum",role="rollout_worker",state="lost"}'
        values: '2x20'
      - series: 'quorum_coordinator_prompts{job="quorum",state="ready"}'
        values: '9x20'
    alert_rule_test:
      - eval_time: 50s
        alertname: NoReadyWorkers
        exp_alerts:
          - exp_labels:
              severity: critical
              job: quorum
            exp_annotations:
              summary: "Prompts wait and no rollout worker is ready"
              description: "The run is paused until a worker joins. It fails after cluster.join_seconds, or a lost worker's --reconnect-seconds if that is longer."
              runbook: docs/clusters/runbook.md#noreadyworkers
  - name: NoReadyWorkers is silent
    interval: 1m
    input_series:
      - series: 'quorum_coordinator_workers{job="quorum",role="rollout_worker",state="ready"}'
        values: '0x20'
      - series: 'quorum_coordinator_prompts{job="quorum",state="ready"}'
        values: '0x20'
    alert_rule_test:
      - eval_time: 10m
        alertname: NoReadyWorkers
        exp_alerts: []
  - name: CheckpointTooOld fires
    interval: 1m
    input_series:
      - series: 'quorum_checkpoint_last_success_timestamp_seconds{job="quorum"}'
        values: '60x200'
      - series: 'quorum_learner_step{job="quorum"}'
        values: '0+1x200'
    alert_rule_test:
      - eval_time: 150m
        alertname: CheckpointTooOld
        exp_alerts:
          - exp_labels:
              severity: warning
              job: quorum
            exp_annotations:
              summary: "The newest checkpoint is too old, or there is none after 100 steps"
              description: "A crash now would replay many steps from the ledger; nothing is lost, but it takes as long as they took."
              runbook: docs/clusters/runbook.md#checkpointtooold
  - name: CheckpointTooOld is silent
    interval: 1m
    input_series:
      - series: 'quorum_checkpoint_last_success_timestamp_seconds{job="quorum"}'
        values: '0+60x200'
      - series: 'quorum_learner_step{job="quorum"}'
        values: '0+1x200'
    alert_rule_test:
      - eval_time: 150m
        alertname: CheckpointTooOld
        exp_alerts: []
  - name: CheckpointTooOld is silent after the last step
    interval: 1m
    input_series:
      - series: 'quorum_checkpoint_last_success_timestamp_seconds{job="quorum"}'
        values: '60x200'
      - series: 'quorum_learner_step{job="quorum"}'
        values: '120x200'
      - series: 'quorum_coordinator_steps_remaining{job="quorum"}'
        values: '0x200'
    alert_rule_test:
      - eval_time: 150m
        alertname: CheckpointTooOld
        exp_alerts: []
  - name: StalenessAtLimit fires
    interval: 1m
    input_series:
      - series: 'quorum_learner_staleness_steps_bucket{job="quorum",le="0"}'
        values: '0x60'
      - series: 'quorum_learner_staleness_steps_bucket{job="quorum",le="1"}'
        values: '0x60'
      - series: 'quorum_learner_staleness_steps_bucket{job="quorum",le="3"}'
        values: '0+1x60'
      - series: 'quorum_learner_staleness_steps_bucket{job="quorum",le="4"}'
        values: '0+2x60'
      - series: 'quorum_learner_staleness_steps_bucket{job="quorum",le="6"}'
        values: '0+80x60'
      - series: 'quorum_learner_staleness_steps_bucket{job="quorum",le="8"}'
        values: '0+100x60'
      - series: 'quorum_learner_staleness_steps_bucket{job="quorum",le="+Inf"}'
        values: '0+100x60'
    alert_rule_test:
      - eval_time: 40m
        alertname: StalenessAtLimit
        exp_alerts:
          - exp_labels:
              severity: warning
              job: quorum
            exp_annotations:
              summary: "1 % of the trained samples are 7.9 or more steps old"
              description: "Samples are as old as rollout.max_lag says. They are too far off-policy: 1 or 2 is enough to keep all processes busy."
              runbook: docs/clusters/runbook.md#stalenessatlimit
  - name: StalenessAtLimit is silent
    interval: 1m
    input_series:
      - series: 'quorum_learner_staleness_steps_bucket{job="quorum",le="0"}'
        values: '0+100x60'
      - series: 'quorum_learner_staleness_steps_bucket{job="quorum",le="1"}'
        values: '0+100x60'
      - series: 'quorum_learner_staleness_steps_bucket{job="quorum",le="3"}'
        values: '0+100x60'
      - series: 'quorum_learner_staleness_steps_bucket{job="quorum",le="4"}'
        values: '0+100x60'
      - series: 'quorum_learner_staleness_steps_bucket{job="quorum",le="6"}'
        values: '0+100x60'
      - series: 'quorum_learner_staleness_steps_bucket{job="quorum",le="8"}'
        values: '0+100x60'
      - series: 'quorum_learner_staleness_steps_bucket{job="quorum",le="+Inf"}'
        values: '0+100x60'
    alert_rule_test:
      - eval_time: 40m
        alertname: StalenessAtLimit
        exp_alerts: []
  - name: MajorityCollapse fires
    interval: 1m
    input_series:
      - series: 'quorum_vote_majority_fraction_sum{job="quorum"}'
        values: '0+99x70'
      - series: 'quorum_vote_majority_fraction_count{job="quorum"}'
        values: '0+100x70'
      - series: 'quorum_vote_entropy_nats_sum{job="quorum"}'
        values: '0+2x70'
      - series: 'quorum_vote_entropy_nats_count{job="quorum"}'
        values: '0+100x70'
    alert_rule_test:
      - eval_time: 60m
        alertname: MajorityCollapse
        exp_alerts:
          - exp_labels:
              severity: warning
              job: quorum
            exp_annotations:
              summary: "Groups agree to 99%: the votes may have collapsed"
              description: "Nearly every group gives one answer. With held-out accuracy rising this is success; with accuracy flat or falling it is collapse."
              runbook: docs/clusters/runbook.md#majoritycollapse
  - name: MajorityCollapse is silent
    interval: 1m
    input_series:
      - series: 'quorum_vote_majority_fraction_sum{job="labelling",dataset="teacher"}'
        values: '0+99x70'
      - series: 'quorum_vote_majority_fraction_count{job="labelling",dataset="teacher"}'
        values: '0+100x70'
      - series: 'quorum_vote_entropy_nats_sum{job="labelling",dataset="teacher"}'
        values: '0+2x70'
      - series: 'quorum_vote_entropy_nats_count{job="labelling",dataset="teacher"}'
        values: '0+100x70'
      - series: 'quorum_vote_majority_fraction_sum{job="self-training",dataset="train"}'
        values: '0+99x70'
      - series: 'quorum_vote_majority_fraction_count{job="self-training",dataset="train"}'
        values: '0+100x70'
      - series: 'quorum_vote_entropy_nats_sum{job="self-training",dataset="train"}'
        values: '0+2x70'
      - series: 'quorum_vote_entropy_nats_count{job="self-training",dataset="train"}'
        values: '0+100x70'
      - series: 'quorum_reward_value_count{job="self-training",source="pseudo_label"}'
        values: '0+100x70'
      - series: 'quorum_vote_majority_fraction_sum{job="quorum"}'
        values: '0+60x70'
      - series: 'quorum_vote_majority_fraction_count{job="quorum"}'
        values: '0+100x70'
      - series: 'quorum_vote_entropy_nats_sum{job="quorum"}'
        values: '0+80x70'
      - series: 'quorum_vote_entropy_nats_count{job="quorum"}'
        values: '0+100x70'
    alert_rule_test:
      - eval_time: 60m
        alertname: MajorityCollapse
        exp_alerts: []
  - name: RewardZeroVarianceHigh fires
    interval: 1m
    input_series:
      - series: 'quorum_reward_zero_variance_groups_ratio{job="quorum"}'
        values: '0.95x70'
    alert_rule_test:
      - eval_time: 60m
        alertname: RewardZeroVarianceHigh
        exp_alerts:
          - exp_labels:
              severity: warning
              job: quorum
            exp_annotations:
              summary: "95% of the groups teach nothing"
              description: "All samples of a group have the same reward, so its advantages are 0."
              runbook: docs/clusters/runbook.md#rewardzerovariancehigh
  - name: RewardZeroVarianceHigh is silent
    interval: 1m
    input_series:
      - series: 'quorum_reward_zero_variance_groups_ratio{job="quorum"}'
        values: '0.95x20 0.3x50'
    alert_rule_test:
      - eval_time: 60m
        alertname: RewardZeroVarianceHigh
        exp_alerts: []
  - name: KLTooHigh fires
    interval: 1m
    input_series:
      - series: 'quorum_learner_kl_nats{job="quorum",against="reference"}'
        values: '0.8x30'
    alert_rule_test:
      - eval_time: 20m
        alertname: KLTooHigh
        exp_alerts:
          - exp_labels:
              severity: warning
              job: quorum
            exp_annotations:
              summary: "The policy is 0.80 nats per token away from the reference"
              description: "The policy drifts far from where it began."
              runbook: docs/clusters/runbook.md#kltoohigh
  - name: KLTooHigh is silent
    interval: 1m
    input_series:
      - series: 'quorum_learner_kl_nats{job="quorum",against="reference"}'
        values: '0.01x18 0.8x12'
    alert_rule_test:
      - eval_time: 20m
        alertname: KLTooHigh
        exp_alerts: []
  - name: NonFinite fires
    interval: 1m
    input_series:
      - series: 'quorum_learner_nonfinite_total{job="quorum",where="gradient"}'
        values: '0x15 1x20'
    alert_rule_test:
      - eval_time: 20m
        alertname: NonFinite
        exp_alerts:
          - exp_labels:
              severity: critical
              job: quorum
            exp_annotations:
              summary: "Gradient batches were skipped: not finite"
              description: "A loss or a gradient held NaN or infinity; the batch changed nothing."
              runbook: docs/clusters/runbook.md#nonfinite
  - name: NonFinite is silent
    interval: 1m
    input_series:
      - series: 'quorum_learner_nonfinite_total{job="quorum",where="gradient"}'
        values: '1x30'
    alert_rule_test:
      - eval_time: 20m
        alertname: NonFinite
        exp_alerts: []
  - name: SentinelTripped fires
    interval: 1m
    input_series:
      - series: 'quorum_coordinator_sentinel_trips_total{job="quorum",rule="one_answer"}'
        values: '0x15 1x20'
    alert_rule_test:
      - eval_time: 20m
        alertname: SentinelTripped
        exp_alerts:
          - exp_labels:
              severity: critical
              job: quorum
            exp_annotations:
              summary: "The run collapses or cannot learn"
              description: "The verdict was collapsing or failing for sentinel.patience steps, one after the other."
              runbook: docs/clusters/runbook.md#sentineltripped
  - name: SentinelTripped is silent
    interval: 1m
    input_series:
      - series: 'quorum_coordinator_sentinel_trips_total{job="quorum",rule="one_answer"}'
        values: '1x30'
    alert_rule_test:
      - eval_time: 20m
        alertname: SentinelTripped
        exp_alerts: []
  - name: ModelDrifted fires
    interval: 1m
    input_series:
      - series: 'quorum_drift_lost_ratio{job="quorum"}'
        values: '0.4x10'
      - series: 'quorum_drift_detected{job="quorum"}'
        values: '1x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: ModelDrifted
        exp_alerts:
          - exp_labels:
              severity: critical
              job: quorum
            exp_annotations:
              summary: "The policy has lost 40% of the start model's clear answers"
              description: "The model has probably become worse."
              runbook: docs/clusters/runbook.md#modeldrifted
  - name: ModelDrifted is silent
    interval: 1m
    input_series:
      - series: 'quorum_drift_lost_ratio{job="quorum"}'
        values: '0.22x10'
      - series: 'quorum_drift_detected{job="quorum"}'
        values: '0x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: ModelDrifted
        exp_alerts: []
  - name: UnparsedAnswersHigh fires
    interval: 1m
    input_series:
      - series: 'quorum_vote_unparsed_answers_total{job="quorum",dataset="train"}'
        values: '0+80x70'
      - series: 'quorum_reward_value_count{job="quorum",source="majority"}'
        values: '0+100x70'
    alert_rule_test:
      - eval_time: 60m
        alertname: UnparsedAnswersHigh
        exp_alerts:
          - exp_labels:
              severity: warning
              job: quorum
            exp_annotations:
              summary: "80% of the completions have no answer that can be read"
              description: "Missing answers never vote and are never rewarded, so most of the sampling is wasted."
              runbook: docs/clusters/runbook.md#unparsedanswershigh
  - name: UnparsedAnswersHigh is silent
    interval: 1m
    input_series:
      - series: 'quorum_vote_unparsed_answers_total{job="quorum",dataset="train"}'
        values: '0+10x70'
      - series: 'quorum_reward_value_count{job="quorum",source="majority"}'
        values: '0+100x70'
    alert_rule_test:
      - eval_time: 60m
        alertname: UnparsedAnswersHigh
        exp_alerts: []
  - name: ResponsesCutOff fires
    interval: 1m
    input_series:
      - series: 'quorum_rollout_completions_total{job="quorum",finish_reason="length",instance="w0"}'
        values: '0+60x60'
      - series: 'quorum_rollout_completions_total{job="quorum",finish_reason="stop",instance="w0"}'
        values: '0+20x60'
    alert_rule_test:
      - eval_time: 40m
        alertname: ResponsesCutOff
        exp_alerts:
          - exp_labels:
              severity: warning
              job: quorum
            exp_annotations:
              summary: "75% of the completions are truncated"
              description: "They reach rollout.max_new_tokens before their end; most have no answer then."
              runbook: docs/clusters/runbook.md#responsescutoff
  - name: ResponsesCutOff is silent
    interval: 1m
    input_series:
      - series: 'quorum_rollout_completions_total{job="quorum",finish_reason="length",instance="w0"}'
        values: '0+20x60'
      - series: 'quorum_rollout_completions_total{job="quorum",finish_reason="stop",instance="w0"}'
        values: '0+60x60'
    alert_rule_test:
      - eval_time: 40m
        alertname: ResponsesCutOff
        exp_alerts: []
  - name: GroupsDropped fires
    interval: 1m
    input_series:
      - series: 'quorum_vote_groups_total{job="quorum",dataset="train",outcome="used"}'
        values: '0+20x60'
      - series: 'quorum_vote_groups_total{job="quorum",dataset="train",outcome="no_majority"}'
        values: '0+30x60'
      - series: 'quorum_vote_groups_total{job="quorum",dataset="train",outcome="tie"}'
        values: '0+30x60'
    alert_rule_test:
      - eval_time: 40m
        alertname: GroupsDropped
        exp_alerts:
          - exp_labels:
              severity: warning
              job: quorum
            exp_annotations:
              summary: "75% of the groups are dropped"
              description: "Too few answers, a tie, or less agreement than vote.band_low: the group is sampled but gives no training signal."
              runbook: docs/clusters/runbook.md#groupsdropped
  - name: GroupsDropped is silent
    interval: 1m
    input_series:
      # Groups above the band have agreed: that is not this.
      - series: 'quorum_vote_groups_total{job="quorum",dataset="train",outcome="used"}'
        values: '0+20x60'
      - series: 'quorum_vote_groups_total{job="quorum",dataset="train",outcome="above_band"}'
        values: '0+60x60'
      - series: 'quorum_vote_groups_total{job="quorum",dataset="train",outcome="below_threshold"}'
        values: '0+20x60'
    alert_rule_test:
      - eval_time: 40m
        alertname: GroupsDropped
        exp_alerts: []
  - name: RolloutMismatch fires
    interval: 1m
    input_series:
      - series: 'quorum_learner_rollout_mismatch_nats{job="quorum",role="learner"}'
        values: '0x5 184 NaN NaN 0x20'
      - series: 'quorum_learner_rollout_mismatch_bound_nats{job="quorum",role="learner"}'
        values: '1x30'
    alert_rule_test:
      - eval_time: 10m
        alertname: RolloutMismatch
        exp_alerts:
          - exp_labels:
              severity: critical
              job: quorum
            exp_annotations:
              summary: "Rollout and learner log-probs differ by 184.00 nats"
              description: "More than learner.max_mismatch_nats: samples are trained on that the policy would not have drawn so. The learner's log names the worker."
              runbook: docs/clusters/runbook.md#rolloutmismatch
  - name: RolloutMismatch is silent
    interval: 1m
    input_series:
      # Within the bound; and a step that compared nothing.
      - series: 'quorum_learner_rollout_mismatch_nats{job="quorum",role="learner"}'
        values: '0.4x5 NaN 0.4x20'
      - series: 'quorum_learner_rollout_mismatch_bound_nats{job="quorum",role="learner"}'
        values: '1x30'
    alert_rule_test:
      - eval_time: 10m
        alertname: RolloutMismatch
        exp_alerts: []
  - name: RolloutOffPolicy fires
    interval: 1m
    input_series:
      - series: 'quorum_learner_rollout_kl_nats{job="quorum",role="learner"}'
        values: '0.016x20'
    alert_rule_test:
      - eval_time: 10m
        alertname: RolloutOffPolicy
        exp_alerts:
          - exp_labels:
              severity: warning
              job: quorum
            exp_annotations:
              summary: "The sampler is 0.016 nats per token from the learner's policy"
              description: "Above 0.015 nats per token, importance weights are no longer a small correction."
              runbook: docs/clusters/runbook.md#rolloutoffpolicy
  - name: RolloutOffPolicy is silent
    interval: 1m
    input_series:
      - series: 'quorum_learner_rollout_kl_nats{job="quorum",role="learner"}'
        values: '0.014x20'
    alert_rule_test:
      - eval_time: 10m
        alertname: RolloutOffPolicy
        exp_alerts: []
  - name: WorkerFlapping fires
    interval: 1m
    input_series:
      - series: 'quorum_coordinator_workers{job="quorum",role="rollout_worker",state="ready"}'
        values: '4 3 4 3 4 3 4 3 4 3 4 3 4 3 4 3 4 3 4 3 4 3 4 3 4 3 4 3 4 3 4 3 4 3 4 3 4 3 4 3 4 3 4 3 4 3 4 3 4 3'
    alert_rule_test:
      - eval_time: 40m
        alertname: WorkerFlapping
        exp_alerts:
          - exp_labels:
              severity: warning
              job: quorum
            exp_annotations:
              summary: "The number of ready workers changed 30 times in half an hour"
              description: "Workers come and go; each loss costs the leases it held."
              runbook: docs/clusters/runbook.md#workerflapping
  - name: WorkerFlapping is silent
    interval: 1m
    input_series:
      - series: 'quorum_coordinator_workers{job="quorum",role="rollout_worker",state="ready"}'
        values: '4x20 8x20'
    alert_rule_test:
      - eval_time: 40m
        alertname: WorkerFlapping
        exp_alerts: []
  - name: RpcRejectedSpike fires
    interval: 1m
    input_series:
      - series: 'quorum_coordinator_rpc_rejected_total{job="quorum",reason="unauthenticated"}'
        values: '0+120x30'
    alert_rule_test:
      - eval_time: 20m
        alertname: RpcRejectedSpike
        exp_alerts:
          - exp_labels:
              severity: warning
              job: quorum
              reason: unauthenticated
            exp_annotations:
              summary: "2 calls a second are refused (unauthenticated)"
              description: "Calls are refused before a handler runs."
              runbook: docs/clusters/runbook.md#rpcrejectedspike
  - name: RpcRejectedSpike is silent
    interval: 1m
    input_series:
      - series: 'quorum_coordinator_rpc_rejected_total{job="quorum",reason="unauthenticated"}'
        values: '0+6x30'
    alert_rule_test:
      - eval_time: 20m
        alertname: RpcRejectedSpike
        exp_alerts: []
  - name: WeightSyncSlow fires
    interval: 1m
    input_series:
      - series: 'quorum_weight_sync_duration_seconds_bucket{job="quorum",le="30"}'
        values: '0x70'
      - series: 'quorum_weight_sync_duration_seconds_bucket{job="quorum",le="60"}'
        values: '0x70'
      - series: 'quorum_weight_sync_duration_seconds_bucket{job="quorum",le="150"}'
        values: '0+100x70'
      - series: 'quorum_weight_sync_duration_seconds_bucket{job="quorum",le="+Inf"}'
        values: '0+100x70'
    alert_rule_test:
      - eval_time: 60m
        alertname: WeightSyncSlow
        exp_alerts:
          - exp_labels:
              severity: warning
              job: quorum
            exp_annotations:
              summary: "A version takes 2m 29s until the last worker holds it"
              description: "Every step waits for this in synchronous mode."
              runbook: docs/clusters/runbook.md#weightsyncslow
  - name: WeightSyncSlow is silent
    interval: 1m
    input_series:
      - series: 'quorum_weight_sync_duration_seconds_bucket{job="quorum",le="0.1"}'
        values: '0+100x70'
      - series: 'quorum_weight_sync_duration_seconds_bucket{job="quorum",le="60"}'
        values: '0+100x70'
      - series: 'quorum_weight_sync_duration_seconds_bucket{job="quorum",le="150"}'
        values: '0+100x70'
      - series: 'quorum_weight_sync_duration_seconds_bucket{job="quorum",le="+Inf"}'
        values: '0+100x70'
    alert_rule_test:
      - eval_time: 60m
        alertname: WeightSyncSlow
        exp_alerts: []
