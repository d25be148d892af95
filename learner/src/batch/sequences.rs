//! Decides which completions of a group are trained on, and with which advantages.

use super::preference::{Candidate, pick_pair};
use super::{Sequence, Usage};
use quorum_core::advantage::{AdvantageRule, advantages};
use quorum_core::config::{ObjectiveKind, RunConfig, Truncated};
use quorum_core::health::rollback;
use quorum_core::types::{Completion, Finish};
use quorum_core::vote::VoteRecord;
use quorum_proto::v1;
use quorum_proto::wire::WireError;
use std::collections::BTreeSet;

/// Returns how a group is used, and its training sequences.
pub(super) fn select_sequences(
    group: v1::GroupMsg,
    head: &v1::BatchHead,
    config: &RunConfig,
) -> Result<(Usage, Vec<Sequence>), WireError> {
    if !is_trainable(&group, config)? {
        return Ok((Usage::Dropped, Vec::new()));
    }
    if group.rewards.len() != group.completions.len() {
        let reason = format!("group has {} completions but {} rewards", group.completions.len(), group.rewards.len());
        return Err(WireError(reason));
    }
    if config.objective.kind == ObjectiveKind::Dpo {
        let candidates = collect_candidates(group, config)?;
        return Ok(pick_pair(&candidates, config.rollout.reward.rule().between_views));
    }

    // Masked completions count in the advantages of the others, and are left out only afterwards.
    let advantages = compute_advantages(&group, head, config)?;
    let mut sequences = Vec::with_capacity(advantages.len());
    for (completion, advantage) in group.completions.into_iter().zip(advantages) {
        let completion = Completion::try_from(completion)?;
        if should_mask_truncated(config) && completion.finish == Finish::Length {
            continue;
        }
        sequences.push(Sequence::new(completion, advantage));
    }

    // Classify before scaling, so that a group of weight 0 still counts in the mean and the KL term, like one of small
    // weight.
    let usage = classify(&sequences);
    // These groups have the same majority without their images, so the user may want them to count less.
    if head.same_blind.contains(&group.slot) {
        for sequence in &mut sequences {
            sequence.advantage *= config.objective.blind_weight;
        }
    }
    Ok((usage, sequences))
}

/// After a rollback, a group that is rewarded by its own vote needs a higher agreement to be trained on. Returns
/// whether this group has less than that.
pub(super) fn is_below_gate(group: &v1::GroupMsg, rollbacks: u32, config: &RunConfig) -> Result<bool, WireError> {
    if rollbacks == 0 || !config.rewards_by_own_vote() || group.completions.is_empty() {
        return Ok(false);
    }
    let vote = parse_vote(group)?;
    Ok(vote.outcome.has_winner() && vote.agreement < rollback::gate(config, rollbacks))
}

/// Whether a group has completions and, unless they come from the data set, a reward signal.
fn is_trainable(group: &v1::GroupMsg, config: &RunConfig) -> Result<bool, WireError> {
    if group.completions.is_empty() {
        return Ok(false);
    }
    if config.objective.kind.needs_responses() {
        return Ok(true);
    }
    if config.rewards_by_own_vote() {
        return Ok(parse_vote(group)?.outcome.has_winner());
    }
    // When a teacher votes, a group without a reward signal arrives with no rewards.
    let teacher_abstained = config.teacher.votes() && group.rewards.is_empty();
    Ok(!teacher_abstained)
}

/// Returns how many of a group's completions, from the first on, are trained on.
fn count_trained(group: &v1::GroupMsg, config: &RunConfig) -> usize {
    let limit = config.rollout.train_size as usize;
    let is_supervised = !config.objective.kind.samples();
    if limit == 0 || is_supervised { group.completions.len() } else { limit.min(group.completions.len()) }
}

/// Whether completions that reached the length limit are left out of the loss.
fn should_mask_truncated(config: &RunConfig) -> bool {
    config.objective.kind.samples() && config.rollout.truncated == Truncated::Mask
}

/// Returns the advantage of each completion that is trained on.
fn compute_advantages(group: &v1::GroupMsg, head: &v1::BatchHead, config: &RunConfig) -> Result<Vec<f32>, WireError> {
    let trained = count_trained(group, config);
    // Rewards are unused when the responses are given (supervised) or a teacher scores each token (distillation).
    if !config.objective.kind.uses_rewards() || !config.objective.kind.samples() {
        return Ok(vec![1.0; trained]);
    }

    let rewards = group.rewards.get(..trained).unwrap_or_default();
    let mut advantages = advantages(rewards, &AdvantageRule::from(&config.objective));
    if is_doubted(group, head, config)? {
        // A doubtful vote may discourage responses, but reinforces none.
        for advantage in &mut advantages {
            if *advantage > 0.0 {
                *advantage = 0.0;
            }
        }
    }
    Ok(advantages)
}

/// Whether the vote behind a group's rewards (its own or the teacher's) has an agreement below
/// `objective.negative_below`.
fn is_doubted(group: &v1::GroupMsg, head: &v1::BatchHead, config: &RunConfig) -> Result<bool, WireError> {
    if config.teacher.votes() {
        return Ok(head.doubted.contains(&group.slot));
    }
    let threshold = config.objective.negative_below;
    Ok(threshold > 0.0 && parse_vote(group)?.agreement < threshold)
}

fn classify(sequences: &[Sequence]) -> Usage {
    if sequences.is_empty() {
        Usage::Dropped
    } else if sequences.iter().all(|sequence| sequence.advantage == 0.0) {
        Usage::Flat
    } else {
        Usage::Train
    }
}

/// Returns the responses that may be part of a preference pair. One without an answer is left out, because moving away
/// from it teaches little. So is one that the judge could not score.
fn collect_candidates(group: v1::GroupMsg, config: &RunConfig) -> Result<Vec<Candidate>, WireError> {
    let trained = count_trained(&group, config);
    let answered: BTreeSet<u32> =
        parse_vote(&group)?.clusters.into_iter().flat_map(|cluster| cluster.samples).collect();
    let has_judge = config.rollout.reward.rule().judged.is_some();

    let mut candidates = Vec::with_capacity(trained);
    for (completion, reward) in group.completions.into_iter().zip(group.rewards).take(trained) {
        let completion = Completion::try_from(completion)?;
        let is_masked = should_mask_truncated(config) && completion.finish != Finish::Stop;
        let lacks_score = has_judge && completion.judged.is_none();
        if !is_masked && !lacks_score && answered.contains(&completion.sample) {
            candidates.push(Candidate { completion, reward });
        }
    }
    Ok(candidates)
}

fn parse_vote(group: &v1::GroupMsg) -> Result<VoteRecord, WireError> {
    serde_json::from_str(&group.vote_json).map_err(|e| WireError(format!("vote record: {e}")))
}
