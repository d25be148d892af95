//! Has a local voter answer rows in a sample-only run.

use super::digest::digest;
use super::model::LocalVoter;
use super::turn::VoterTurn;
use super::unfinished::VoterRun;
use crate::options::RunOptions;
use crate::runs::subrun::{Subruns, run_visibly};
use crate::show::stages;
use anyhow::Context;
use quorum_core::RunConfig;
use quorum_data::Record;
use quorum_model::Checkpoint;
use quorum_preflight::prepare::fit::fit_positions;
use quorum_preflight::prepare::lengths::{Followed, Ruler};
use quorum_preflight::prepare::pixels::{PromptSet, fit_pixels};
use quorum_preflight::prepare::rows_file;
use quorum_votes::ballot::Ballots;
use quorum_votes::choices::caption_tokens;
use quorum_votes::inputs::RunInputs;
use quorum_votes::sample_only::SampleOnly;
use std::collections::HashSet;
use std::path::Path;

impl LocalVoter {
    /// Returns a ballot for each of the `records` whose images and prompt the model can take.
    pub(super) fn ask(
        &self,
        turn: &VoterTurn,
        records: &[&Record],
        mut config: RunConfig,
        has_reused_ballots: bool,
    ) -> anyhow::Result<Ballots> {
        if turn.inputs.has_derived_pixels && !self.voter.is_start {
            // Another model makes another number of tokens of the same pixels, so its run derives its own bound.
            if std::mem::take(&mut config.data.max_pixels) == 0 {
                config.data.max_tiles = 0;
            }
        }
        let kind = self.choose_run_kind(turn, records, &config);
        align_leases_with_images(&mut config, turn.inputs, kind);
        let run = VoterRun { dir: Path::new(&config.run.dir), kind, inputs: turn.inputs };

        let settings = self.digest_settings(&turn.inputs.config);
        let voter_digest = digest(&(&self.files.digest, settings, &config.data.choices));
        let mut ballots = run.salvage(voter_digest, records)?;
        let mut unanswered = records.to_vec();
        unanswered.retain(|record| !ballots.contains_key(&record.row));
        if unanswered.is_empty() {
            return Ok(ballots);
        }

        // A run fails if the model can take none of its rows. That must not stop a voter that has answered others.
        let has_answered = has_reused_ballots || !ballots.is_empty();
        if has_answered && !self.can_take_any(turn.inputs, &unanswered, &config)? {
            return Ok(ballots);
        }

        self.run(turn, &unanswered, &config, kind)?;
        ballots.extend(run.read_ballots(&unanswered)?);
        Ok(ballots)
    }

    /// Responses are sampled only if some row cannot be voted on by scoring its choices.
    fn choose_run_kind(&self, turn: &VoterTurn, records: &[&Record], config: &RunConfig) -> SampleOnly {
        let can_sample = !self.is_contrastive && turn.inputs.config.teacher.samples > 0;
        let is_scored = |record: &&Record| config.eval.scores && turn.has_choices(record);
        if can_sample && !records.iter().all(is_scored) { SampleOnly::SampledBallots } else { SampleOnly::Ballots }
    }

    fn can_take_any(&self, inputs: &RunInputs, records: &[&Record], config: &RunConfig) -> anyhow::Result<bool> {
        let mut processor = Checkpoint::open_cached(&self.files.dir, &config.cache)?.configured(config)?.processor;
        let (mut config, _) = fit_positions(config.clone(), processor.max_positions());
        let rows: HashSet<u64> = records.iter().map(|record| record.row).collect();
        let mut data = inputs.train().clone();
        data.retain(|record| rows.contains(&record.row));

        let sets = [PromptSet { data: &data, followed: Followed::Evaluated }];
        fit_pixels(&mut config, &mut processor, &sets);

        // Both calls remove the rows that do not fit the model.
        Ruler::new(&config, &processor).narrow(&mut data, Followed::Evaluated);
        if self.is_contrastive {
            caption_tokens(&config, &mut data, &processor)?;
        }
        Ok(!data.is_empty())
    }

    /// Starts the run as a child process, and waits for it.
    fn run(&self, turn: &VoterTurn, records: &[&Record], config: &RunConfig, kind: SampleOnly) -> anyhow::Result<()> {
        let options = self.make_options(&turn.setup.options);
        let mut command = Subruns::with_workers(&options, options.workers).sample(config, kind)?;
        if turn.keeps_workers {
            command.arg("--within").arg(&turn.setup.parent_dir);
        }
        if !self.voter.is_start && !turn.inputs.config.model.path.is_empty() {
            command.arg("--other-model");
        }

        let rows: Vec<u64> = records.iter().map(|record| record.row).collect();
        let json = serde_json::to_vec(&rows)?;
        let file = rows_file(config);
        std::fs::write(&file, json).with_context(|| format!("cannot write {}", file.display()))?;

        let asked = quorum_core::text::count(records.len() as u64, turn.inputs.train().row_noun());
        stages::announce(&format!("{} votes on {asked}", self.voter.name));
        run_visibly(&mut command)
    }

    fn make_options(&self, parent: &RunOptions) -> RunOptions {
        let mut options = parent.clone();
        options.learner_device.clear();
        if !self.voter.is_start && !self.uses_servers {
            // The servers hold the start model, or cannot run this one.
            options.auto = None;
            options.engine_url = Vec::new();
            options.engine_launch = None;
            options.engine = None;
            options.engine_nccl = None;
            options.engine_dir = None;
            if self.is_contrastive {
                options.device.clear();
            }
        }
        options
    }
}

/// With a schema, sizes leases so that all tasks about an image reach the engine together and share its prefill.
fn align_leases_with_images(config: &mut RunConfig, inputs: &RunInputs, kind: SampleOnly) {
    let Some(schema) = inputs.schema() else { return };
    let tasks_per_image = (schema.questions.len() * kind.task_kinds().len()) as u32;
    let lease_size = config.cluster.prompts_per_lease;
    // Rounding down keeps a lease within the memory that was asked for.
    if tasks_per_image <= lease_size {
        config.cluster.prompts_per_lease = lease_size - lease_size % tasks_per_image;
    }
}
