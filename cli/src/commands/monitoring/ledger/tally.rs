//! Reward totals over groups. Pure.

use quorum_core::vote::VoteRecord;
use quorum_votes::reward::Use;

/// An accuracy counter: `right` out of `total` cases with a label.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct AccuracyCount {
    pub right: u64,
    pub total: u64,
}

impl AccuracyCount {
    pub fn add(&mut self, right: bool) {
        if right {
            self.right += 1;
        }
        self.total += 1;
    }

    pub fn share(self) -> Option<f64> {
        (self.total > 0).then(|| self.right as f64 / self.total as f64)
    }
}

/// Sums over groups under one rule.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Tally {
    pub groups: u64,
    /// Groups whose rewards differ, so that some advantage is non-zero.
    pub teaching: u64,
    /// Groups dropped without rewards.
    pub dropped: u64,
    pub responses: u64,
    /// Sum of all rewards.
    pub reward_sum: f64,
    /// Accuracy of the rewarded answer over all rewarded groups; `teaching_right` covers only those with non-zero
    /// advantage.
    pub rewarded_right: AccuracyCount,
    pub teaching_right: AccuracyCount,
    /// `teaching_right` for each third of the steps.
    pub thirds: [AccuracyCount; 3],
}

impl Tally {
    /// Adds a group from the given `third` of the steps.
    /// `right` is whether the rewarded answer matches the label, if both are known.
    pub fn add(&mut self, third: usize, used: Use, rewards: &[f32], responses: u32, right: Option<bool>) {
        self.groups += 1;
        self.responses += u64::from(responses);
        self.reward_sum += rewards.iter().map(|reward| f64::from(*reward)).sum::<f64>();
        match used {
            Use::Teaches => self.teaching += 1,
            Use::Dropped => self.dropped += 1,
            Use::Flat => {}
        }

        if used == Use::Dropped {
            return;
        }
        let Some(right) = right else { return };
        self.rewarded_right.add(right);
        if used == Use::Teaches {
            self.teaching_right.add(right);
            if let Some(third) = self.thirds.get_mut(third) {
                third.add(right);
            }
        }
    }

    pub fn share(&self, part: u64) -> f64 {
        part as f64 / self.groups.max(1) as f64
    }

    pub fn mean_reward(&self) -> f64 {
        self.reward_sum / self.responses.max(1) as f64
    }
}

/// Key of the answer with the highest mean reward, if that is positive. Ties go to the answer with more votes.
pub(super) fn find_rewarded_answer<'a>(vote: &'a VoteRecord, rewards: &[f32]) -> Option<&'a str> {
    let mut best_key = None;
    let mut best_mean = 0.0;
    for cluster in &vote.clusters {
        let cluster_rewards = cluster.samples.iter().filter_map(|&sample| rewards.get(sample as usize));
        let reward_sum: f64 = cluster_rewards.copied().map(f64::from).sum();
        let mean = reward_sum / cluster.samples.len().max(1) as f64;
        if mean > best_mean {
            best_key = Some(cluster.key.as_str());
            best_mean = mean;
        }
    }
    best_key
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::vote::{VoteRule, vote};

    #[test]
    fn the_pseudo_label_is_the_answer_with_the_highest_reward() {
        let vote = vote(&["4", "5", "4", "6"].map(|a| Some(a.to_owned())), &VoteRule::default());
        assert_eq!(find_rewarded_answer(&vote, &[1.0, 0.0, 1.0, 0.0]), Some("4"));
        assert_eq!(find_rewarded_answer(&vote, &[0.5, 0.25, 0.5, 0.25]), Some("4"));
        assert_eq!(find_rewarded_answer(&vote, &[0.0, 0.0, 0.0, 1.0]), Some("6"), "a teacher's");
        assert_eq!(find_rewarded_answer(&vote, &[0.0; 4]), None);
        assert_eq!(find_rewarded_answer(&vote, &[-1.0, -0.5, -1.0, -1.0]), None);
        assert_eq!(find_rewarded_answer(&vote, &[]), None);
    }

    #[test]
    fn groups_that_teach_nothing_count_apart() {
        let mut tally = Tally::default();
        tally.add(0, Use::Teaches, &[1.0, 0.0], 2, Some(true));
        tally.add(2, Use::Teaches, &[1.0, 0.0], 2, Some(false));
        tally.add(2, Use::Flat, &[1.0, 1.0], 2, Some(true));
        tally.add(2, Use::Dropped, &[], 2, None);
        assert_eq!((tally.share(tally.teaching), tally.share(tally.dropped), tally.mean_reward()), (0.5, 0.25, 0.5));
        assert_eq!(
            (tally.rewarded_right, tally.teaching_right),
            (AccuracyCount { right: 2, total: 3 }, AccuracyCount { right: 1, total: 2 })
        );
        assert_eq!(tally.thirds.map(AccuracyCount::share), [Some(1.0), None, Some(0.0)]);
    }
}
