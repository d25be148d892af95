//! A voter on Quorum's own workers: a sample-only run of its own, whose ledger holds the ballots.

use super::{VotingSetup, captions};
use crate::commands::options::RunOptions;
use crate::commands::scratch::without_steps;
use crate::commands::subrun::{Subruns, run_visibly};
use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use quorum_core::config::digest;
use quorum_core::fusion::voter::Voter;
use quorum_core::text::count;
use quorum_core::{RunConfig, TaskKind};
use quorum_data::Record;
use quorum_hub::{self as hub, Part};
use quorum_labels::ballot::{Ballot, Ballots, Proposals};
use quorum_labels::evaluate::Graded;
use quorum_labels::inputs::RunInputs;
use quorum_labels::sample_only::SampleOnly;
use quorum_labels::speller::caption;
use quorum_model::{Arithmetic, Checkpoint};
use quorum_preflight::prepare::rows_file;
use quorum_store::ledger::Ledger;
use quorum_store::rundir::LEDGER;
use std::collections::HashMap;
use std::path::{Path, PathBuf};

/// Minimum prompts per lease for a contrastive voter. They are fast, so smaller leases would leave cores idle.
const IMAGES_A_LEASE: u32 = 64;

/// A model that is on this machine. Its weights are read only by its own run.
pub(super) struct Local {
    voter: Voter,
    dir: PathBuf,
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
        let Checkpoint { config: model, processor, .. } = Checkpoint::open(&dir).with_context(about)?;
        ensure!(
            voter.is_start || model.family.arithmetic > Arithmetic::Library,
            "{}: Quorum's own engine does not compute {} models; serve it with vLLM, and give --voter http://HOST:PORT/v1#MODEL",
            about(),
            model.family.model_type
        );
        let contrastive = processor.is_contrastive();
        for name in config.data.choices.iter().flatten().filter(|_| contrastive) {
            caption(&config.teacher.caption, name, &processor).with_context(about)?;
        }
        if contrastive {
            captions::announce(&voter.name, config, &config.data.choices);
        }
        Ok(Self {
            voter: voter.clone(),
            dir: std::path::absolute(hub::voter(&voter.source, Part::Whole)?)?,
            fixed_size: processor.image_processor().is_some_and(|images| images.splits().is_some()),
            on_gpus: model.family.arithmetic == Arithmetic::Everywhere || options.device.is_empty(),
            contrastive,
        })
    }

    pub fn is_contrastive(&self) -> bool {
        self.contrastive
    }

    /// Keeps this voter's `ballots` of an earlier run, if that run used the same settings. `as_before`: so far, the others have answered as they did there.
    pub fn reused(&self, inputs: &RunInputs, earlier: &RunConfig, mut ballots: Ballots, as_before: bool) -> Ballots {
        let settings = |config: &RunConfig| {
            (
                digest(&self.config(config, Path::new(""))),
                config.teacher.samples,
                config.data.taught_names(),
                config.imitates() && !config.vote.extract.whole,
            )
        };
        if !ballots.is_empty() && settings(earlier) != settings(&inputs.config) {
            notify(&format!("{} answers again, as teacher.run asked it with other settings", self.voter.name));
            return Ballots::new();
        }
        // Without choices, a contrastive model's answer depends on what the others propose.
        let is_listed =
            |row: &u64| inputs.training_record(*row).is_some_and(|record| !inputs.choices(record).is_empty());
        ballots.retain(|row, _| !self.is_contrastive() || as_before || is_listed(row));
        ballots
    }

    /// `others` holds the earlier voters' ballots. `turn` is the voting setup, this voter's index, and whether another run follows.
    pub fn ballots(
        &self,
        inputs: &RunInputs,
        records: &[&Record],
        others: &[Ballots],
        options: &RunOptions,
        turn: (&VotingSetup, usize, bool),
    ) -> anyhow::Result<Ballots> {
        let mut config = self.config(&inputs.config, &turn.0.work.join(format!("voter-{}", turn.1 + 1)));
        let is_open = |record: &Record| inputs.choices(record).is_empty();
        if !self.contrastive {
            let samples =
                inputs.config.teacher.samples > 0 && records.iter().any(|r| !config.eval.scores || is_open(r));
            let kind = if samples { SampleOnly::SampledBallots } else { SampleOnly::Ballots };
            return self.run(inputs, records, (&config, kind), options, turn);
        }
        captions::announce_options(&self.voter.name, inputs, records);
        let ballots_of = |record: &Record| Vec::from_iter(others.iter().filter_map(|ballots| ballots.get(&record.row)));
        let open = records.iter().filter(|record| is_open(record));
        let mut proposals =
            Proposals::of(inputs, open.flat_map(|&record| ballots_of(record).into_iter().map(move |b| (record, b))));
        if !proposals.lists().is_empty() {
            // Its tokenizer can take 400 MB, so it is not kept while the voters run.
            let model = Checkpoint::open(&self.dir)?.processor;
            proposals.retain(|name| caption(&config.teacher.caption, name, &model).is_ok());
        }
        let proposed = Some(proposals.lists()).filter(|lists| lists.len() > 1).unwrap_or_default();
        // Skip rows whose own answers are not among the proposals, since the voter could only pick other rows' answers.
        let is_covered =
            |record: &Record| ballots_of(record).iter().filter_map(|b| b.answer()).any(|a| proposals.has(record, a));
        let queried =
            Vec::from_iter(records.iter().copied().filter(|r| !is_open(r) || !proposed.is_empty() && is_covered(r)));
        if !proposed.is_empty() {
            notify(&format!(
                "{} chooses among the {} that the others proposed",
                self.voter.name,
                count(proposed.len() as u64, "answer")
            ));
            captions::announce(&self.voter.name, &config, &proposed);
            config.data.choices = proposed;
        }
        if queried.is_empty() {
            notify(&format!(
                "{} does not vote: the others proposed fewer than two answers; give --choices FILE",
                self.voter.name
            ));
            return Ok(Ballots::new());
        }
        let mut ballots = self.run(inputs, &queried, (&config, SampleOnly::Ballots), options, turn)?;
        for record in queried.into_iter().filter(|record| is_open(record)) {
            ballots
                .entry(record.row)
                .and_modify(|ballot| *ballot = proposals.restricted(record, std::mem::take(ballot)));
        }
        Ok(ballots)
    }

    /// The configuration of the voter's run in `dir`. It listens on the parent run's addresses, so that the same workers and scrapers find it.
    fn config(&self, given: &RunConfig, dir: &Path) -> RunConfig {
        let (mut c, teacher) = (without_steps(given, dir), &given.teacher);
        c.cluster = given.cluster.clone();
        c.cluster.colocate = false;
        c.model.path = self.dir.display().to_string();
        c.data.test.clear();
        (c.eval.questions, c.eval.samples, c.eval.temperature) = (0, teacher.samples.max(1), teacher.temperature);
        (c.eval.scores, c.eval.max_new_tokens) = (teacher.scores || self.is_contrastive(), 0);
        // So that runs of several seeds can share the ballots.
        c.run.seed = RunConfig::default().run.seed;
        if self.fixed_size {
            (c.data.min_pixels, c.data.max_pixels) = (0, 0);
        }
        if self.is_contrastive() {
            c.teacher.caption.clone_from(&teacher.caption);
            (c.rollout.max_new_tokens, c.vote.open_thought) = (1, false);
            c.cluster.prompts_per_lease = c.cluster.prompts_per_lease.max(IMAGES_A_LEASE);
        }
        c
    }

    fn run(
        &self,
        inputs: &RunInputs,
        records: &[&Record],
        (config, kind): (&RunConfig, SampleOnly),
        options: &RunOptions,
        (setup, _, followed): (&VotingSetup, usize, bool),
    ) -> anyhow::Result<Ballots> {
        let mut own = options.clone();
        if !self.voter.is_start {
            // The servers hold the start model.
            (own.engine_url, own.engine_launch) = (Vec::new(), None);
            (own.engine, own.engine_nccl, own.engine_dir) = (None, None, None);
            own.device.retain(|_| self.on_gpus);
        }
        own.learner_device.clear();
        let mut command = Subruns::with_workers(&own, setup.workers).sample(config, kind)?;
        if followed {
            command.arg("--within").arg(&setup.within);
        }
        let (file, rows) = (rows_file(config), Vec::from_iter(records.iter().map(|record| record.row)));
        std::fs::write(&file, serde_json::to_vec(&rows)?)
            .with_context(|| format!("cannot write {}", file.display()))?;
        notify(&format!("{} votes", self.voter.name));
        run_visibly(&mut command)?;
        read(inputs, records, Path::new(&config.run.dir))
    }
}

/// The ballots in a finished run's ledger.
fn read(inputs: &RunInputs, records: &[&Record], dir: &Path) -> anyhow::Result<Ballots> {
    let history = Ledger::inspect(&dir.join(LEDGER))?;
    let of = |kind: TaskKind| history.evals.iter().filter(move |e| e.purpose == kind.name()).map(|e| (e.row, e));
    let [greedy, sampled] =
        [TaskKind::EvalGreedy, TaskKind::EvalSampled].map(|kind| HashMap::<_, _>::from_iter(of(kind)));
    let ballot = |record: &&Record| {
        let graded = |answers: &HashMap<u64, &quorum_store::ledger::EvalRow>| {
            answers.get(&record.row).map(|e| e.read::<Graded>()).transpose()
        };
        let ballot = match graded(&greedy)?.filter(|graded| graded.tokens > 0) {
            Some(greedy) => Ballot::of_run(inputs, record, greedy, graded(&sampled)?),
            None => Ballot::abstention("it cannot take this row's images or prompt"),
        };
        Ok((record.row, ballot))
    };
    records.iter().map(ballot).collect()
}
