//! Replay: the start model's answers to general questions, which join the rows of every step.

use crate::forgetting::TaskAnswers;
use crate::general::Reply;
use crate::inputs::{NoSuchTask, RunInputs};
use quorum_core::group::Group;
use quorum_core::types::{Completion, Finish};
use quorum_core::vote;
use quorum_data::{ImageBytes, Record};
use quorum_proto::v1;
use serde::{Deserialize, Serialize};

/// A general question and the start model's response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplayRow {
    question: String,
    system: Option<String>,
    /// By their hashes.
    images: Vec<String>,
    response: String,
    /// A response that reached the token limit is taught without a stop token.
    is_cut: bool,
}

impl ReplayRow {
    /// `None` if the response is blank.
    pub fn new(record: &Record, reply: Reply) -> Option<Self> {
        (!reply.text.trim().is_empty()).then(|| Self {
            question: record.question.clone(),
            system: record.system.clone(),
            images: record.images.iter().map(ImageBytes::hash).collect(),
            response: reply.text,
            is_cut: reply.is_cut,
        })
    }
}

/// Leaves out the rows whose response names an answer of the task, unless all do. A start model may answer "Banana."
/// when it is asked for a texture, and replaying that would teach the very habit that replay is there to prevent.
pub fn drop_task_answers(rows: &mut Vec<ReplayRow>, task: &TaskAnswers) {
    let is_general = |row: &ReplayRow| !task.is_named_in(&row.response);
    if rows.iter().any(is_general) {
        rows.retain(is_general);
    }
}

/// The rows of each of `replay.sources`, as the ledger stores them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replay {
    pub sources: Vec<Vec<ReplayRow>>,
}

impl Replay {
    /// The run's `n`th replayed row. The sources take turns, and each begins again when it is used up.
    fn pick(&self, n: u64) -> Option<&ReplayRow> {
        let sources = self.sources.len() as u64;
        let rows = self.sources.get(n.checked_rem(sources)? as usize)?;
        rows.get((n / sources).checked_rem(rows.len() as u64)? as usize)
    }
}

impl RunInputs {
    /// Takes the replayed rows, and serves those of their images that are not training images from `questions`.
    ///
    /// # Errors
    /// The index of a source that has lost an image.
    pub fn attach_replay<'a>(
        &mut self,
        replay: Replay,
        questions: impl Iterator<Item = &'a Record>,
    ) -> Result<(), usize> {
        for image in questions.flat_map(|record| &record.images) {
            self.blobs.entry(image.hash()).or_insert_with(|| image.clone());
        }
        let lacks_image = |row: &ReplayRow| row.images.iter().any(|hash| !self.blobs.contains_key(hash));
        if let Some(source) = replay.sources.iter().position(|rows| rows.iter().any(lacks_image)) {
            return Err(source);
        }
        self.replay = replay;
        Ok(())
    }

    /// Whether the run replays rows but has none, as when it only collects pseudo-labels. No step can be trained then.
    pub fn lacks_replay(&self) -> bool {
        self.config.replay_rows() > 0 && self.replay.sources.is_empty()
    }

    /// The learner's batch of a step: its own `items`, with the replayed rows spread evenly among them so that all
    /// gradient batches get their share. Only the learner sees these rows, so they count in no vote or reward.
    ///
    /// # Errors
    /// The replayed rows were not attached, or a response cannot be tokenised.
    pub fn mix_in_replay(&self, step: u64, items: Vec<v1::BatchItem>) -> Result<Vec<v1::BatchItem>, NoSuchTask> {
        let replayed = u64::from(self.config.replay_rows());
        let own = items.len() as u64;
        let mut mixed = Vec::new();
        for (index, item) in (0..).zip(items) {
            mixed.push(item);
            for n in index * replayed / own..(index + 1) * replayed / own {
                mixed.push(self.make_replay_item(step, step * replayed + n)?);
            }
        }
        for (slot, group) in (0..).zip(mixed.iter_mut().filter_map(|item| item.group.as_mut())) {
            group.slot = slot;
        }
        Ok(mixed)
    }

    fn make_replay_item(&self, step: u64, n: u64) -> Result<v1::BatchItem, NoSuchTask> {
        let row = self.replay.pick(n).ok_or_else(|| NoSuchTask::new("replay.share is set, but there are no rows"))?;
        let untokenised = || NoSuchTask::new(format!("cannot tokenise the replayed response `{}`", row.response));
        let mut tokens = self.tokens_of(&row.response).ok_or_else(untokenised)?;
        if row.is_cut {
            tokens.pop();
        }
        let completion = Completion {
            logprobs: vec![0.0; tokens.len()],
            tokens,
            finish: if row.is_cut { Finish::Length } else { Finish::Stop },
            text: row.response.clone(),
            ..Completion::blank(0)
        };
        let group = Group {
            step,
            slot: 0,
            prompt: n,
            version: 0,
            completions: vec![completion],
            vote: vote::vote(&[], &self.config.vote),
            rewards: vec![1.0],
        };
        let prompt = v1::PromptSpec {
            row: n,
            text: row.question.clone(),
            system: row.system.clone(),
            images: row.images.clone(),
        };
        let group = v1::GroupMsg::try_from(&group).map_err(NoSuchTask::new)?;
        Ok(v1::BatchItem { prompt: Some(prompt), group: Some(group) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::RunConfig;

    fn keep_general(responses: &[&str]) -> Vec<String> {
        let mut config = RunConfig::default();
        config.data.choices = vec![vec!["banana".into()], vec!["pepper".into(), "capsicum".into()]];
        let reply = |text: &str| Reply { text: text.into(), answer: None, is_cut: false };
        let mut rows = responses.iter().filter_map(|text| ReplayRow::new(&Record::default(), reply(text))).collect();
        drop_task_answers(&mut rows, &TaskAnswers::new(&config));
        rows.into_iter().map(|row| row.response).collect()
    }

    #[test]
    fn responses_that_name_a_listed_answer_are_not_replayed() {
        let responses = [" Bananas.", " Smooth.", " A capsicum lies on a shelf.", " Peppery."];
        assert_eq!(keep_general(&responses), [" Smooth.", " Peppery."]);
    }

    #[test]
    fn a_source_is_never_left_empty() {
        assert_eq!(keep_general(&[" Banana."]), [" Banana."]);
    }
}
