//! Samples responses to prompts in sample-only runs, and reads them from the runs' ledgers.

use crate::answers::synthesis::Summary;
use crate::options::RunOptions;
use crate::runs::scratch::{make_rendered_data_section, make_sampling_config};
use crate::runs::subrun::{Subruns, run_visibly};
use anyhow::Context;
use prost::Message;
use quorum_core::RunConfig;
use quorum_core::config::{DataSection, Thinking};
use quorum_core::vote::VoteRecord;
use quorum_data::Record;
use quorum_data::writer::write_parquet;
use quorum_model::{Checkpoint, Processor};
use quorum_proto::v1;
use quorum_store::ledger::{Browser, Ledger};
use quorum_store::rundir::LEDGER;
use quorum_votes::sample_only::SampleOnly;
use std::cell::Cell;
use std::path::{Path, PathBuf};

/// Maximum prompts per step. The step is part of a sample's RNG key, so this value affects the results.
const MAX_PROMPTS_PER_STEP: usize = 64;

/// The responses to one prompt.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct SampledGroup {
    /// Row in the sample-only run's data.
    pub row: u64,
    pub responses: Vec<Response>,
    pub vote: VoteRecord,
}

/// A response.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Response {
    pub text: String,
    /// Joint probability of the tokens through the first one with a letter, since the stars in `**Yes**` carry no
    /// meaning.
    pub first_word_probability: f64,
    /// Whether the response was truncated at the length limit.
    pub is_truncated: bool,
}

impl Response {
    fn from_message(message: v1::CompletionMsg, processor: &Processor) -> Self {
        let decode = |token| processor.decode_response(&[token]).unwrap_or_default();
        Self {
            first_word_probability: compute_first_word_probability(&message, decode),
            is_truncated: message.finish == v1::Finish::Length as i32,
            text: message.text,
        }
    }
}

/// Counts all responses and the valid ones.
pub(super) fn count_responses(groups: &[SampledGroup], is_valid: impl Fn(&Response) -> bool) -> Summary {
    let mut summary = Summary::default();
    for response in groups.iter().flat_map(|group| &group.responses) {
        summary.written += 1;
        if is_valid(response) {
            summary.valid += 1;
        }
    }
    summary
}

/// Samples from the model, using runs in a work directory.
pub(super) struct PromptSampler<'a> {
    pub options: &'a RunOptions,
    pub config: &'a RunConfig,
    /// Holds one run per round of prompts until the command finishes.
    pub work: PathBuf,
    /// Total duration of those runs.
    pub seconds: Cell<f64>,
}

/// Sampling settings for a round of prompts.
pub(super) struct SamplingSettings<'a> {
    pub samples: u32,
    pub temperature: f32,
    pub suffix: &'a str,
    /// Whether answers are extracted from the responses.
    pub extracts_answers: bool,
    /// Maximum response length in tokens, if shorter than the run's.
    pub max_tokens: Option<u32>,
}

impl SamplingSettings<'_> {
    /// Settings for free text: no suffix and no answer extraction.
    pub fn for_free_text(samples: u32, temperature: f32) -> Self {
        Self { samples, temperature, suffix: "", extracts_answers: false, max_tokens: None }
    }
}

impl PromptSampler<'_> {
    /// Samples responses to each prompt by starting or resuming the run `name`.
    pub fn sample(
        &self,
        name: &str,
        prompts: &[Record],
        settings: &SamplingSettings<'_>,
    ) -> anyhow::Result<Vec<SampledGroup>> {
        let dir = &self.work.join(name);
        let data = dir.with_extension("parquet");
        let has_images = prompts.iter().any(|r| !r.images.is_empty());
        // Write the prompts even when resuming, so that the run can check that they are unchanged.
        write_parquet(&data, prompts)?;
        let config = make_round_config(self.config, &data, has_images, dir, prompts.len(), settings);
        run_visibly(&mut Subruns::new(self.options, None).sample(&config, SampleOnly::Rollouts)?)?;
        let seconds = Ledger::inspect(&dir.join(LEDGER))?.seconds;
        self.seconds.update(|before| before + seconds);

        let mut groups = read_groups(dir, &Checkpoint::open(Path::new(&self.config.model.path))?.processor)?;
        for group in &mut groups {
            group.responses.truncate(settings.samples as usize);
        }
        Ok(groups)
    }
}

