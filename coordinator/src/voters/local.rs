//! A voter on Quorum's own workers: a sample-only run of its own, whose ledger holds the ballots.

use super::captions;
use super::digest::digest;
use super::recorded::Earlier;
use super::setup::VotingSetup;
use super::unfinished::VoterRun;
use crate::options::RunOptions;
use crate::runs::scratch::make_eval_config;
use crate::runs::subrun::{Subruns, run_visibly};
use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use quorum_core::fusion::voter::Voter;
use quorum_core::text::count;
use quorum_core::{RunConfig, config, shell};
use quorum_data::Record;
use quorum_hub::{self as hub, Part};
use quorum_labels::ballot::{Ballot, Ballots, Proposals};
use quorum_labels::choices::caption_tokens;
use quorum_labels::inputs::RunInputs;
use quorum_labels::sample_only::SampleOnly;
use quorum_labels::speller::caption;
use quorum_model::{Arithmetic, Checkpoint};
use quorum_preflight::prepare::fit::fit_positions;
use quorum_preflight::prepare::lengths::{Followed, Ruler};
use quorum_preflight::prepare::rows_file;
use quorum_preflight::prepare::stored_run::{ModelFiles, VoterKey};
use std::collections::HashSet;
use std::path::Path;

/// Minimum prompts per lease for a contrastive voter. They are fast, so smaller leases would leave cores idle.
const IMAGES_A_LEASE: u32 = 64;

/// A voter's turn in a vote.
pub(super) struct Turn<'a> {
    pub inputs: &'a RunInputs,
    pub setup: &'a VotingSetup,
    /// The voter's place among the ballots.
    pub index: usize,
    /// Whether another run needs the workers afterwards.
    pub is_followed: bool,
    pub earlier: &'a [Earlier],
    /// The ballots of the voters before it.
    pub others: &'a [Ballots],
}

impl Turn<'_> {
    /// Whether a row has no choices.
    fn is_open(&self, record: &Record) -> bool {
        self.inputs.choices(record).is_empty()
    }

    fn other_ballots(&self, row: u64) -> impl Iterator<Item = &Ballot> {
        self.others.iter().filter_map(move |ballots| ballots.get(&row))
    }
}

/// The band of agreement only selects among the labels, so a ballot does not depend on it.
fn without_band(config: &RunConfig) -> RunConfig {
    let mut config = config.clone();
    config.vote.band_low = 0.0;
    config.vote.band_high = 1.0;
    config
}

/// With a schema, sizes leases so that all tasks about an image reach the engine together and share its prefill.
fn with_whole_images_a_lease(config: &RunConfig, inputs: &RunInputs, kind: SampleOnly) -> RunConfig {
    let mut config = config.clone();
    let lease = &mut config.cluster.prompts_per_lease;
    let tasks = inputs.schema().map(|schema| (schema.questions.len() * kind.task_kinds().len()) as u32);
    // A lease stays within the memory that was asked for.
    if let Some(tasks) = tasks.filter(|tasks| tasks <= lease) {
        *lease -= *lease % tasks;
    }
    config
}

/// A model that is on this machine. Only its own run loads its weights.
pub(super) struct Local {
    voter: Voter,
    files: ModelFiles,
    /// The most bytes that the captions of the list add to each prompt of a lease.
    caption_bytes: usize,
    /// Whether the model has a fixed image size.
    fixed_size: bool,
    /// Whether the CUDA backend computes it.
    on_gpus: bool,
    contrastive: bool,
}

impl Local {
    pub fn open(voter: &Voter, config: &RunConfig, options: &RunOptions) -> anyhow::Result<Self> {
        let dir = hub::voter(&voter.source, Part::Shapes)?;
        let about = || format!("--voter {}", voter.source);
        ensure!(dir.is_dir(), "{}: there is no such file or directory", about());
        let checkpoint = Checkpoint::open(&dir).with_context(about)?;
        let Checkpoint { config: model, processor, .. } = &checkpoint;
        ensure!(
            voter.is_start || model.family.arithmetic > Arithmetic::Library,
            "{}: Quorum's own engine does not compute {} models; serve it with vLLM, and give --voter \
             http://HOST:PORT/v1#MODEL",
            about(),
            model.family.model_type
        );
        let contrastive = processor.is_contrastive();
        let mut caption_bytes = 0;
        let lists = if contrastive { captions::lists(config) } else { Vec::new() };
        for list in &lists {
            for name in list.iter().flatten() {
                let tokens = caption(&config.teacher.caption, name, processor).with_context(about)?;
                caption_bytes += size_of_val(&tokens[..]);
            }
            captions::announce(&voter.name, config, list);
        }
        let whole = std::path::absolute(hub::voter(&voter.source, Part::Whole)?)?;
        Ok(Self {
            voter: voter.clone(),
            files: ModelFiles::hash(&whole, &checkpoint).with_context(about)?,
            caption_bytes,
            fixed_size: processor.image_processor().is_some_and(|images| images.splits().is_some()),
            on_gpus: model.family.arithmetic == Arithmetic::Everywhere || options.device.is_empty(),
            contrastive,
        })
    }

