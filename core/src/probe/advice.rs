//! Suggests settings that fit the data better than the current ones.

use super::{Advice, ENOUGH, Sampled, agrees, is_sure, percent, share};
use crate::config::RunConfig;
use crate::health::Point;
use crate::vote::VoteRecord;
use std::collections::BTreeMap;

/// Suggests a longer token limit and bounds for the agreement band, where they would help.
pub(super) fn advice(step: &Point, groups: &[Sampled<'_>], c: &RunConfig) -> Vec<Advice> {
    let teaching: Vec<&VoteRecord> = groups.iter().filter(|g| g.teaches).map(|g| g.vote).collect();
    let longer = step.truncated.filter(|cut| *cut > 0.05).map(|cut| Advice {
        key: "rollout.max_new_tokens",
        value: c.rollout.max_new_tokens.saturating_mul(2).to_string(),
        why: format!("{} of the responses are truncated", percent(cut)),
    });
    longer.into_iter().chain(band_low(&teaching, c)).chain(band_high(&teaching, c)).collect()
}

/// Suggests the lowest `vote.band_low` at which 80 % of majorities are clear, if it keeps a quarter of the groups with
/// a reward signal.
fn band_low(teaching: &[&VoteRecord], c: &RunConfig) -> Option<Advice> {
    let sure = |tenths: u32| {
        let left: Vec<_> = teaching.iter().filter(|vote| agrees(vote, tenths)).collect();
        let enough = left.len() >= ENOUGH && 4 * left.len() >= teaching.len();
        share(&left, |vote| is_sure(vote)).filter(|_| enough)
    };
    let now = sure(0)?;
    let tenths = (0..10).find(|tenths| sure(*tenths).is_some_and(|share| share >= 0.8))?;
    let band = f64::from(tenths) / 10.0;
    (band > f64::from(c.vote.band_low) + 1e-6).then(|| Advice {
        key: "vote.band_low",
        value: band.to_string(),
        why: format!(
            "{} of the majorities with non-zero advantage are clear now, {} of those in this band",
            percent(now),
            percent(sure(tenths).unwrap_or(0.0))
        ),
    })
}

/// Suggests `vote.band_high` if most nearly unanimous groups vote for the same answer, which the policy would learn to
/// give to every question.
fn band_high(teaching: &[&VoteRecord], c: &RunConfig) -> Option<Advice> {
    let high: Vec<_> =
        teaching.iter().filter(|vote| agrees(vote, 8)).filter_map(|vote| vote.clusters.first()).collect();
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    high.iter().for_each(|cluster| *counts.entry(cluster.key.as_str()).or_default() += 1);
    let most = counts.values().copied().max().unwrap_or(0);
    (high.len() >= ENOUGH && 2 * most > high.len() && c.vote.band_high > 0.8).then(|| Advice {
        key: "vote.band_high",
        value: "0.8".to_owned(),
        why: format!(
            "{most} of {} nearly unanimous groups vote for the same answer, which would be learned for all questions",
            high.len()
        ),
    })
}