/// The configuration of a run that only samples: its votes give no reward signal, and nothing is trained.
fn make_round_config(
    given: &RunConfig,
    data: &Path,
    has_images: bool,
    dir: &Path,
    prompts: usize,
    settings: &SamplingSettings<'_>,
) -> RunConfig {
    let steps = prompts.div_ceil(MAX_PROMPTS_PER_STEP).max(1);
    let mut config = make_sampling_config(given, dir, steps as u64);
    config.data = DataSection {
        suffix: settings.suffix.to_owned(),
        paraphrases: Vec::new(),
        ..make_rendered_data_section(&given.data, data, has_images)
    };

    config.rollout.prompts_per_step = prompts.div_ceil(steps).max(1) as u32;
    // The minimum group size is two.
    config.rollout.group_size = settings.samples.max(2);
    config.rollout.temperature = settings.temperature;
    if let Some(max_tokens) = settings.max_tokens {
        config.rollout.max_new_tokens = max_tokens.min(config.rollout.max_new_tokens);
        // Families that reason before they answer would use up these few tokens.
        config.template.thinking = Thinking::Off;
    }

    config.vote.band_low = 0.0;
    config.vote.band_high = 0.0;
    if !settings.extracts_answers {
        config.vote.extract_command.clear();
    }
    config.eval.enabled = false;
    config
}

/// Reads a finished run's groups, sorted by row. Only the first group of each row is kept.
fn read_groups(dir: &Path, processor: &Processor) -> anyhow::Result<Vec<SampledGroup>> {
    let browser = Browser::new(&dir.join(LEDGER));
    let mut sampled: Vec<SampledGroup> = Vec::new();
    for step in 0.. {
        let groups = browser.whole_groups(step)?;
        if groups.is_empty() {
            break;
        }
        for row in groups {
            let body = row.body.with_context(|| format!("{} no longer holds its responses", dir.display()))?;
            let group = v1::GroupMsg::decode(&*body)?;
            let responses =
                group.completions.into_iter().map(|message| Response::from_message(message, processor)).collect();
            sampled.push(SampledGroup { row: row.prompt, responses, vote: serde_json::from_str(&row.vote)? });
        }
    }
    // The last step may repeat some rows.
    sampled.sort_by_key(|s| s.row);
    sampled.dedup_by_key(|s| s.row);
    Ok(sampled)
}

/// Computes [`Response::first_word_probability`], which is 0 for a response without a letter.
fn compute_first_word_probability(response: &v1::CompletionMsg, decode: impl Fn(u32) -> String) -> f64 {
    let has_letter = |token: &u32| decode(*token).contains(char::is_alphabetic);
    let Some(first_word) = response.tokens.iter().position(has_letter) else { return 0.0 };
    let logprob: f64 = response.logprobs.iter().take(first_word + 1).copied().map(f64::from).sum();
    logprob.exp()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runs::scratch::to_validated_toml;
    use quorum_core::vote::vote;

    #[test]
    fn marks_before_a_word_do_not_stand_for_it() {
        let sure = |tokens: &[u32]| {
            let logprobs = [0.9f32, 0.2, 0.5].map(f32::ln).into();
            let response = v1::CompletionMsg { tokens: tokens.into(), logprobs, ..Default::default() };
            (1e3 * compute_first_word_probability(&response, |token| ["**", "Yes"][token as usize].into())).round()
        };
        assert_eq!([[1, 0, 0], [0, 1, 0], [0, 0, 0]].map(|tokens| sure(&tokens)), [900.0, 180.0, 0.0]);
    }

    #[test]
    fn a_run_that_asks_can_begin_and_rewards_nothing() {
        let given = quorum_core::config::load(None, &["preset=digits".into()]).unwrap();
        let settings = SamplingSettings { max_tokens: Some(7), ..SamplingSettings::for_free_text(4, 1.0) };
        let config = make_round_config(&given, Path::new("d.parquet"), true, Path::new("d"), 130, &settings);
        to_validated_toml(&config).unwrap();
        assert_eq!((config.run.steps, config.rollout.prompts_per_step, config.rollout.group_size), (3, 44, 4));
        assert_eq!((config.rollout.max_new_tokens, config.template.thinking), (7, Thinking::Off));
        for answers in [["1", "1", "2"], ["1", "1", "1"], ["1", "2", "3"]] {
            let vote = vote(&answers.map(|a| Some(a.to_owned())), &config.vote);
            assert!(!vote.outcome.has_winner() || vote.distinct == 1, "{vote:?}");
        }
    }
}