    pub fn is_contrastive(&self) -> bool {
        self.contrastive
    }

    /// Its ballots for `records`, and what they depend on. It is asked only about rows that it has not answered before.
    pub fn vote(&self, turn: &Turn, records: &[&Record]) -> anyhow::Result<(Ballots, VoterKey)> {
        let name = &self.voter.name;
        let mut config = self.config(&turn.inputs.config, &turn.setup.work.join(format!("voter-{}", turn.index + 1)));
        let mut key = VoterKey { weights: Some(self.files.digest.clone()), proposals: None };
        // Captions cannot answer a schema's other fields.
        let can_answer = |r: &&Record| !self.contrastive || r.field.as_ref().is_none_or(|q| q.is_enumeration());
        let records = &Vec::from_iter(records.iter().copied().filter(can_answer));
        if records.is_empty() {
            notify(&format!("{name} does not vote: it only chooses among listed answers, and no field has an `enum`"));
            return Ok((Ballots::new(), key));
        }
        if self.contrastive {
            captions::announce_options(name, turn.inputs, records);
        }
        let needs_proposals = |record: &Record| self.contrastive && turn.is_open(record);
        let proposals = self.proposals(turn, records.iter().copied().filter(|record| needs_proposals(record)))?;
        let proposed = proposals.lists();
        if proposed.len() > 1 {
            notify(&format!(
                "{name} chooses among the {} that the others proposed",
                count(proposed.len() as u64, "answer")
            ));
            captions::announce(name, &config, &proposed);
            key.proposals = Some(digest(&proposed));
            config.data.choices = proposed;
        }
        // Where a row's own answers are not among the proposals, the voter could only pick other rows' answers.
        let is_covered = |record: &Record| {
            let mut answers = turn.other_ballots(record.row).filter_map(Ballot::answer);
            key.proposals.is_some() && answers.any(|answer| proposals.has(record, answer))
        };
        let mut due = Vec::from_iter(records.iter().copied().filter(|r| !needs_proposals(r) || is_covered(r)));
        if due.is_empty() {
            notify(&format!("{name} does not vote: the others proposed fewer than two answers; give --choices FILE"));
        }
        let mut ballots = self.reuse(turn, &due, &key)?;
        due.retain(|record| !ballots.contains_key(&record.row));
        let mut new = self.ask(turn, &due, &config, !ballots.is_empty())?;
        for record in due {
            let ballot = new.remove(&record.row);
            let ballot = ballot.unwrap_or_else(|| Ballot::abstention("it cannot take this row's images or prompt"));
            ballots.insert(
                record.row,
                if needs_proposals(record) { proposals.restricted(record, ballot) } else { ballot },
            );
        }
        Ok((ballots, key))
    }

    /// The other voters' answers to the `open` rows, as far as they fit into a caption.
    fn proposals<'a>(&self, turn: &'a Turn, open: impl Iterator<Item = &'a Record>) -> anyhow::Result<Proposals<'a>> {
        let ballots = open.flat_map(|record| turn.other_ballots(record.row).map(move |ballot| (record, ballot)));
        let mut proposals = Proposals::from_ballots(turn.inputs, ballots);
        if !proposals.lists().is_empty() {
            // Its tokenizer can take 400 MB, so it is not kept while the voters run.
            let model = Checkpoint::open(&self.files.dir)?.processor;
            proposals.retain(|name| caption(&turn.inputs.config.teacher.caption, name, &model).is_ok());
        }
        Ok(proposals)
    }

    /// The digest of those settings of a run that its ballots depend on.
    fn settings(&self, given: &RunConfig) -> String {
        let own = config::digest(&self.config(given, Path::new("")));
        let keeps_responses = given.imitates() && !given.vote.extract.whole;
        digest(&(own, given.teacher.samples, given.data.taught_names(), keeps_responses))
    }

    /// The ballots that the same weights gave these records under the same settings in earlier runs.
    fn reuse(&self, turn: &Turn, records: &[&Record], key: &VoterKey) -> anyhow::Result<Ballots> {
        let mut ballots = Ballots::new();
        let mut obstacle = None;
        for earlier in turn.earlier {
            let run = &earlier.run;
            let Some(index) = run.find_model(&self.voter.source, &self.files) else {
                if run.had_voter(&self.voter.source) {
                    obstacle = Some(format!("its files have changed since {}", shell::path(&run.dir)));
                }
                continue;
            };
            if self.settings(&without_band(&run.config)) != self.settings(&without_band(&turn.inputs.config)) {
                obstacle = Some(format!("{} asked it with other settings", shell::path(&run.dir)));
                continue;
            }
            let has_same_proposals = run.voter_key(index).and_then(|then| then.proposals) == key.proposals;
            let mut stored = earlier.ballots(index)?;
            for record in records.iter().filter(|record| has_same_proposals || !turn.is_open(record)) {
                if let Some(ballot) = stored.remove(&record.row) {
                    ballots.entry(record.row).or_insert(ballot);
                }
            }
        }
        if !ballots.is_empty() {
            notify(&format!("{} keeps its answers to {}", self.voter.name, count(ballots.len() as u64, "row")));
        } else if let Some(obstacle) = obstacle {
            notify(&format!("{} answers again, as {obstacle}", self.voter.name));
        }
        Ok(ballots)
    }

