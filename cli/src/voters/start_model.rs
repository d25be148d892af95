//! Asks a run's start model for each field on its own, as `label` does.

use super::ballots::find_ballot;
use super::local::{LocalVoter, VoterTurn};
use super::setup::VotingSetup;
use crate::options::RunOptions;
use crate::runs::scratch::make_eval_config;
use anyhow::Context;
use quorum_core::fusion::voter::Voter;
use quorum_core::{RunConfig, vote};
use quorum_data::Dataset;
use quorum_votes::inputs::{Model, RunInputs};
use quorum_votes::pool::pooled_and_fused;
use quorum_votes::teacher_answer::TeacherAnswer;
use std::collections::HashMap;
use std::path::Path;

/// The greedy label of each of the `cells` that gets one. Asking again in the same `work` resumes.
pub(crate) fn read_cells(
    run: &RunConfig,
    cells: Dataset,
    options: &RunOptions,
    work: &Path,
) -> anyhow::Result<HashMap<u64, String>> {
    let mut config = make_eval_config(run, work);
    config.teacher.voters = vec![std::mem::take(&mut config.model.path)];
    config.teacher.scores = options.engine_url.is_empty();
    config.teacher.max_new_tokens = cells.schema().context("the data has no schema")?.max_field_tokens() as u32;
    let voter = Voter::all(&config).map_err(anyhow::Error::msg)?.pop().context("the run has no start model")?;
    let model = LocalVoter::open(&Voter { is_start: true, ..voter }, &config, options)?;

    let inputs = RunInputs::new(config, String::new(), cells, None, Model::default());
    let setup =
        VotingSetup { work: work.to_owned(), parent_dir: work.to_owned(), trains: false, options: options.clone() };
    let turn = VoterTurn {
        inputs: &inputs,
        setup: &setup,
        index: 0,
        keeps_workers: false,
        earlier_runs: &[],
        ballots_so_far: &[],
    };
    let records = Vec::from_iter(inputs.train().records());
    let (ballots, _) = model.vote(&turn, &records)?;

    // Fusing its ballots alone reads each number and date in the format of its column.
    let blank = TeacherAnswer::from_vote(vote::vote(&[], &inputs.config.vote));
    let mut answered = Vec::new();
    for record in records {
        answered.push((record.row, TeacherAnswer { ballots: vec![find_ballot(&ballots, record)], ..blank.clone() }));
    }
    let labels = pooled_and_fused(&inputs, &inputs.config, &answered)?.labels;
    Ok(labels.iter().filter_map(|(cell, label)| Some((*cell, label.answer()?.to_owned()))).collect())
}
