//! Pure functions for runs that were extended with more steps.

use super::{RunConfig, RunSection};
use std::ops::Range;

impl RunSection {
    /// The length of the learning-rate schedule at `step` (counted from 0).
    /// This is the run's length when the step was first trained, so that a replayed step is bitwise identical.
    pub fn horizon(&self, step: u64) -> u64 {
        self.extended_from.iter().copied().find(|steps| step < *steps).unwrap_or(self.steps)
    }
}

impl RunConfig {
    /// The step ranges that the teacher labels in one round each, before the range's first step; empty without a
    /// teacher. Extending a run starts a new round for the added steps, except with voters, who answer only once.
    pub fn teacher_rounds(&self) -> Vec<Range<u64>> {
        if !self.teacher.votes() || self.run.steps == 0 {
            return Vec::new();
        }
        let every = if self.teacher.every == 0 { u64::MAX } else { self.teacher.every };
        let mut rounds = Vec::new();
        let mut from = 0;
        while from < self.run.steps {
            let regular = (from / every).saturating_add(1).saturating_mul(every);
            let to = if self.teacher.has_voters() { self.run.steps } else { regular.min(self.run.horizon(from)) };
            rounds.push(from..to);
            from = to;
        }
        rounds
    }

    /// Whether the teacher labels at this version with its moving-average weights instead of the policy's.
    pub fn average_answers(&self, version: u64) -> bool {
        let begins_round = version.is_multiple_of(self.teacher.every) || self.run.extended_from.contains(&version);
        self.teacher.averages() && (1..self.run.steps).contains(&version) && begins_round
    }

    /// Returns this configuration extended to `steps` steps, which must exceed its current length.
    #[must_use]
    pub fn extended(&self, steps: u64) -> Self {
        let mut more = self.clone();
        more.run.extended_from.push(self.run.steps);
        more.run.steps = steps;
        more
    }
}

#[cfg(test)]
mod tests {
    use super::super::{digest, load};

    #[test]
    fn an_extended_run_knows_what_it_was() {
        let first = load(None, &["run.steps=4".into()]).unwrap();
        let third = first.extended(6).extended(9);
        assert_eq!((&third.run.extended_from[..], third.run.steps), (&[4, 6][..], 9));
        assert_ne!(
            digest(&third),
            digest(&load(None, &["run.steps=9".into()]).unwrap()),
            "an extended run says that it is one"
        );
        assert_eq!([0, 3, 4, 5, 6, 8, 20].map(|s| third.run.horizon(s)), [4, 4, 6, 6, 9, 9, 9]);
        assert_eq!(first.run.horizon(3), 4);
    }

    #[test]
    fn every_step_has_its_teacher() {
        let of = |set: &[&str]| {
            let set = ["preset=digits-grpo"].iter().chain(set).map(|s| (*s).to_owned()).collect::<Vec<_>>();
            load(None, &set).unwrap().teacher_rounds()
        };
        assert!(of(&["run.steps=7"]).is_empty());
        assert_eq!(of(&["run.steps=7", "teacher.samples=4"]), std::slice::from_ref(&(0..7)));
        assert_eq!(of(&["run.steps=7", "teacher.samples=4", "teacher.every=3"]), [0..3, 3..6, 6..7]);
        let set = ["run.steps=9", "run.extended_from=[4]", "teacher.samples=16", "teacher.every=3", "teacher.rate=0.5"];
        let averaged = crate::config::load(None, &set.map(str::to_owned)).unwrap();
        assert_eq!((0..12).filter(|v| averaged.average_answers(*v)).collect::<Vec<_>>(), [3, 4, 6]);
        let extended = of(&["run.steps=7", "run.extended_from=[4]", "teacher.samples=4", "teacher.every=3"]);
        assert_eq!(extended, [0..3, 3..4, 4..6, 6..7]);
    }

    #[test]
    fn numbers_of_steps_that_do_not_rise_are_refused() {
        for wrong in ["[100]", "[5,5]", "[0]", "[7,3]"] {
            let e = load(None, &["run.steps=20".into(), format!("run.extended_from={wrong}")]);
            assert!(wrong == "[100]" || e.is_err(), "{wrong}");
            assert!(wrong != "[100]" || e.unwrap_err().to_string().contains("quorum extend"));
        }
        load(None, &["run.steps=20".into(), "run.extended_from=[5,7]".into()]).unwrap();
    }
}
