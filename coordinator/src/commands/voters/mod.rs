//! Collects each voter's ballots in turn. Answers are saved, so the same command resumes.

mod captions;
mod endpoint;
mod file;
mod local;
mod recorded;
mod stored;
pub(super) mod train;

use super::options::RunOptions;
use anyhow::{Context, ensure};
use endpoint::Endpoint;
use local::Local;
use quorum_cluster::logging::notify;
use quorum_core::fusion::voter::{self, Voter};
use quorum_core::text::{count, duration};
use quorum_core::{RunConfig, vote};
use quorum_data::Record;
use quorum_labels::ballot::{Ballot, Ballots};
use quorum_labels::inputs::RunInputs;
use quorum_labels::teacher_answer::TeacherAnswer;
use quorum_preflight::prepare::file_of;
use quorum_store::ledger::Ledger;
use quorum_store::rundir::LEDGER;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// Voter kinds in polling order: fast or failure-prone ones first, and contrastive models last, because they need the others' answers.
enum Kind {
    File,
    Run,
    Endpoint(Endpoint),
    Local(Box<Local>),
}

impl Kind {
    fn turn(&self) -> usize {
        match self {
            Self::File | Self::Run => 0,
            Self::Endpoint(_) => 1,
            Self::Local(model) => 2 + usize::from(model.is_contrastive()),
        }
    }
}

/// Voters that were found, fetched and checked.
pub(super) struct Panel {
    voters: Vec<(Voter, Kind)>,
}

/// The directories and worker settings for the voters' runs.
pub(super) struct VotingSetup {
    /// Directory for unfinished work.
    pub work: PathBuf,
    /// The parent run's directory, where members look for the coordinator's address.
    pub within: PathBuf,
    /// Whether the workers are needed after the last voter.
    pub trains: bool,
    pub workers: u32,
}

impl Panel {
    /// Opens all voters up front, so that an unusable one fails before the others have answered.
    pub fn of(config: &RunConfig, options: &RunOptions) -> anyhow::Result<Self> {
        let voters = Voter::all(config).map_err(anyhow::Error::msg)?;
        let kind = |voter: &Voter| {
            let path = Path::new(file_of(&voter.source));
            Ok::<_, anyhow::Error>(match voter::endpoint(&voter.source) {
                Some((url, model)) => Kind::Endpoint(Endpoint::new(url, model, config)?),
                None if path.is_file() => Kind::File,
                None if path.join(LEDGER).is_file() && Ledger::begun(&path.join(LEDGER))? => Kind::Run,
                None => Kind::Local(Box::new(Local::open(voter, config, options)?)),
            })
        };
        let kinds = voters.iter().map(kind).collect::<Result<Vec<_>, _>>()?;
        Ok(Self { voters: voters.into_iter().zip(kinds).collect() })
    }

    /// Returns one `TeacherAnswer` per record, holding every voter's ballot.
    pub fn consult(
        &self,
        inputs: &RunInputs,
        records: &[&Record],
        options: &RunOptions,
        setup: &VotingSetup,
    ) -> anyhow::Result<Vec<TeacherAnswer>> {
        let mut turns = Vec::from_iter(0..self.voters.len());
        turns.sort_by_key(|&v| self.voters[v].1.turn());
        let proposes =
            self.voters.iter().any(|(_, kind)| !matches!(kind, Kind::Local(model) if model.is_contrastive()));
        ensure!(
            proposes || records.iter().any(|record| !inputs.choices(record).is_empty()),
            "a contrastive model only chooses among answers: give --choices FILE, or a VLM as another --voter to propose them"
        );
        let mut all = vec![Ballots::new(); self.voters.len()];
        let mut earlier = recorded::Earlier::of(inputs).context("teacher.run")?;
        // Whether the voters so far have answered as they did in the earlier run.
        let mut as_before = earlier.as_ref().is_some_and(|earlier| earlier.voters() == self.voters.len());
        for &v in &turns {
            let ((voter, kind), began) = (&self.voters[v], Instant::now());
            let followed = setup.trains || turns.last() != Some(&v);
            let before = earlier.as_mut().map(|earlier| earlier.take(&voter.source)).unwrap_or_default();
            let answers = |ballots: &Ballots| {
                Vec::from_iter(
                    records.iter().map(|r| ballots.get(&r.row).map(|b| b.answers.clone()).unwrap_or_default()),
                )
            };
            let answers_before = answers(&before);
            let ballots = match kind {
                Kind::File => file::of_file(&voter.source, inputs),
                Kind::Run => recorded::of_run(Path::new(&voter.source), inputs),
                Kind::Endpoint(endpoint) => endpoint.ballots(inputs, records, &setup.work),
                Kind::Local(model) => {
                    let known = earlier
                        .as_ref()
                        .map(|earlier| model.reused(inputs, &earlier.config, before, as_before))
                        .unwrap_or_default();
                    let rest =
                        Vec::from_iter(records.iter().copied().filter(|record| !known.contains_key(&record.row)));
                    let new =
                        (!rest.is_empty()).then(|| model.ballots(inputs, &rest, &all, options, (setup, v, followed)));
                    new.transpose().map(|new| known.into_iter().chain(new.into_iter().flatten()).collect())
                }
            };
            all[v] = ballots.with_context(|| format!("voter {}", voter.name))?;
            as_before &= answers(&all[v]) == answers_before;
            notify(&format!(
                "{} {}",
                voter.name,
                answered(&all[v], records, began).with_context(|| format!("voter {}", voter.name))?
            ));
        }
        quorum_preflight::prepare::known::check_for_slips(inputs, &all)?;
        let teacher_answer = |record: &&Record| TeacherAnswer {
            ballots: all.iter_mut().map(|ballots| ballots.remove(&record.row).unwrap_or_else(unasked)).collect(),
            ..TeacherAnswer::of(vote::vote(&[], &inputs.config.vote))
        };
        Ok(records.iter().map(teacher_answer).collect())
    }
}

fn unasked() -> Ballot {
    Ballot::abstention("it has no answer for this row")
}

/// Summarises a voter's ballots. Fails if it was queried but answered no row.
fn answered(ballots: &Ballots, records: &[&Record], began: Instant) -> anyhow::Result<String> {
    let of = |record: &Record| ballots.get(&record.row);
    let missing = Vec::from_iter(records.iter().filter(|record| of(record).and_then(Ballot::answer).is_none()));
    let (all, took) = (records.len(), duration(began.elapsed().as_secs_f64()));
    let summary = format!("answered {} of {} in {took}", all - missing.len(), count(all as u64, "row"));
    let Some(first) = missing.first() else { return Ok(summary) };
    let why = of(first).and_then(|ballot| ballot.error.clone()).or(unasked().error).unwrap_or_default();
    ensure!(missing.len() < all || ballots.is_empty(), "it answered none of the rows; row {}: {why}", first.row);
    Ok(format!("{summary}; not row {}, as {why}", first.row))
}
