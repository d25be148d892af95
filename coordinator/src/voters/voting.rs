//! Opens the voters, and asks each in turn.

use super::ballots::{summarize_ballots, take_ballot};
use super::endpoint::Endpoint;
use super::local::{Local, Turn};
use super::setup::VotingSetup;
use super::{file, recorded};
use crate::options::RunOptions;
use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use quorum_core::fusion::voter::{self, Voter};
use quorum_core::{RunConfig, vote};
use quorum_data::Record;
use quorum_labels::ballot::Ballots;
use quorum_labels::inputs::RunInputs;
use quorum_labels::teacher_answer::TeacherAnswer;
use quorum_preflight::prepare::file_of;
use quorum_preflight::prepare::stored_run::{VoterKey, json_write};
use quorum_store::ledger::{Ledger, VOTER_KEYS, Write};
use quorum_store::rundir::LEDGER;
use std::path::Path;
use std::time::Instant;

/// Voter kinds in polling order: fast or failure-prone ones first, and contrastive models last, because they need the
/// others' answers.
enum VoterKind {
    File,
    Run,
    Endpoint(Box<Endpoint>),
    Local(Box<Local>),
}

impl VoterKind {
    fn turn(&self) -> usize {
        match self {
            Self::File | Self::Run => 0,
            Self::Endpoint(_) => 1,
            Self::Local(model) => 2 + usize::from(model.is_contrastive()),
        }
    }
}

/// Voters that were found, fetched and checked.
pub(crate) struct Voters {
    voters: Vec<(Voter, VoterKind)>,
}

/// What the voters have answered.
pub(crate) struct Votes {
    /// One for each record, with every voter's ballot.
    pub answers: Vec<TeacherAnswer>,
    /// Stores whose ballots they are.
    pub voter_keys: Write,
}

impl Voters {
    /// Opens all voters up front, so that an unusable one fails before the others have answered.
    pub fn open(config: &RunConfig, options: &RunOptions) -> anyhow::Result<Self> {
        let voters = Voter::all(config).map_err(anyhow::Error::msg)?;
        let kind = |voter: &Voter| {
            let path = Path::new(file_of(&voter.source));
            Ok::<_, anyhow::Error>(match voter::endpoint(&voter.source) {
                Some((url, model)) => VoterKind::Endpoint(Box::new(Endpoint::new(url, model, config)?)),
                None if path.is_file() => VoterKind::File,
                None if path.join(LEDGER).is_file() && Ledger::begun(&path.join(LEDGER))? => VoterKind::Run,
                None => VoterKind::Local(Box::new(Local::open(voter, config, options)?)),
            })
        };
        let kinds = voters.iter().map(kind).collect::<Result<Vec<_>, _>>()?;
        Ok(Self { voters: voters.into_iter().zip(kinds).collect() })
    }

    /// Whether all voters only match images to captions.
    pub fn is_contrastive(&self) -> bool {
        self.voters.iter().all(|(_, kind)| matches!(kind, VoterKind::Local(model) if model.is_contrastive()))
    }

    /// Asks each voter about the records that it has not answered before.
    pub fn collect_votes(&self, inputs: &RunInputs, records: &[&Record], setup: &VotingSetup) -> anyhow::Result<Votes> {
        let mut turns = Vec::from_iter(0..self.voters.len());
        turns.sort_by_key(|&v| self.voters[v].1.turn());
        let is_captioned = |record: &&Record| match &record.field {
            Some(question) => question.is_enumeration(),
            None => !inputs.choices(record).is_empty(),
        };
        ensure!(
            !self.is_contrastive() || records.iter().any(is_captioned),
            "a contrastive model only chooses among answers: give --choices FILE, or a VLM as another --voter to \
             propose them"
        );
        let mut all = vec![Ballots::new(); self.voters.len()];
        let mut keys = vec![VoterKey::default(); self.voters.len()];
        let has_models = self.voters.iter().any(|(_, kind)| matches!(kind, VoterKind::Local(_)));
        let earlier = if has_models { recorded::Earlier::open_all(inputs, !setup.trains)? } else { Vec::new() };
        for &index in &turns {
            let (voter, kind) = &self.voters[index];
            let began = Instant::now();
            let ballots = match kind {
                VoterKind::File => file::read_ballots(&voter.source, inputs),
                VoterKind::Run => recorded::read_run(Path::new(&voter.source), inputs),
                VoterKind::Endpoint(endpoint) => endpoint.ballots(inputs, records, &setup.work),
                VoterKind::Local(model) => {
                    let is_followed = setup.trains || turns.last() != Some(&index);
                    let turn = Turn { inputs, setup, index, is_followed, earlier: &earlier, others: &all };
                    model.vote(&turn, records).map(|(ballots, key)| {
                        keys[index] = key;
                        ballots
                    })
                }
            };
            let about = || format!("voter {}", voter.name);
            all[index] = ballots.with_context(about)?;
            notify(&format!(
                "{} {}",
                voter.name,
                summarize_ballots(&all[index], inputs, records, began).with_context(about)?
            ));
        }
        quorum_preflight::prepare::known::check_for_slips(inputs, &all)?;
        let teacher_answer = |record: &&Record| TeacherAnswer {
            ballots: all.iter_mut().map(|ballots| take_ballot(ballots, record)).collect(),
            ..TeacherAnswer::from_vote(vote::vote(&[], &inputs.config.vote))
        };
        Ok(Votes { answers: records.iter().map(teacher_answer).collect(), voter_keys: json_write(VOTER_KEYS, &keys)? })
    }
}
