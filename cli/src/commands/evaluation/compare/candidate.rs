//! What the start model is compared with, and on which data.

use super::answers;
use super::options::CompareOptions;
use crate::models::checkpoint;
use crate::runs::digest::digest_json;
use crate::runs::scratch::make_eval_config;
use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use quorum_core::RunConfig;
use quorum_data::Dataset;
use quorum_preflight::prepare::known::MODEL_LABELLED;
use quorum_preflight::prepare::training_data;
use quorum_store::ledger::History;
use quorum_store::rundir::compared::Weights;
use quorum_store::viewing::may_have_the_same_rows;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::Path;

pub(super) enum Candidate {
    Checkpoint(Weights),
    /// By row.
    PseudoLabels(BTreeMap<u64, String>),
}

impl Candidate {
    /// Chooses a checkpoint, unless the run has none or the options ask for the pseudo-labels.
    pub fn choose(options: &CompareOptions, history: &History, pools: bool) -> anyhow::Result<Self> {
        let checkpoints = history.checkpoints();
        let wants_pseudo_labels = options.pseudo_labels || checkpoints.is_empty();
        if options.step.is_some() || !wants_pseudo_labels {
            let (row, _) = checkpoint::choose(&options.run_dir, history, options.step)?;
            return Ok(Self::Checkpoint(Weights::new(&row, checkpoint::recorded_digest(history, &row))));
        }

        let labels = answers::read_pseudo_labels(history, pools)?;
        let run = options.run_dir.display();
        let lacks = if checkpoints.is_empty() { "no checkpoint yet, and " } else { "" };
        ensure!(
            !labels.is_empty(),
            "run {run} has {lacks}no pseudo-labels; only a teacher (--recipe adapt, --choices or teacher.samples) \
             makes them before training, once it has answered everything"
        );
        Ok(Self::PseudoLabels(labels))
    }

    pub fn checkpoint(&self) -> Option<&Weights> {
        match self {
            Self::Checkpoint(weights) => Some(weights),
            Self::PseudoLabels(_) => None,
        }
    }

    /// The name of the comparison's directory.
    pub fn dir_name(&self) -> String {
        match self {
            Self::Checkpoint(weights) => format!("step-{:06}-{:.16}", weights.step, weights.weights_sha256),
            Self::PseudoLabels(labels) => format!("pseudo-labels-{}", digest_json(&json!(labels))),
        }
    }

    /// The name of the file with the candidate's answers.
    pub fn file_name(&self) -> &'static str {
        match self {
            Self::Checkpoint(_) => "trained.jsonl",
            Self::PseudoLabels(_) => "pseudo-labels.jsonl",
        }
    }

    /// The compared data, with its labels if it has any.
    pub fn open_data(&self, config: &RunConfig, history: &History, by_labels: bool) -> anyhow::Result<Dataset> {
        let opened = training_data(&make_eval_config(config, Path::new("")));
        if let Self::Checkpoint(_) = self {
            let mut data = opened.context("the held-out questions (--data)")?;
            if by_labels {
                data.find_labels().context("--by-labels")?;
                warn_of_model_labels(&data);
            }
            return Ok(data);
        }

        let moved = "if the training data has moved, give --set data.train=PATH";
        let mut data = opened.context(moved)?;
        let is_unchanged = may_have_the_same_rows(history, &data);
        ensure!(is_unchanged, "{} holds other questions or images than the run had; {moved}", config.data.train);
        if by_labels && !config.data.train_labels.is_empty() {
            data.attach_labels(config.data.train_labels.as_ref()).context("data.train_labels")?;
        } else if by_labels {
            data.label_by_folders().context("--by-labels")?;
            warn_of_model_labels(&data);
        }
        Ok(data)
    }
}

fn warn_of_model_labels(data: &Dataset) {
    let has_column = |name: &str| data.columns().iter().any(|column| column.name == name);
    if data.path().join(MODEL_LABELLED).exists() || has_column("source") && has_column("image_hash") {
        notify("warning: `quorum label` wrote these labels; unless you checked them all, the result is model-labelled");
    }
}
