//! The teacher's votes, one per training question and generation.
//! Filled as answers arrive, and read to compute rewards.
//!
//! `teacher.rate` below 1 makes the teacher a moving average; Co-rewarding II uses `every=1`, `rate=0.01` and
//! `final_rate=1e-5`.
//! The learner then holds another copy of the trained weights, which every worker fetches directly from the
//! coordinator. For a large model, raise `teacher.every` or use LoRA.

use crate::teacher_answer::TeacherAnswer;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// One version's teacher answers, by row.
pub type Generation = Vec<(u64, Arc<TeacherAnswer>)>;

type AnswersByRow = HashMap<u64, Arc<TeacherAnswer>>;

/// The votes of all generations. With a schema, their rows are cells.
#[derive(Debug, Default)]
pub struct Votes {
    /// By the version that answered, then by row of the training data.
    generations: RwLock<BTreeMap<u64, AnswersByRow>>,
}

impl Votes {
    /// Adds the vote of `version` on a question.
    pub fn add(&self, version: u64, row: u64, teacher_answer: TeacherAnswer) {
        let mut generations = self.write();
        generations.entry(version).or_default().insert(row, Arc::new(teacher_answer));
    }

    /// Restores votes from the ledger, as (version, row, teacher answer).
    pub fn remember(&self, teacher_answers: Vec<(u64, u64, TeacherAnswer)>) {
        for (version, row, teacher_answer) in teacher_answers {
            self.add(version, row, teacher_answer);
        }
    }

    /// The vote that rewards this row's groups in `step`, from the newest generation whose version is at most `step`.
    pub fn get(&self, step: u64, row: u64) -> Option<Arc<TeacherAnswer>> {
        self.newest(step, row).map(|(_, teacher_answer)| teacher_answer)
    }

    /// Like [`Self::get`], but also returns the version that answered.
    pub fn newest(&self, step: u64, row: u64) -> Option<(u64, Arc<TeacherAnswer>)> {
        let generations = self.read();
        let (version, votes) = generations.range(..=step).next_back()?;
        Some((*version, votes.get(&row)?.clone()))
    }

    /// The generations that the pool stage has not seen, each by row.
    pub fn unpooled(&self) -> Vec<(u64, Generation)> {
        let generations = self.read();
        let mut unpooled = Vec::new();
        for (&version, answers) in generations.iter() {
            // The pool stage replaces a whole generation at once, so checking one entry is enough.
            if answers.values().next().is_some_and(|answer| answer.pool.is_none()) {
                unpooled.push((version, sort_by_row(answers.iter())));
            }
        }
        unpooled
    }

    /// A generation's teacher answers that match a predicate, by row.
    pub fn those(&self, version: u64, predicate: impl Fn(&TeacherAnswer) -> bool) -> Generation {
        let generations = self.read();
        let Some(answers) = generations.get(&version) else { return Vec::new() };
        sort_by_row(answers.iter().filter(|(_, answer)| predicate(answer)))
    }

    /// Drops the generations of later versions.
    pub fn forget_after(&self, version: u64) {
        self.write().retain(|answered, _| *answered <= version);
    }

    /// Drops the responses, not the votes, of generations that no step from `step` on learns from.
    pub fn forget_responses_before(&self, step: u64) {
        let mut generations = self.write();
        let Some(needed) = generations.range(..=step).next_back().map(|(version, _)| *version) else { return };
        for teacher_answer in generations.range_mut(..needed).flat_map(|(_, votes)| votes.values_mut()) {
            if teacher_answer.response.is_some() {
                *teacher_answer = Arc::new(TeacherAnswer { response: None, ..TeacherAnswer::clone(teacher_answer) });
            }
        }
    }

    /// Returns the numbers of questions that `version` answered and of answers trained on, and the mean agreement.
    pub fn summary(&self, version: u64) -> Option<(usize, usize, f64)> {
        let generations = self.read();
        let votes = generations.get(&version).filter(|votes| !votes.is_empty())?;
        let trained_on = votes.values().filter(|teacher_answer| teacher_answer.is_trained_on()).count();
        // Sum integer counts, so that hash map order cannot affect rounding.
        let mut agreeing = 0;
        let mut responses = 0;
        for answer in votes.values() {
            agreeing += answer.vote.clusters.first().map_or(0, |largest| largest.samples.len() as u64);
            responses += u64::from(answer.vote.pool());
        }
        Some((votes.len(), trained_on, agreeing as f64 / responses.max(1) as f64))
    }

    fn read(&self) -> RwLockReadGuard<'_, BTreeMap<u64, AnswersByRow>> {
        self.generations.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, BTreeMap<u64, AnswersByRow>> {
        self.generations.write().unwrap_or_else(PoisonError::into_inner)
    }
}

fn sort_by_row<'a>(answers: impl Iterator<Item = (&'a u64, &'a Arc<TeacherAnswer>)>) -> Generation {
    let mut generation = Vec::from_iter(answers.map(|(row, answer)| (*row, answer.clone())));
    generation.sort_by_key(|(row, _)| *row);
    generation
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::vote::{VoteRule, vote};

    #[test]
    fn the_newest_generation_before_a_step_votes() {
        let teacher_answer = |answers: &[&str]| {
            let answers: Vec<_> = answers.iter().map(|a| Some((*a).to_owned())).collect();
            TeacherAnswer::from_vote(vote(&answers, &VoteRule { band_low: 0.6, ..VoteRule::default() }))
        };
        let votes = Votes::default();
        votes.add(0, 7, teacher_answer(&["1", "1", "2"]));
        votes.add(0, 8, teacher_answer(&["1", "2", "3"]));
        votes.add(4, 7, teacher_answer(&["2", "2", "2"]));
        let majority = |step| votes.get(step, 7).and_then(|l| l.vote.majority.clone());
        assert_eq!([0, 3, 4, 9].map(majority), ["1", "1", "2", "2"].map(|a| Some(a.to_owned())));
        assert!(votes.get(4, 8).is_none(), "an older generation does not stand in for a newer one");
        assert_eq!(votes.summary(0), Some((2, 1, 0.5)));
        assert_eq!(votes.summary(1), None);
    }
}
