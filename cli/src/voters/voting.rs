//! Opens the voters, and asks each in turn.

use super::ballots::{find_ballot, summarize_ballots};
use super::endpoint::Endpoint;
use super::endpoint::find_paid_ballots;
use super::file;
use super::local::{LocalVoter, VoterTurn};
use super::pages::render_pages;
use super::recorded::{self, EarlierRun};
use super::setup::VotingSetup;
use crate::options::RunOptions;
use crate::runs::spill::SpilledList;
use crate::show::stages::{self, Stage};
use anyhow::{Context, ensure};
use quorum_core::fusion::voter::{self, Voter};
use quorum_core::vote::VoteRecord;
use quorum_core::{RunConfig, shell, vote};
use quorum_data::Record;
use quorum_preflight::prepare::file_of;
use quorum_preflight::prepare::known::check_for_typos;
use quorum_preflight::prepare::stored_run::{VoterKey, json_write};
use quorum_store::ledger::{Ledger, VOTER_KEYS, Write};
use quorum_store::rundir::LEDGER;
use quorum_votes::ballot::{Ballot, Ballots};
use quorum_votes::inputs::RunInputs;
use quorum_votes::teacher_answer::TeacherAnswer;
use std::io;
use std::path::Path;
use std::time::Instant;

enum VoterKind {
    File,
    Run,
    Endpoint(Box<Endpoint>),
    Local(Box<LocalVoter>),
}

impl VoterKind {
    fn open(voter: &Voter, config: &RunConfig, options: &RunOptions) -> anyhow::Result<Self> {
        if let Some((url, model)) = voter::endpoint(&voter.source) {
            return Ok(Self::Endpoint(Box::new(Endpoint::new(url, model, config)?)));
        }
        let path = Path::new(file_of(&voter.source));
        if path.is_file() {
            return Ok(Self::File);
        }
        let ledger = path.join(LEDGER);
        if ledger.is_file() && Ledger::begun(&ledger)? {
            return Ok(Self::Run);
        }
        ensure!(
            !holds_answers(path),
            "--voter {}: this folder has JSON files, but no model; join their answers into one .jsonl file, with a line \
             for each image that has its name under `image`",
            shell::path(path)
        );
        Ok(Self::Local(Box::new(LocalVoter::open(voter, config, options)?)))
    }

    /// Fast or failure-prone voters are asked first. Contrastive models come last, as they need the others' answers.
    fn polling_rank(&self) -> usize {
        match self {
            Self::File | Self::Run => 0,
            Self::Endpoint(_) => 1,
            Self::Local(model) if !model.is_contrastive => 2,
            Self::Local(_) => 3,
        }
    }
}

/// A stage for each voter that is a model. Files and runs take no time.
pub(crate) fn list_stages(config: &RunConfig) -> Vec<Stage> {
    let voters = Voter::all(config).ok().filter(|_| config.teacher.has_voters()).unwrap_or_default();
    let paths = voters.iter().map(|voter| Path::new(file_of(&voter.source)));
    let models = paths.filter(|path| !path.is_file() && !path.join(LEDGER).is_file());
    (0..models.count()).map(Stage::Voter).collect()
}

/// Whether a folder has JSON files, and no model's configuration or weights.
fn holds_answers(folder: &Path) -> bool {
    let files = Vec::from_iter(folder.read_dir().into_iter().flatten().flatten().map(|entry| entry.path()));
    let has_extension = |extensions: &[&str]| {
        files.iter().any(|file| extensions.iter().any(|extension| file.extension() == Some(extension.as_ref())))
    };
    has_extension(&["json"])
        && !has_extension(&["safetensors", "gguf", "bin", "pt"])
        && !folder.join("config.json").exists()
}

struct OpenVoter {
    name: String,
    /// The value of `--voter`.
    source: String,
    kind: VoterKind,
    /// False if the user gave it a weight of 0.
    vote_counts: bool,
}

impl OpenVoter {
    /// Whether the command stops if it answers nothing.
    fn must_answer(&self, inputs: &RunInputs) -> bool {
        let may_abstain = inputs.schema().is_some_and(|schema| match self.kind {
            // A file whose fields are all unreadable still says why in each row of the output.
            VoterKind::File => true,
            // A small model may be unable to write a list until it has been taught.
            VoterKind::Local(_) => schema.fields.iter().all(|field| field.items().is_some()),
            _ => false,
        });
        self.vote_counts && !may_abstain
    }

    fn is_model(&self) -> bool {
        matches!(self.kind, VoterKind::Endpoint(_) | VoterKind::Local(_))
    }

    /// Returns the ballots and what they depend on. The key is empty unless the voter is a local model.
    fn vote(&self, turn: &VoterTurn, records: &[&Record]) -> anyhow::Result<(Ballots, VoterKey)> {
        let abstentions = if self.is_model() { render_pages(records) } else { Ballots::new() };
        let asked = Vec::from_iter(records.iter().copied().filter(|record| !abstentions.contains_key(&record.row)));
        if asked.is_empty() && !abstentions.is_empty() {
            return Ok((abstentions, VoterKey::default()));
        }
        let (mut ballots, key) = self.ask(turn, &asked)?;
        ballots.extend(abstentions);
        Ok((ballots, key))
    }

    fn ask(&self, turn: &VoterTurn, records: &[&Record]) -> anyhow::Result<(Ballots, VoterKey)> {
        let ballots = match &self.kind {
            VoterKind::Local(model) => return model.vote(turn, records),
            VoterKind::File => file::read_ballots(&self.source, turn.inputs)?,
            VoterKind::Run => recorded::read_run(Path::new(&self.source), turn.inputs)?,
            VoterKind::Endpoint(endpoint) => {
                let paid = find_paid_ballots(&self.source, turn, records)?;
                endpoint.collect_ballots(turn.inputs, records, &turn.setup.work, paid)?
            }
        };
        Ok((ballots, VoterKey::default()))
    }
}

