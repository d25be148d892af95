//! A group decoded from the ledger.

use anyhow::{Context, anyhow};
use prost::Message;
use quorum_core::group::Group;
use quorum_core::types::{Completion, Finish};
use quorum_core::vote::VoteRecord;
use quorum_proto::v1;
use quorum_store::ledger::{EvalRow, GroupRow};
use quorum_votes::teacher_answer::TeacherAnswer;

pub(super) struct GroupEntry {
    pub step: u64,
    pub prompt_index: u32,
    /// Row of the question.
    pub row: u64,
    pub version: u64,
    pub worker: String,
    pub vote: VoteRecord,
    /// One reward per response; empty if the teacher's vote rewarded no response.
    pub rewards: Vec<f32>,
    /// `None` once pruned. In self-training, all but one are blank.
    pub responses: Option<Vec<Completion>>,
}

impl GroupEntry {
    pub fn read(row: GroupRow) -> anyhow::Result<Self> {
        let location = || format!("group of step {}, slot {}", row.step + 1, row.slot);
        let vote: VoteRecord = serde_json::from_str(&row.vote).context("its vote").with_context(location)?;
        let rewards = serde_json::from_str(&row.rewards).context("its rewards").with_context(location)?;
        let responses = match row.body.as_deref() {
            None | Some([]) => None,
            Some(body) => Some(decode_responses(body, vote.pool()).with_context(location)?),
        };
        Ok(Self {
            rewards,
            responses,
            vote,
            step: row.step,
            prompt_index: row.slot,
            row: row.prompt,
            version: row.version,
            worker: row.worker,
        })
    }

    /// Converts the teacher's answers to a question into the equivalent self-training group.
    pub fn from_teacher_answer(row: &EvalRow) -> anyhow::Result<Self> {
        let TeacherAnswer { vote, response, .. } = row.read()?;
        let rewards = match &response {
            Some(stored) if stored.is_rewarded => reward_only(stored.sample, vote.pool()),
            _ => Vec::new(),
        };

        let mut responses: Vec<Completion> = (0..vote.pool()).map(Completion::blank).collect();
        if let Some(stored) = response
            && let Some(completion) = responses.get_mut(stored.sample as usize)
        {
            completion.finish = if stored.cut { Finish::Length } else { Finish::Stop };
            completion.text = stored.text;
            completion.tokens = stored.tokens;
        }

        let &EvalRow { version, slot: prompt_index, row, .. } = row;
        Ok(Self {
            step: version,
            prompt_index,
            row,
            version,
            worker: String::new(),
            vote,
            rewards,
            responses: Some(responses),
        })
    }

    /// The reward of response `i`; 0 if the group has no rewards.
    pub fn reward(&self, i: usize) -> f32 {
        self.rewards.get(i).copied().unwrap_or(0.0)
    }

    /// Response `i`, if it was stored.
    pub fn response(&self, i: usize) -> Option<&Completion> {
        // A real response has at least one token, so an empty one is a blank.
        self.responses.as_ref()?.get(i).filter(|response| !response.tokens.is_empty())
    }
}

/// The rewards of a group in which the response `rewarded` gets 1, and all others 0.
pub(super) fn reward_only(rewarded: u32, group_size: u32) -> Vec<f32> {
    (0..group_size).map(|sample| f32::from(sample == rewarded)).collect()
}

fn decode_responses(body: &[u8], group_size: u32) -> anyhow::Result<Vec<Completion>> {
    let message = v1::GroupMsg::decode(body)?;
    let group = Group::try_from(message).map_err(|error| anyhow!("{error}"))?;
    let stored = group.completions;
    if stored.len() == group_size as usize {
        return Ok(stored);
    }

    // A self-training group stores only one response, so fill in blanks for the others.
    let find_or_blank = |sample| match stored.iter().find(|response| response.sample == sample) {
        Some(response) => response.clone(),
        None => Completion::blank(sample),
    };
    Ok((0..group_size).map(find_or_blank).collect())
}
