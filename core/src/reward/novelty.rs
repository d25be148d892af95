//! EVOL-RL's reward: the majority gets 0.5 to 1, other answers −1 to −0.5, and missing answers −1. Within each range,
//! responses worded least like the rest of the group score highest. Similarity is the cosine of word-bigram counts (the
//! paper uses embeddings).

use super::{Pool, Rewards, Rule, sum};
use std::collections::HashMap;

pub(super) static RULE: Rule = Rule {
    name: "novelty",
    own_votes: false,
    needs_views: false,
    needs_labels: false,
    by_vote: true,
    reads_responses: true,
    judged: None,
    between_views: false,
    description: "by agreement with the group's majority answer, more if it was worded unlike the others: **no label of the \
           training data was used**",
    assign,
};

fn assign(pool: &Pool, rewards: &mut Rewards) {
    let Some(majority) = &pool.votes.majority else { return };
    rewards.amounts.fill(-1.0);
    let bags: Vec<Bag> = pool.responses.iter().map(|r| Bag::from_text(&r.text)).collect();
    let winners = pool.find_responses(majority);
    let others: Vec<u32> =
        pool.record.clusters.iter().filter(|c| c.samples != winners).flat_map(|c| c.samples.clone()).collect();
    for (part, low) in [(winners, 0.5), (&others[..], -1.0)] {
        let novel: Vec<f64> = part.iter().map(|&i| novelty(&bags, part, i as usize)).collect();
        let least = novel.iter().copied().fold(f64::INFINITY, f64::min);
        let range = novel.iter().copied().fold(f64::NEG_INFINITY, f64::max) - least;
        for (&i, value) in part.iter().zip(novel) {
            let scaled = if range > 0.0 { (value - least) / range } else { 0.5 };
            rewards.assign(&[i], (low + 0.5 * scaled) as f32);
        }
    }
}

/// 1 − (half the mean similarity to the other responses in `part` + half the largest similarity to any other response).
fn novelty(bags: &[Bag], part: &[u32], i: usize) -> f64 {
    let Some(own) = bags.get(i) else { return 0.0 };
    let peers = || part.iter().map(|&j| j as usize).filter(|&j| j != i).filter_map(|j| bags.get(j));
    let mean = sum(peers().map(|bag| own.likeness(bag))) / peers().count().max(1) as f64;
    let nearest =
        bags.iter().enumerate().filter(|(j, _)| *j != i).map(|(_, bag)| own.likeness(bag)).fold(0.0, f64::max);
    1.0 - 0.5 * mean - 0.5 * nearest
}

/// The word-bigram counts of a text.
struct Bag<'a> {
    pairs: HashMap<(&'a str, &'a str), f64>,
    length: f64,
}

impl<'a> Bag<'a> {
    fn from_text(text: &'a str) -> Self {
        let mut pairs: HashMap<_, f64> = HashMap::new();
        let words = std::iter::once("").chain(text.split_whitespace());
        words.clone().zip(words.skip(1)).for_each(|pair| *pairs.entry(pair).or_default() += 1.0);
        // Squares of integers sum exactly in any order.
        let length = pairs.values().map(|n| n * n).sum::<f64>().sqrt();
        Self { pairs, length }
    }

    fn likeness(&self, other: &Self) -> f64 {
        let dot: f64 = self.pairs.iter().filter_map(|(pair, n)| Some(n * other.pairs.get(pair)?)).sum();
        if dot == 0.0 { 0.0 } else { dot / (self.length * other.length) }
    }
}
