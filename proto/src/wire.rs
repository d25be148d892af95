//! All conversions between wire messages and domain types.

use crate::v1;
use quorum_core::group::Group;
use quorum_core::task::TaskKind;
use quorum_core::types::{Completion, Finish, Sampling, Span};

/// A message with a missing or invalid field.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("malformed message: {0}")]
pub struct WireError(pub String);

fn bad<T>(what: impl Into<String>) -> Result<T, WireError> {
    Err(WireError(what.into()))
}

impl From<TaskKind> for v1::Purpose {
    fn from(p: TaskKind) -> Self {
        v1::Purpose::try_from(i32::from(p.key()) + 1).unwrap_or_default()
    }
}

/// Parses a message's `purpose` field into a task kind.
pub fn task_kind(value: i32) -> Result<TaskKind, WireError> {
    let known = TaskKind::ALL.into_iter().find(|p| i32::from(p.key()) + 1 == value);
    known.ok_or_else(|| WireError(format!("purpose {value} is not known")))
}

impl From<Sampling> for v1::SamplingSpec {
    fn from(s: Sampling) -> Self {
        Self { temperature: s.temperature, top_p: s.top_p, top_k: s.top_k, max_new_tokens: s.max_new_tokens }
    }
}

impl From<v1::SamplingSpec> for Sampling {
    fn from(s: v1::SamplingSpec) -> Self {
        Self { temperature: s.temperature, top_p: s.top_p, top_k: s.top_k, max_new_tokens: s.max_new_tokens }
    }
}

impl From<&Completion> for v1::CompletionMsg {
    fn from(c: &Completion) -> Self {
        let finish = match c.finish {
            Finish::Stop => v1::Finish::Stop,
            Finish::Length => v1::Finish::Length,
        };
        Self {
            sample: c.sample,
            view: c.view,
            tokens: c.tokens.clone(),
            logprobs: c.logprobs.clone(),
            finish: finish.into(),
            text: c.text.clone(),
            judged: c.judged,
            spans: c.spans.iter().map(|&Span { start, version }| v1::SpanMsg { start, version }).collect(),
            masked: c.masked.clone(),
        }
    }
}

impl TryFrom<v1::CompletionMsg> for Completion {
    type Error = WireError;

    fn try_from(c: v1::CompletionMsg) -> Result<Self, WireError> {
        let finish = match v1::Finish::try_from(c.finish) {
            Ok(v1::Finish::Stop) => Finish::Stop,
            Ok(v1::Finish::Length) => Finish::Length,
            Ok(v1::Finish::Unspecified) | Err(_) => return bad(format!("finish {} is not known", c.finish)),
        };
        if c.tokens.len() != c.logprobs.len() {
            return bad(format!(
                "sample {} has {} tokens but {} log-probs",
                c.sample,
                c.tokens.len(),
                c.logprobs.len()
            ));
        }
        if c.logprobs.iter().any(|l| !l.is_finite()) {
            return bad(format!("sample {} has a log-prob that is not finite", c.sample));
        }
        if c.judged.is_some_and(|judged| !(0.0..f32::INFINITY).contains(&judged)) {
            return bad(format!("what sample {} is judged with is no number from 0 on", c.sample));
        }
        Ok(Self {
            sample: c.sample,
            view: c.view,
            tokens: c.tokens,
            logprobs: c.logprobs,
            finish,
            text: c.text,
            judged: c.judged,
            spans: c.spans.into_iter().map(|v1::SpanMsg { start, version }| Span { start, version }).collect(),
            masked: c.masked,
        })
    }
}

impl TryFrom<&Group> for v1::GroupMsg {
    type Error = WireError;

    fn try_from(g: &Group) -> Result<Self, WireError> {
        Ok(Self {
            step: g.step,
            slot: g.slot,
            prompt: g.prompt,
            version: g.version,
            completions: g.completions.iter().map(Into::into).collect(),
            vote_json: serde_json::to_string(&g.vote).map_err(|e| WireError(e.to_string()))?,
            rewards: g.rewards.clone(),
            ..Self::default()
        })
    }
}

impl TryFrom<v1::GroupMsg> for Group {
    type Error = WireError;

    fn try_from(g: v1::GroupMsg) -> Result<Self, WireError> {
        if !g.rewards.is_empty() && g.rewards.len() != g.completions.len() {
            return bad(format!("group has {} completions but {} rewards", g.completions.len(), g.rewards.len()));
        }
        if g.rewards.iter().any(|r| !r.is_finite()) {
            return bad("group has a reward that is not finite");
        }
        let vote = serde_json::from_str(&g.vote_json).map_err(|e| WireError(format!("vote record: {e}")))?;
        let completions = g.completions.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?;
        Ok(Self {
            step: g.step,
            slot: g.slot,
            prompt: g.prompt,
            version: g.version,
            completions,
            vote,
            rewards: g.rewards,
        })
    }
}
