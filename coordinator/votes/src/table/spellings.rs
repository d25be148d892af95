//! Chooses among the spellings of one answer, such as `ACME Ltd` and an OCR's `ACMELTD`.

use super::{Answers, Pool, Row};
use std::collections::{BTreeMap, HashMap};

/// The evidence for a spelling in one row, the strongest first.
#[derive(Default, PartialEq, PartialOrd)]
struct SpellingSupport {
    /// The voters that prefer it.
    voters: usize,
    /// Whether it is the commonest in the whole pool.
    is_usual: bool,
    weight: f32,
}

impl Row<'_> {
    /// A voter's answers, the likeliest first, each with its number, and its spelling and probability.
    fn list_spelled(&self, voter: usize) -> impl Iterator<Item = (usize, (&str, f32))> {
        let pairs = self.ballots[voter].answers.iter().zip(&self.stored.ballots[voter].answers);
        pairs.map(|(&(answer, probability), (spelling, _))| (answer, (spelling.as_str(), probability)))
    }

    /// How a voter prefers to spell an answer in this row.
    pub fn find_spelling(&self, voter: usize, answer: usize) -> Option<&str> {
        self.list_spelled(voter).find(|(own, _)| *own == answer).map(|(_, (spelling, _))| spelling)
    }

    /// Of each answer, takes the spelling with the most support in this row. Unless it `counts_voters`, only their
    /// weights decide.
    pub(super) fn choose_spellings(&mut self, weights: &[f32], answers: &Answers, counts_voters: bool) {
        let mut by_answer = BTreeMap::<usize, BTreeMap<&str, SpellingSupport>>::new();
        for (voter, &weight) in weights.iter().enumerate().take(self.ballots.len()) {
            for (answer, (spelling, probability)) in self.list_spelled(voter) {
                let support = by_answer.entry(answer).or_default().entry(spelling).or_default();
                support.weight += weight * probability;
                if counts_voters && weight > 0.0 && self.find_spelling(voter, answer) == Some(spelling) {
                    support.voters += 1;
                    support.is_usual = spelling == answers.name(answer);
                }
            }
        }
        let mut chosen = Vec::new();
        for (answer, spellings) in by_answer {
            let best = spellings.into_iter().reduce(|best, other| if best.1 > other.1 { best } else { other });
            if let Some((best, _)) = best.filter(|(best, _)| *best != answers.name(answer)) {
                chosen.push((answer, best.to_owned()));
            }
        }
        self.spellings.extend(chosen);
    }
}

impl Pool<'_> {
    /// How a voter most often spells each answer that it gave in any row.
    pub fn list_usual_spellings(&self, voter: usize) -> HashMap<usize, &str> {
        let mut support = BTreeMap::<(usize, &str), f32>::new();
        for (answer, (spelling, probability)) in self.rows.iter().flat_map(|row| row.list_spelled(voter)) {
            *support.entry((answer, spelling)).or_default() += probability;
        }
        let mut rarest_first = Vec::from_iter(support);
        rarest_first.sort_by(|(_, a), (_, b)| a.total_cmp(b));
        rarest_first.into_iter().map(|(spelled, _)| spelled).collect()
    }
}