/// Voters that were found, fetched and checked.
pub(crate) struct Voters {
    voters: Vec<OpenVoter>,
}

/// What the voters have answered.
pub(crate) struct Votes {
    /// For each voter, its ballot on each record.
    ballots: Vec<SpilledList<Ballot>>,
    empty_vote: VoteRecord,
    /// The ledger entry from which a later run can tell whether it may reuse the ballots.
    pub voter_keys: Write,
}

impl Votes {
    /// Every voter's ballot on the record with this index.
    pub fn read_answer(&self, index: usize) -> io::Result<TeacherAnswer> {
        let mut ballots = Vec::with_capacity(self.ballots.len());
        for of_voter in &self.ballots {
            ballots.push(of_voter.read(index)?);
        }
        Ok(TeacherAnswer { ballots, ..TeacherAnswer::from_vote(self.empty_vote.clone()) })
    }
}

impl Voters {
    /// Opens all voters up front, so that an unusable one fails before the others have answered.
    pub fn open(config: &RunConfig, options: &RunOptions) -> anyhow::Result<Self> {
        let mut voters = Vec::new();
        for voter in Voter::all(config).map_err(anyhow::Error::msg)? {
            let kind = VoterKind::open(&voter, config, options)?;
            let vote_counts = voter.weight != Some(0.0);
            voters.push(OpenVoter { name: voter.name, source: voter.source, kind, vote_counts });
        }
        Ok(Self { voters })
    }

    /// Whether all voters only match images to captions.
    pub fn is_contrastive(&self) -> bool {
        self.voters.iter().all(|voter| matches!(&voter.kind, VoterKind::Local(model) if model.is_contrastive))
    }

    /// Whether any voter samples on the command's servers.
    pub fn use_servers(&self) -> bool {
        self.voters.iter().any(|voter| matches!(&voter.kind, VoterKind::Local(model) if model.uses_servers))
    }

    pub fn has_file(&self) -> bool {
        self.voters.iter().any(|voter| matches!(voter.kind, VoterKind::File))
    }

    pub fn are_files(&self) -> bool {
        self.voters.iter().all(|voter| matches!(voter.kind, VoterKind::File))
    }

    /// Asks each voter about the records that it has not answered before.
    pub fn collect_votes(&self, inputs: &RunInputs, records: &[&Record], setup: &VotingSetup) -> anyhow::Result<Votes> {
        ensure!(
            !self.is_contrastive() || records.iter().any(|record| has_captions(inputs, record)),
            "a contrastive model only chooses among answers: give --choices FILE, or a VLM as another --voter to \
             propose them"
        );
        if self.voters.iter().any(|voter| matches!(voter.kind, VoterKind::Endpoint(_))) {
            inputs.train().check_images_may_be_sent().map_err(anyhow::Error::msg)?;
        }
        let has_model = self.voters.iter().any(OpenVoter::is_model);
        let earlier_runs = if has_model { EarlierRun::open_all(inputs, !setup.trains)? } else { Vec::new() };

        let mut order: Vec<usize> = (0..self.voters.len()).collect();
        order.sort_by_key(|&index| self.voters[index].kind.polling_rank());

        let mut ballots_by_voter = vec![Ballots::new(); self.voters.len()];
        // A local model may choose among the others' answers, and without a schema these show typos in known labels.
        let has_local_voter = self.voters.iter().any(|voter| matches!(voter.kind, VoterKind::Local(_)));
        let keeps_ballots = has_local_voter || inputs.schema().is_none();
        let make_list = |_| SpilledList::new(&setup.parent_dir, records.len());
        let mut spilled = self.voters.iter().map(make_list).collect::<io::Result<Vec<_>>>()?;
        let mut keys = vec![VoterKey::default(); self.voters.len()];
        let mut models_asked = 0;
        for &index in &order {
            let voter = &self.voters[index];
            if voter.is_model() {
                stages::enter(Stage::Voter(models_asked));
                models_asked += 1;
            }
            let is_last = order.last() == Some(&index);
            let turn = VoterTurn {
                inputs,
                setup,
                index,
                keeps_workers: setup.trains || !is_last,
                earlier_runs: &earlier_runs,
                ballots_so_far: &ballots_by_voter,
            };
            let context = || format!("voter {}", voter.name);
            let began = Instant::now();
            let (ballots, key) = voter.vote(&turn, records).with_context(context)?;
            let must_answer = voter.must_answer(inputs);
            let summary = summarize_ballots(&ballots, inputs, records, began, must_answer).with_context(context)?;
            stages::announce(&format!("{} {summary}", voter.name));
            spilled[index].put(records.iter().map(|record| find_ballot(&ballots, record)).enumerate())?;
            if keeps_ballots {
                ballots_by_voter[index] = ballots;
            }
            keys[index] = key;
        }
        check_for_typos(inputs, &ballots_by_voter)?;

        let empty_vote = vote::vote(&[], &inputs.config.vote);
        Ok(Votes { ballots: spilled, empty_vote, voter_keys: json_write(VOTER_KEYS, &keys)? })
    }
}

/// Whether the row has answers that a contrastive model can choose among.
fn has_captions(inputs: &RunInputs, record: &Record) -> bool {
    match &record.field {
        Some(question) => question.is_enumeration(),
        None => !inputs.choices(record).is_empty(),
    }
}
