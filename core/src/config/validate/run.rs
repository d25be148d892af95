//! Validates a run's length, mirror, evaluations, checkpoints and sentinel.

use super::Need;
use crate::config::{OnTrip, RunConfig};

pub(super) fn check_run(config: &RunConfig, need: &mut Need) {
    need(
        config.run.mirror.is_empty()
            || config.run.mirror.strip_prefix("s3://").is_some_and(|rest| !rest.starts_with('/') && !rest.is_empty()),
        "run.mirror must be s3://BUCKET/PREFIX, or empty",
    );
    need(
        (0.0..=1e6).contains(&config.run.epochs),
        "run.epochs must be between 0 and 1,000,000; 0 leaves the length to run.steps",
    );
    for tracker in &config.run.report_to {
        need(
            ["wandb", "mlflow"].contains(&tracker.as_str()),
            &format!(
                "run.report_to (--report-to) takes wandb and mlflow, not `{tracker}`; every run writes TensorBoard's \
                 files, and --exec-on-step reaches other trackers"
            ),
        );
    }
    let lengths = config.run.extended_from.iter().chain([&config.run.steps]);
    need(
        config.run.extended_from.first() != Some(&0) && lengths.is_sorted_by(|a, b| a < b),
        "run.extended_from must rise and end below run.steps; `quorum extend RUN_DIR --steps N` writes it",
    );
}

pub(super) fn check_evaluation(config: &RunConfig, need: &mut Need) {
    need(config.eval.samples > 0, "eval.samples must be at least 1");
    need(
        config.eval.temperature > 0.0 && config.eval.cool_temperature > 0.0,
        "eval.temperature and eval.cool_temperature must be above 0",
    );
}

pub(super) fn check_checkpoints(config: &RunConfig, need: &mut Need) {
    need(config.checkpoint.every > 0, "checkpoint.every must be at least 1");
    need(
        config.checkpoint.keep >= 2,
        "checkpoint.keep must be at least 2, so that one valid checkpoint is left if the newest is damaged",
    );
    need(
        config.checkpoint.every == 0 || config.checkpoint.keep_every.is_multiple_of(config.checkpoint.every),
        "checkpoint.keep_every must be a multiple of checkpoint.every: other steps have no checkpoint; 0 switches it \
         off",
    );
}

pub(super) fn check_sentinel(config: &RunConfig, need: &mut Need) {
    if config.sentinel.on_trip == OnTrip::Rollback {
        need(
            !config.teacher.votes() || (config.teacher.every == 0 && config.run.extended_from.is_empty()),
            "sentinel.on_trip = \"rollback\" cannot take back what a collapsed teacher has answered: choose \"stop\", \
             or teacher.every = 0 in a run that is not extended",
        );
        need(
            config.run.mirror.is_empty(),
            "sentinel.on_trip = \"rollback\" needs older checkpoints, which the copies in run.mirror lack: choose \
             \"stop\"",
        );
    }
    need(config.sentinel.patience > 0, "sentinel.patience must be at least 1");
}
