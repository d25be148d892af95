//! GMAE's reward treats a group's vote as one random draw. Each response gets its mean normalised advantage over random
//! contexts, i.e. halves of the group that include it. Set `objective.scale_advantages` as for any reward: the learner
//! centres and scales once more.

use super::{Pool, Rewards, Rule};

pub(super) static RULE: Rule = Rule {
    name: "expected",
    own_votes: true,
    needs_views: false,
    needs_labels: false,
    by_vote: false,
    reads_responses: false,
    judged: None,
    between_views: false,
    description: "by agreement with the majority of random halves of its group, on average: **no label of the training data \
           was used**",
    assign,
};

/// Number of contexts drawn per distinct answer.
const CONTEXTS: u32 = 64;

fn assign(pool: &Pool, rewards: &mut Rewards) {
    let n = pool.responses.len();
    let size = n.div_ceil(2).max(2);
    if n < 2 || pool.record.answered < pool.rule.min_votes {
        return;
    }
    // Compute one expectation per answer, from draws independent of sample order, so that equal answers get equal
    // rewards.
    let clusters = &pool.record.clusters;
    let mut all: Vec<Option<usize>> =
        clusters.iter().enumerate().flat_map(|(index, c)| std::iter::repeat_n(Some(index), c.samples.len())).collect();
    all.resize(n, None);
    rewards.amounts.fill(expected(&all, None, size, rewards.uniform).min(0.0));
    for (index, cluster) in clusters.iter().enumerate() {
        let amount = expected(&all, Some(index), size, rewards.uniform);
        rewards.assign(&cluster.samples, amount);
    }
}

/// Mean advantage of a response with answer `own` (`None` if missing), over contexts of `size` responses: itself and
/// others drawn from `all`.
fn expected(all: &[Option<usize>], own: Option<usize>, size: usize, uniform: &mut dyn FnMut(u32) -> f32) -> f32 {
    let mut others = all.to_vec();
    if let Some(at) = others.iter().position(|answer| *answer == own) {
        others.remove(at);
    }
    let first = own.map_or(0, |index| index as u32 + 1) * CONTEXTS;
    let mut sum = 0.0;
    for context in first..first + CONTEXTS {
        let mut drawn = others.clone();
        // A partial Fisher–Yates shuffle.
        for at in 0..(size - 1).min(drawn.len()) {
            let left = drawn.len() - at;
            let draw = f64::from(uniform(context * all.len() as u32 + at as u32)) * left as f64;
            drawn.swap(at, at + (draw as usize).min(left - 1));
        }
        drawn.truncate(size - 1);
        sum += advantage(own, drawn.into_iter(), size);
    }
    (sum / f64::from(CONTEXTS)) as f32
}

/// Normalised advantage of a response in cluster `own` within a context of `size`, where the majority is rewarded 1.
/// Returns 0 if no answer leads.
fn advantage(own: Option<usize>, others: impl Iterator<Item = Option<usize>>, size: usize) -> f64 {
    let mut votes: Vec<u32> = Vec::new();
    for cluster in others.chain([own]).flatten() {
        votes.resize(votes.len().max(cluster + 1), 0);
        votes[cluster] += 1;
    }
    let most = votes.iter().copied().max().unwrap_or(0);
    let mut leading = votes.iter().enumerate().filter(|(_, n)| **n == most && most > 0).map(|(at, _)| at);
    let (Some(winner), None) = (leading.next(), leading.next()) else { return 0.0 };
    let winners = f64::from(most);
    let size = size as f64;
    if winners == size {
        return 0.0;
    }
    let mean = winners / size;
    let deviation = (winners * (1.0 - mean) / (size - 1.0)).sqrt();
    let reward = if own == Some(winner) { 1.0 } else { 0.0 };
    (reward - mean) / deviation
}

#[cfg(test)]
mod tests {
    use super::advantage;

    #[test]
    fn advantages_of_a_context() {
        // Rewards 1, 1, 1, 0: mean 0.75, unbiased standard deviation 0.5.
        let others = || [Some(0), Some(0), Some(1)].into_iter();
        assert_eq!(advantage(Some(0), others(), 4), 0.5);
        assert_eq!(advantage(Some(1), others(), 4), 0.0, "two against two: nobody leads");
        assert_eq!(advantage(None, [Some(0), Some(0), Some(0)].into_iter(), 4), -1.5);
        assert_eq!(advantage(Some(0), [Some(0); 3].into_iter(), 4), 0.0, "unanimous");
        assert_eq!(advantage(None, [None; 3].into_iter(), 4), 0.0);
    }
}
