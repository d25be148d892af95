//! Adds the replayed rows to a run's inputs and to the learner's batches.

use super::{Replay, ReplayRow};
use crate::inputs::{NoSuchTask, RunInputs};
use quorum_core::group::Group;
use quorum_core::types::{Completion, Finish};
use quorum_core::vote;
use quorum_data::Record;
use quorum_proto::v1;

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
            let replayed_before = index * replayed / own;
            let replayed_after = (index + 1) * replayed / own;
            for n in replayed_before..replayed_after {
                mixed.push(self.make_replay_item(step, step * replayed + n)?);
            }
        }

        let groups = mixed.iter_mut().filter_map(|item| item.group.as_mut());
        for (slot, group) in (0..).zip(groups) {
            group.slot = slot;
        }
        Ok(mixed)
    }

    /// The batch item for the run's `n`th replayed row.
    fn make_replay_item(&self, step: u64, n: u64) -> Result<v1::BatchItem, NoSuchTask> {
        let row = self.replay.pick(n).ok_or_else(|| NoSuchTask::new("replay.share is set, but there are no rows"))?;
        let untokenised = || NoSuchTask::new(format!("cannot tokenise the replayed response `{}`", row.response));
        let mut tokens = self.tokenise_response(&row.response).ok_or_else(untokenised)?;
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
        let name_blob =
            |hash: &String| self.blobs.get(hash).map_or_else(|| hash.clone(), |image| self.name_blob(image));
        let prompt = v1::PromptSpec {
            row: n,
            text: row.question.clone(),
            system: row.system.clone(),
            prefill: row.prefill.clone(),
            images: row.images.iter().map(name_blob).collect(),
            ..Default::default()
        };
        let group = v1::GroupMsg::try_from(&group).map_err(NoSuchTask::new)?;
        Ok(v1::BatchItem { prompt: Some(prompt), group: Some(group) })
    }
}
