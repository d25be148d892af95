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
use quorum_labels::sample_only::SampleOnly;
use quorum_model::{Checkpoint, Processor};
use quorum_proto::v1;
use quorum_store::ledger::{Browser, Ledger};
use quorum_store::rundir::LEDGER;
use std::cell::Cell;
use std::path::{Path, PathBuf};

/// Maximum prompts per step. The step is part of a sample's RNG key, so this value affects the results.
const PROMPTS: usize = 64;

/// The responses to one prompt.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Sampled {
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
    pub sure: f64,
    /// Whether the response was truncated at the length limit.
    pub cut: bool,
}

/// How many responses there are, and how many of them are `valid`.
pub(super) fn counted(sampled: &[Sampled], valid: impl Fn(&Response) -> bool) -> Summary {
    let all = || sampled.iter().flat_map(|s| &s.responses);
    Summary { written: all().count(), valid: all().filter(|response| valid(response)).count(), ..Summary::default() }
}

/// Samples from the model, using runs in a work directory.
pub(super) struct Asker<'a> {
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
    pub answers: bool,
    /// Maximum response length in tokens, if shorter than the run's.
    pub longest: Option<u32>,
}

impl SamplingSettings<'_> {
    /// Settings for free text: no suffix and no answer extraction.
    pub fn writing(samples: u32, temperature: f32) -> Self {
        Self { samples, temperature, suffix: "", answers: false, longest: None }
    }
}

impl Asker<'_> {
    /// Samples responses to each prompt by starting or resuming the run `name`.
    pub fn ask(&self, name: &str, prompts: &[Record], asking: &SamplingSettings<'_>) -> anyhow::Result<Vec<Sampled>> {
        let dir = &self.work.join(name);
        let data = dir.with_extension("parquet");
        let images = prompts.iter().any(|r| !r.images.is_empty());
        // Write the prompts even when resuming, so that the run can check that they are unchanged.
        write_parquet(&data, prompts)?;
        let config = sampling(self.config, (&data, images), dir, prompts.len(), asking);
        run_visibly(&mut Subruns::new(self.options, None).sample(&config, SampleOnly::Rollouts)?)?;
        let seconds = Ledger::inspect(&dir.join(LEDGER))?.seconds;
        self.seconds.update(|before| before + seconds);
        let mut all = read(dir, &Checkpoint::open(Path::new(&self.config.model.path))?.processor)?;
        all.iter_mut().for_each(|sampled| sampled.responses.truncate(asking.samples as usize));
        Ok(all)
    }
}

/// The configuration of a run that only samples: its votes give no reward signal, and nothing is trained.
fn sampling(
    given: &RunConfig,
    (data, images): (&Path, bool),
    dir: &Path,
    prompts: usize,
    asking: &SamplingSettings<'_>,
) -> RunConfig {
    let steps = prompts.div_ceil(PROMPTS).max(1);
    let mut c = make_sampling_config(given, dir, steps as u64);
    c.data = DataSection {
        suffix: asking.suffix.to_owned(),
        paraphrases: Vec::new(),
        ..make_rendered_data_section(&given.data, data, images)
    };
    c.rollout.prompts_per_step = prompts.div_ceil(steps).max(1) as u32;
    // The minimum group size is two.
    c.rollout.group_size = asking.samples.max(2);
    c.rollout.temperature = asking.temperature;
    c.rollout.repeats = false;
    c.rollout.max_new_tokens = asking.longest.map_or(c.rollout.max_new_tokens, |n| n.min(c.rollout.max_new_tokens));
    if asking.longest.is_some() {
        // Families that reason before they answer would use up these few tokens.
        c.template.thinking = Thinking::Off;
    }
    c.vote.band_low = 0.0;
    c.vote.band_high = 0.0;
    if !asking.answers {
        c.vote.extract_command.clear();
    }
    c.eval.enabled = false;
    c
}

/// Reads a finished run's groups, sorted by row. Only the first group of each row is kept.
fn read(dir: &Path, processor: &Processor) -> anyhow::Result<Vec<Sampled>> {
    let browser = Browser::new(&dir.join(LEDGER));
    let mut all: Vec<Sampled> = Vec::new();
    for step in 0.. {
        let groups = browser.whole_groups(step)?;
        if groups.is_empty() {
            break;
        }
        for row in groups {
            let body = row.body.with_context(|| format!("{} no longer holds its responses", dir.display()))?;
            let group = v1::GroupMsg::decode(&*body)?;
            let responses = |c: v1::CompletionMsg| Response {
                sure: opening(&c, |token| processor.decode(&[token], true).unwrap_or_default()),
                cut: c.finish == v1::Finish::Length as i32,
                text: c.text,
            };
            let responses = group.completions.into_iter().map(responses).collect();
            all.push(Sampled { row: row.prompt, responses, vote: serde_json::from_str(&row.vote)? });
        }
    }
    // The last step may repeat some rows.
    all.sort_by_key(|s| s.row);
    all.dedup_by_key(|s| s.row);
    Ok(all)
}

/// Computes the `sure` probability of a response. `spelt` decodes a token.
fn opening(response: &v1::CompletionMsg, spelt: impl Fn(u32) -> String) -> f64 {
    let word = response.tokens.iter().position(|token| spelt(*token).contains(char::is_alphabetic));
    word.map_or(0.0, |word| response.logprobs.iter().take(word + 1).map(|l| f64::from(*l)).sum::<f64>().exp())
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
            (1e3 * opening(&response, |token| ["**", "Yes"][token as usize].into())).round()
        };
        assert_eq!([[1, 0, 0], [0, 1, 0], [0, 0, 0]].map(|tokens| sure(&tokens)), [900.0, 180.0, 0.0]);
    }

    #[test]
    fn a_run_that_asks_can_begin_and_pays_nobody() {
        let given = quorum_core::config::load(None, &["preset=digits".into()]).unwrap();
        let asking = SamplingSettings { longest: Some(7), ..SamplingSettings::writing(4, 1.0) };
        let c = sampling(&given, (Path::new("d.parquet"), true), Path::new("d"), 130, &asking);
        to_validated_toml(&c).unwrap();
        assert_eq!((c.run.steps, c.rollout.prompts_per_step, c.rollout.group_size), (3, 44, 4));
        assert_eq!((c.rollout.max_new_tokens, c.template.thinking), (7, Thinking::Off));
        for answers in [["1", "1", "2"], ["1", "1", "1"], ["1", "2", "3"]] {
            let vote = vote(&answers.map(|a| Some(a.to_owned())), &c.vote);
            assert!(!vote.outcome.has_winner() || vote.distinct == 1, "{vote:?}");
        }
    }
}
