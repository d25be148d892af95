//! A voter on Quorum's own workers: a sample-only run of its own, whose ledger holds the ballots.

mod ask;
mod digest;
mod model;
mod turn;
mod unfinished;

pub(super) use model::LocalVoter;
pub(super) use turn::VoterTurn;

use super::captions;
use crate::show::stages;
use digest::digest;
use quorum_cluster::logging::notify;
use quorum_core::text::count;
use quorum_core::{RunConfig, shell};
use quorum_data::Record;
use quorum_model::Checkpoint;
use quorum_preflight::prepare::stored_run::VoterKey;
use quorum_votes::ballot::{Ballot, Ballots, Proposals};
use quorum_votes::speller::caption;

impl LocalVoter {
    /// Returns the ballots for `records`, and what they depend on. The model is asked only about rows that it has not
    /// answered before.
    pub fn vote(&self, turn: &VoterTurn, records: &[&Record]) -> anyhow::Result<(Ballots, VoterKey)> {
        let name = &self.voter.name;
        let mut config = self.make_config(&turn.inputs.config, &turn.run_dir());
        let mut key = VoterKey { weights: Some(self.files.digest.clone()), proposals: None };

        let mut records = records.to_vec();
        records.retain(|record| self.can_answer(record));
        if records.is_empty() {
            notify(&format!("{name} does not vote: it only chooses among listed answers, and no field has an `enum`"));
            return Ok((Ballots::new(), key));
        }
        if self.is_contrastive {
            captions::announce_options(name, turn.inputs, &records)?;
        }

        let proposals = self.collect_proposals(turn, &records)?;
        let proposed = proposals.lists();
        if proposed.len() > 1 {
            let answers = count(proposed.len() as u64, "answer");
            notify(&format!("{name} chooses among the {answers} that the others proposed"));
            captions::announce(name, &config, &proposed)?;
            key.proposals = Some(digest(&proposed));
            config.data.choices = proposed;
            records.retain(|record| !self.needs_proposals(turn, record) || has_own_proposal(turn, &proposals, record));
        } else {
            records.retain(|record| !self.needs_proposals(turn, record));
        }
        if records.is_empty() {
            notify(&format!("{name} does not vote: the others proposed fewer than two answers; give --choices FILE"));
        }

        let mut ballots = self.reuse_ballots(turn, &records, &key)?;
        records.retain(|record| !ballots.contains_key(&record.row));
        let mut new_ballots = self.ask(turn, &records, config, !ballots.is_empty())?;
        for record in records {
            let mut ballot = new_ballots
                .remove(&record.row)
                .unwrap_or_else(|| Ballot::abstention("it cannot take this row's images or prompt"));
            if self.needs_proposals(turn, record) {
                ballot = proposals.restricted(record, ballot);
            }
            ballots.insert(record.row, ballot);
        }
        Ok((ballots, key))
    }

    /// Of a schema's fields, a contrastive model can answer only the enumerations.
    fn can_answer(&self, record: &Record) -> bool {
        match &record.field {
            Some(question) if self.is_contrastive => question.is_enumeration(),
            _ => true,
        }
    }

    /// On a row without choices, a contrastive model chooses among the other voters' answers.
    fn needs_proposals(&self, turn: &VoterTurn, record: &Record) -> bool {
        self.is_contrastive && !turn.has_choices(record)
    }

    /// Collects the other voters' answers to the rows that need proposals, as far as they fit into a caption.
    fn collect_proposals<'a>(&self, turn: &'a VoterTurn, records: &[&'a Record]) -> anyhow::Result<Proposals<'a>> {
        let mut ballots = Vec::new();
        for &record in records {
            if self.needs_proposals(turn, record) {
                ballots.extend(turn.other_ballots(record.row).map(|ballot| (record, ballot)));
            }
        }

        let has_answers = ballots.iter().any(|(_, ballot)| !ballot.answers.is_empty());
        let mut proposals = Proposals::from_ballots(turn.inputs, ballots.into_iter());
        if has_answers {
            // The tokenizer can take 400 MB, so it is read again rather than kept while the other voters run.
            let processor = Checkpoint::open_cached(&self.files.dir, &turn.inputs.config.cache)?.processor;
            let template = &turn.inputs.config.teacher.caption;
            proposals.retain(|name| caption(template, name, &processor).is_ok());
        }
        Ok(proposals)
    }

    /// Returns the ballots that the same weights gave these records under the same settings in earlier runs.
    fn reuse_ballots(&self, turn: &VoterTurn, records: &[&Record], key: &VoterKey) -> anyhow::Result<Ballots> {
        let mut ballots = Ballots::new();
        let mut obstacle = None;
        for earlier in turn.earlier_runs {
            let run = &earlier.run;
            let Some(index) = run.find_model(&self.voter.source, &self.files) else {
                if run.had_voter(&self.voter.source) {
                    obstacle = Some(format!("its files have changed since {}", shell::path(&run.dir)));
                }
                continue;
            };
            if self.digest_without_band(&run.config) != self.digest_without_band(&turn.inputs.config) {
                obstacle = Some(format!("{} asked it with other settings", shell::path(&run.dir)));
                continue;
            }

            let earlier_proposals = run.voter_key(index).and_then(|earlier_key| earlier_key.proposals);
            let has_same_proposals = earlier_proposals == key.proposals;
            let mut stored = earlier.read_ballots(index)?;
            for record in records {
                let had_same_choices = has_same_proposals || turn.has_choices(record);
                if had_same_choices && let Some(ballot) = stored.remove(&record.row) {
                    ballots.entry(record.row).or_insert(ballot);
                }
            }
        }

        if !ballots.is_empty() {
            let kept = count(ballots.len() as u64, turn.inputs.train().row_noun());
            stages::announce(&format!("{} keeps its answers to {kept}", self.voter.name));
        } else if let Some(obstacle) = obstacle {
            notify(&format!("{} answers again, as {obstacle}", self.voter.name));
        }
        Ok(ballots)
    }

    /// The band of agreement only selects among the labels, so a ballot does not depend on it.
    fn digest_without_band(&self, config: &RunConfig) -> String {
        let mut config = config.clone();
        config.vote.band_low = 0.0;
        config.vote.band_high = 1.0;
        self.digest_settings(&config)
    }
}

/// Whether an answer to this very row is among the proposals. If not, the voter could only pick other rows' answers.
fn has_own_proposal(turn: &VoterTurn, proposals: &Proposals, record: &Record) -> bool {
    let mut answers = turn.other_ballots(record.row).filter_map(Ballot::answer);
    answers.any(|answer| proposals.has(record, answer))
}