    /// Has its own run answer the records that it can take. `has_others`: it has answered other rows before.
    fn ask(&self, turn: &Turn, records: &[&Record], config: &RunConfig, has_others: bool) -> anyhow::Result<Ballots> {
        let samples = !self.contrastive
            && turn.inputs.config.teacher.samples > 0
            && records.iter().any(|record| !config.eval.scores || turn.is_open(record));
        let kind = if samples { SampleOnly::SampledBallots } else { SampleOnly::Ballots };
        let config = &with_whole_images_a_lease(config, turn.inputs, kind);
        let run = VoterRun { dir: Path::new(&config.run.dir), kind, inputs: turn.inputs };
        let voter = digest(&(&self.files.digest, self.settings(&turn.inputs.config), &config.data.choices));
        let mut ballots = run.salvage(voter, records)?;
        let rest = Vec::from_iter(records.iter().copied().filter(|record| !ballots.contains_key(&record.row)));
        // A run fails if it can take none of its rows, which is no fault if they are only the rest.
        let is_rest = has_others || !ballots.is_empty();
        if !rest.is_empty() && (!is_rest || self.can_take_any(turn.inputs, &rest, config)?) {
            self.run(turn, &rest, config, kind)?;
            ballots.extend(run.read(&rest)?);
        }
        Ok(ballots)
    }

    fn can_take_any(&self, inputs: &RunInputs, records: &[&Record], config: &RunConfig) -> anyhow::Result<bool> {
        let processor = Checkpoint::open(&self.files.dir)?.configured(config)?.processor;
        let (config, _) = fit_positions(config.clone(), processor.max_positions());
        let rows: HashSet<u64> = records.iter().map(|record| record.row).collect();
        let mut data = inputs.train().clone();
        data.retain(|record| rows.contains(&record.row));
        Ruler::new(&config, &processor).narrow(&mut data, Followed::Evaluated);
        if self.contrastive {
            caption_tokens(&config, &mut data, &processor)?;
        }
        Ok(!data.is_empty())
    }

    /// The configuration of the voter's run in `dir`.
    /// It listens on the parent run's addresses, so that the same workers and scrapers find it.
    fn config(&self, given: &RunConfig, dir: &Path) -> RunConfig {
        let mut c = make_eval_config(given, dir);
        let teacher = &given.teacher;
        c.cluster = given.cluster.clone();
        c.cluster.colocate = false;
        c.model.path = self.files.dir.display().to_string();
        c.data.test.clear();
        c.eval.questions = 0;
        c.eval.samples = teacher.samples.max(1);
        c.eval.temperature = teacher.temperature;
        c.eval.scores = teacher.scores || self.is_contrastive();
        c.eval.max_new_tokens = 0;
        // So that runs of several seeds can share the ballots.
        c.run.seed = RunConfig::default().run.seed;
        if teacher.max_new_tokens > 0 {
            c.rollout.max_new_tokens = teacher.max_new_tokens;
        }
        if self.fixed_size {
            c.data.min_pixels = 0;
            c.data.max_pixels = 0;
        }
        if self.is_contrastive() {
            c.teacher.caption.clone_from(&teacher.caption);
            c.rollout.max_new_tokens = 1;
            c.vote.open_thought = false;
            // Each prompt carries all captions, and a lease must fit into one message.
            let fitting = u32::try_from(c.cluster.max_message_bytes / self.caption_bytes.max(1)).unwrap_or(u32::MAX);
            c.cluster.prompts_per_lease = c.cluster.prompts_per_lease.max(IMAGES_A_LEASE).min(fitting).max(1);
        }
        c
    }

    fn run(&self, turn: &Turn, records: &[&Record], config: &RunConfig, kind: SampleOnly) -> anyhow::Result<()> {
        let mut own = turn.setup.options.clone();
        if !self.voter.is_start {
            // The servers hold the start model.
            own.engine_url = Vec::new();
            own.engine_launch = None;
            own.engine = None;
            own.engine_nccl = None;
            own.engine_dir = None;
            own.device.retain(|_| self.on_gpus);
        }
        own.learner_device.clear();
        let mut command = Subruns::with_workers(&own, own.workers).sample(config, kind)?;
        if turn.is_followed {
            command.arg("--within").arg(&turn.setup.within);
        }
        let file = rows_file(config);
        let rows = Vec::from_iter(records.iter().map(|record| record.row));
        std::fs::write(&file, serde_json::to_vec(&rows)?)
            .with_context(|| format!("cannot write {}", file.display()))?;
        notify(&format!("{} votes", self.voter.name));
        run_visibly(&mut command)
    }
}
