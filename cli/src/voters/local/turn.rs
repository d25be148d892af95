//! What a local voter is given when its turn comes.

use crate::voters::recorded::EarlierRun;
use crate::voters::setup::VotingSetup;
use quorum_data::Record;
use quorum_votes::ballot::{Ballot, Ballots};
use quorum_votes::inputs::RunInputs;
use std::path::PathBuf;

pub(in crate::voters) struct VoterTurn<'a> {
    pub inputs: &'a RunInputs,
    pub setup: &'a VotingSetup,
    /// The voter's position in the list of voters.
    pub index: usize,
    /// Whether another run needs the workers afterwards.
    pub keeps_workers: bool,
    /// The runs whose ballots may be reused.
    pub earlier_runs: &'a [EarlierRun],
    /// Each voter's ballots. They are empty for a voter whose turn has not come.
    pub ballots_so_far: &'a [Ballots],
}

impl VoterTurn<'_> {
    /// The directory of the voter's own run.
    pub(super) fn run_dir(&self) -> PathBuf {
        self.setup.work.join(format!("voter-{}", self.index + 1))
    }

    pub(super) fn has_choices(&self, record: &Record) -> bool {
        !self.inputs.choices(record).is_empty()
    }

    pub(super) fn other_ballots(&self, row: u64) -> impl Iterator<Item = &Ballot> {
        self.ballots_so_far.iter().filter_map(move |ballots| ballots.get(&row))
    }
}
