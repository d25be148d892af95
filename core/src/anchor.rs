//! Anchors: training questions that the start model answers and the policy later answers again. Voting adds no new
//! knowledge, so a policy that abandons the start model's clear majorities is drifting rather than improving, however
//! well its own votes agree. Pure.

use crate::config::RunConfig;
use crate::vote::VoteRecord;

/// Maximum number of anchors, enough to measure a share to about six percentage points.
pub const MOST: u32 = 256;

/// The anchor schedule: the first step samples all anchors, and each later step the next few.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Anchors {
    /// Total number of anchors; 0 if the run has none.
    pub all: u32,
    each: u32,
}

impl Anchors {
    /// The schedule for a run with `questions` training questions.
    pub fn from_config(config: &RunConfig, questions: usize) -> Self {
        let requested = config.prompts_of_share(config.rollout.anchor_share);
        let votes = config.objective.kind.samples() || config.imitates();
        let all = if requested > 0 && votes { questions.min(MOST as usize) as u32 } else { 0 };
        Self { all, each: requested.min(all) }
    }

    /// Number of anchors sampled in `step` (counted from 0).
    pub fn count_in_step(self, step: u64) -> u32 {
        if step == 0 { self.all } else { self.each }
    }

    /// Total number of anchor groups in a run of `steps` steps.
    pub fn count_in_run(self, steps: u64) -> u64 {
        steps.checked_sub(1).map_or(0, |later| u64::from(self.all) + later * u64::from(self.each))
    }

    /// Maps an index within a step to an anchor; `None` if the index is out of range.
    pub fn at_index(self, step: u64, index: u32) -> Option<usize> {
        let all = u64::from(self.all);
        let position = || (step.saturating_sub(1) % all * u64::from(self.each) + u64::from(index)) % all;
        (index < self.count_in_step(step)).then(|| position() as usize)
    }
}

/// How many of the start model's clear majorities the policy retains, among the anchors of a step.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Retention {
    /// Number of majorities that led by two standard deviations (e.g. 7 of 8) and were voted on again.
    pub clear: u32,
    retained: u32,
}

impl Retention {
    /// Counts over pairs of (start model's vote, policy's vote) on the same question.
    pub fn from_votes<'a>(votes: impl IntoIterator<Item = (&'a VoteRecord, &'a VoteRecord)>) -> Self {
        let clear = votes.into_iter().filter(|(start, _)| start.leads_by(2));
        let count = |sum: Self, stands| Self { clear: sum.clear + 1, retained: sum.retained + u32::from(stands) };
        clear.filter_map(|(start, now)| start.stands_in(now)).fold(Self::default(), count)
    }

    /// The share retained; `None` if there were no clear majorities.
    pub fn share(self) -> Option<f64> {
        (self.clear > 0).then(|| f64::from(self.retained) / f64::from(self.clear))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vote::{VoteRule, vote};

    fn anchors(share: f32, questions: usize) -> Anchors {
        let mut config = RunConfig::default();
        config.rollout.anchor_share = share;
        config.rollout.prompts_per_step = 10;
        Anchors::from_config(&config, questions)
    }

    #[test]
    fn the_first_step_asks_all_and_later_ones_take_turns() {
        let sampled = |of: Anchors, step| (0..999).map_while(|index| of.at_index(step, index)).collect::<Vec<_>>();
        let few = anchors(0.25, 7);
        assert_eq!(sampled(few, 0), [0, 1, 2, 3, 4, 5, 6]);
        assert_eq!([1, 2, 3, 4].map(|step| sampled(few, step)), [[0, 1, 2], [3, 4, 5], [6, 0, 1], [2, 3, 4]]);
        assert_eq!(sampled(anchors(1.0, 2), 5), [0, 1], "none twice in a step");
        assert_eq!([0, 1].map(|step| anchors(0.01, 9000).count_in_step(step)), [256, 1]);
        assert_eq!([0, 1, 4].map(|steps| few.count_in_run(steps)), [0, 7, 16]);
        assert!(sampled(anchors(0.0, 7), 0).is_empty());
        assert!(sampled(anchors(1.0, 0), 1).is_empty());
    }

    #[test]
    fn only_clear_majorities_count_and_only_a_majority_keeps_them() {
        // One character per response; a dot is a missing answer.
        let of = |letters: &str| {
            let answers: Vec<_> = letters.chars().map(|c| (c != '.').then(|| c.to_string())).collect();
            vote(&answers, &VoteRule::default())
        };
        let retention = |start, now| Retention::from_votes([(&of(start), &of(now))]).share();
        assert_eq!(retention("11111112", "11122345"), Some(1.0));
        assert_eq!(["22211345", "11112222", "........"].map(|now| retention("11111112", now)), [Some(0.0); 3]);
        assert_eq!(
            [retention("11111123", "22222222"), retention("111", "222"), retention("....", "2222")],
            [None; 3],
            "not clear"
        );
        assert_eq!(retention("11111111", ""), None, "given up");
        let one = of("1111");
        let two = of("2222");
        assert_eq!(
            Retention::from_votes([(&one, &one), (&one, &two), (&two, &two)]),
            Retention { clear: 3, retained: 2 }
        );
    }
}
