//! What the model says to prompts, in sample-only runs, read from their ledgers.

use super::Summary;
use crate::commands::options::RunOptions;
use crate::commands::scratch::{without_learning, written};
use crate::commands::subrun::{Subruns, run_visibly};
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

/// Most prompts of a step. The step is part of the random key of a sample.
const PROMPTS: usize = 64;

/// The responses to one prompt.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Sampled {
    /// Of the run's data.
    pub row: u64,
    pub said: Vec<Said>,
    pub vote: VoteRecord,
}

/// A response.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Said {
    pub text: String,
    /// Probability of its tokens up to the first with a letter: in `**Yes**` the stars say nothing.
    pub sure: f64,
    /// It was cut off at the length limit.
    pub cut: bool,
}

/// How many responses there are, and how many of them are `valid`.
pub(super) fn counted(sampled: &[Sampled], valid: impl Fn(&Said) -> bool) -> Summary {
    let all = || sampled.iter().flat_map(|s| &s.said);
    Summary { written: all().count(), valid: all().filter(|said| valid(said)).count(), ..Summary::default() }
}

/// Who is asked, and where that is written down.
pub(super) struct Asker<'a> {
    pub options: &'a RunOptions,
    pub config: &'a RunConfig,
    /// Holds a run for each round of questions until all is done.
    pub work: PathBuf,
    /// What those runs took.
    pub seconds: Cell<f64>,
}

/// How prompts are answered.
pub(super) struct Asking<'a> {
    pub samples: u32,
    pub temperature: f32,
    pub suffix: &'a str,
    /// Whether answers are read in the responses.
    pub answers: bool,
    /// Longest response, tokens, if that is not the run's.
    pub longest: Option<u32>,
}

impl Asking<'_> {
    /// Free text: nothing is asked of its form, and no answer is read in it.
    pub fn writing(samples: u32, temperature: f32) -> Self {
        Self { samples, temperature, suffix: "", answers: false, longest: None }
    }
}

impl Asker<'_> {
    /// What the model says to each prompt, in the run `name`, which goes on where it was.
    pub fn ask(&self, name: &str, prompts: &[Record], asking: &Asking<'_>) -> anyhow::Result<Vec<Sampled>> {
        let dir = &self.work.join(name);
        let (data, images) = (dir.with_extension("parquet"), prompts.iter().any(|r| !r.images.is_empty()));
        // Also when it resumes: the run then checks that these are the prompts that it began with.
        write_parquet(&data, prompts)?;
        let config = sampling(self.config, (&data, images), dir, prompts.len(), asking);
        run_visibly(&mut Subruns::new(self.options, None).sample(&config, SampleOnly::Rollouts)?)?;
        let seconds = Ledger::inspect(&dir.join(LEDGER))?.seconds;
        self.seconds.update(|before| before + seconds);
        let mut all = read(dir, &Checkpoint::open(Path::new(&self.config.model.path))?.processor)?;
        all.iter_mut().for_each(|sampled| sampled.said.truncate(asking.samples as usize));
        Ok(all)
    }
}

/// A run that samples: its vote pays nobody, and nothing is learned.
fn sampling(
    given: &RunConfig,
    (data, images): (&Path, bool),
    dir: &Path,
    prompts: usize,
    asking: &Asking<'_>,
) -> RunConfig {
    let steps = prompts.div_ceil(PROMPTS).max(1);
    let mut c = without_learning(given, dir, steps as u64);
    c.data =
        DataSection { suffix: asking.suffix.to_owned(), paraphrases: Vec::new(), ..written(&given.data, data, images) };
    c.rollout.prompts_per_step = prompts.div_ceil(steps).max(1) as u32;
    // The smallest group has two.
    (c.rollout.group_size, c.rollout.temperature) = (asking.samples.max(2), asking.temperature);
    c.rollout.repeats = false;
    c.rollout.max_new_tokens = asking.longest.map_or(c.rollout.max_new_tokens, |n| n.min(c.rollout.max_new_tokens));
    if asking.longest.is_some() {
        // Families that reason before they answer would use up these few tokens.
        c.template.thinking = Thinking::Off;
    }
    (c.vote.band_low, c.vote.band_high) = (0.0, 0.0);
    if !asking.answers {
        c.vote.extract_command.clear();
    }
    c.eval.enabled = false;
    c
}

/// All prompts of a finished run by row, each as it was asked first.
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
            let said = |c: v1::CompletionMsg| Said {
                sure: opening(&c, |token| processor.decode(&[token], true).unwrap_or_default()),
                cut: c.finish == v1::Finish::Length as i32,
                text: c.text,
            };
            let said = group.completions.into_iter().map(said).collect();
            all.push(Sampled { row: row.prompt, said, vote: serde_json::from_str(&row.vote)? });
        }
    }
    // The last step may ask some again.
    all.sort_by_key(|s| s.row);
    all.dedup_by_key(|s| s.row);
    Ok(all)
}

/// [`Said::sure`] of a response; `spelt`: the text of a token.
fn opening(response: &v1::CompletionMsg, spelt: impl Fn(u32) -> String) -> f64 {
    let word = response.tokens.iter().position(|token| spelt(*token).contains(char::is_alphabetic));
    word.map_or(0.0, |word| response.logprobs.iter().take(word + 1).map(|l| f64::from(*l)).sum::<f64>().exp())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::scratch::checked;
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
        let asking = Asking { longest: Some(7), ..Asking::writing(4, 1.0) };
        let c = sampling(&given, (Path::new("d.parquet"), true), Path::new("d"), 130, &asking);
        checked(&c).unwrap();
        assert_eq!((c.run.steps, c.rollout.prompts_per_step, c.rollout.group_size), (3, 44, 4));
        assert_eq!((c.rollout.max_new_tokens, c.template.thinking), (7, Thinking::Off));
        for answers in [["1", "1", "2"], ["1", "1", "1"], ["1", "2", "3"]] {
            let vote = vote(&answers.map(|a| Some(a.to_owned())), &c.vote);
            assert!(!vote.outcome.pays() || vote.distinct == 1, "{vote:?}");
        }
    }
}
