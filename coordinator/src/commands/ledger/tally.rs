//! Reward totals over groups. Pure.

use quorum_core::vote::VoteRecord;
use quorum_labels::reward::Use;

/// An accuracy counter: `right` out of `of` cases with a label.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Right {
    pub right: u64,
    pub of: u64,
}

impl Right {
    pub fn add(&mut self, right: bool) {
        self.right += u64::from(right);
        self.of += 1;
    }

    pub fn share(self) -> Option<f64> {
        (self.of > 0).then(|| self.right as f64 / self.of as f64)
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
    pub rewarded_right: Right,
    pub teaching_right: Right,
    /// `teaching_right` for each third of the steps.
    pub thirds: [Right; 3],
}

impl Tally {
    /// Adds a group. `right` is whether the rewarded answer matches the label, if both are known.
    pub fn add(&mut self, third: usize, used: Use, rewards: &[f32], responses: u32, right: Option<bool>) {
        self.groups += 1;
        self.responses += u64::from(responses);
        self.reward_sum += rewards.iter().map(|r| f64::from(*r)).sum::<f64>();
        match used {
            Use::Teaches => self.teaching += 1,
            Use::Dropped => self.dropped += 1,
            Use::Flat => {}
        }
        let Some(right) = right.filter(|_| used != Use::Dropped) else { return };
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
pub(super) fn rewarded_answer<'a>(vote: &'a VoteRecord, rewards: &[f32]) -> Option<&'a str> {
    let mut best: Option<(f64, &str)> = None;
    for cluster in &vote.clusters {
        let reward_sum: f64 =
            cluster.samples.iter().filter_map(|i| rewards.get(*i as usize)).map(|r| f64::from(*r)).sum();
        let mean = reward_sum / cluster.samples.len().max(1) as f64;
        if mean > best.map_or(0.0, |(most, _)| most) {
            best = Some((mean, &cluster.key));
        }
    }
    best.map(|(_, key)| key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::vote::{VoteRule, vote};

    #[test]
    fn the_answer_that_pays_is_the_one_paid_most() {
        let vote = vote(&["4", "5", "4", "6"].map(|a| Some(a.to_owned())), &VoteRule::default());
        assert_eq!(rewarded_answer(&vote, &[1.0, 0.0, 1.0, 0.0]), Some("4"));
        assert_eq!(rewarded_answer(&vote, &[0.5, 0.25, 0.5, 0.25]), Some("4"));
        assert_eq!(rewarded_answer(&vote, &[0.0, 0.0, 0.0, 1.0]), Some("6"), "a teacher's");
        assert_eq!(rewarded_answer(&vote, &[0.0; 4]), None);
        assert_eq!(rewarded_answer(&vote, &[-1.0, -0.5, -1.0, -1.0]), None);
        assert_eq!(rewarded_answer(&vote, &[]), None);
    }

    #[test]
    fn groups_that_teach_nothing_count_apart() {
        let mut t = Tally::default();
        t.add(0, Use::Teaches, &[1.0, 0.0], 2, Some(true));
        t.add(2, Use::Teaches, &[1.0, 0.0], 2, Some(false));
        t.add(2, Use::Flat, &[1.0, 1.0], 2, Some(true));
        t.add(2, Use::Dropped, &[], 2, None);
        assert_eq!((t.share(t.teaching), t.share(t.dropped), t.mean_reward()), (0.5, 0.25, 0.5));
        assert_eq!((t.rewarded_right, t.teaching_right), (Right { right: 2, of: 3 }, Right { right: 1, of: 2 }));
        assert_eq!(t.thirds.map(Right::share), [Some(1.0), None, Some(0.0)]);
    }
}
