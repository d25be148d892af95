//! The probabilities of a question's choices, and the answers and vote derived from them. Pure.

use quorum_core::answer::Grader;
use quorum_core::vote::{Outcome, VoteRecord, VoteRule, vote_with};
use serde::{Deserialize, Serialize};

/// Maximum number of choices stored, so that ledger rows stay small.
pub const MAX_STORED_CHOICES: usize = 64;

/// A ballot omits choices below this probability and keeps at most `ON_BALLOT`, since a run holds one per voter and
/// row.
const NEGLIGIBLE: f32 = 1e-4;
const ON_BALLOT: usize = 16;

/// Below this mean coverage, choice scores are a poor guide to what the model would answer.
const LOW_COVERAGE: f32 = 0.2;

/// A warning if the model gives the choices little of its probability, on average over these rows.
pub fn low_coverage(rows: impl IntoIterator<Item = f32>) -> Option<String> {
    let covered = Vec::from_iter(rows);
    let coverage = covered.iter().sum::<f32>() / covered.len() as f32;
    (coverage < LOW_COVERAGE).then(|| {
        format!(
            "the model gives the choices only {:.0} % of its probability, so their scores may say little: see its own \
             words with `quorum answer` without --choices, then add them as synonyms or ask for the name only",
            100.0 * coverage
        )
    })
}

/// The token sequences that workers score for a question's choices.
#[derive(Debug, Default)]
pub struct Candidates {
    /// The name of each choice.
    pub names: Vec<String>,
    /// The distinguishing tokens of each spelling, and its choice.
    pub prefixes: Vec<(Vec<u32>, usize)>,
    /// True for a contrastive model's captions, where each choice takes its best one. Otherwise spellings are summed.
    pub captions: bool,
}

/// The scored choices of one question.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Scores {
    /// Names and their probabilities, normalised over the choices; the likeliest first, and at least one.
    pub answers: Vec<(String, f32)>,
    /// The probability that a free response begins like any of the choices.
    pub coverage: f32,
}

impl Scores {
    /// Builds scores from the candidates' log-probs. `None` unless each candidate has a valid one.
    pub fn from_logprobs(candidates: &Candidates, logprobs: &[f32]) -> Option<Self> {
        let is_valid = |logprob: &f32| (f32::MIN..=0.1).contains(logprob);
        if logprobs.len() != candidates.prefixes.len() || !logprobs.iter().all(is_valid) {
            return None;
        }

        // Weights are relative to the likeliest candidate, so that they cannot all underflow.
        let highest = f64::from(logprobs.iter().copied().reduce(f32::max)?);
        let mut weights = vec![0.0_f64; candidates.names.len()];
        for (&(_, choice), &logprob) in candidates.prefixes.iter().zip(logprobs) {
            let weight = (f64::from(logprob) - highest).exp();
            if candidates.captions {
                weights[choice] = weights[choice].max(weight);
            } else {
                weights[choice] += weight;
            }
        }

        let total: f64 = weights.iter().sum();
        let probabilities = weights.iter().map(|weight| (weight / total) as f32);
        let mut answers = Vec::from_iter(candidates.names.iter().cloned().zip(probabilities));
        answers.sort_by(|(_, a), (_, b)| b.total_cmp(a));
        answers.truncate(MAX_STORED_CHOICES);
        Some(Self { answers, coverage: (total * highest.exp()).min(1.0) as f32 })
    }

    /// The name of the likeliest choice.
    pub(crate) fn likeliest(&self) -> &str {
        self.answers.first().map_or("", |(name, _)| name)
    }

    /// Trims the scores for a voter's ballot.
    pub fn without_negligible(mut self) -> Self {
        let likely = self.answers.partition_point(|(_, probability)| *probability >= NEGLIGIBLE);
        self.answers.truncate(likely.clamp(1, ON_BALLOT));
        self
    }

    /// Samples a choice using `uniform` in [0, 1). Temperature 0 gives the most likely choice.
    pub fn draw(&self, temperature: f32, uniform: f64) -> &str {
        let Some((first, most)) = self.answers.first() else { return "" };
        if temperature == 0.0 {
            return first;
        }
        let weight = |p: &f32| f64::from(p / most).powf(1.0 / f64::from(temperature));
        let mut left = uniform * self.answers.iter().map(|(_, p)| weight(p)).sum::<f64>();
        for (name, probability) in &self.answers {
            left -= weight(probability);
            if left < 0.0 {
                return name;
            }
        }
        first
    }

    /// A vote of one response that gives `name`.
    /// Its agreement is the likeliest choice's probability, to which the band of `rule` applies.
    pub fn vote(&self, name: &str, rule: &VoteRule, grader: &Grader) -> VoteRecord {
        let mut vote = vote_alone(name, grader);
        vote.agreement = self.probability_at(0);
        vote.margin = self.probability_at(0) - self.probability_at(1);
        vote.entropy_nats = self.entropy();
        if vote.outcome.has_winner() {
            vote.outcome = if vote.agreement < rule.band_low {
                Outcome::BelowThreshold
            } else if vote.agreement > rule.band_high {
                Outcome::AboveBand
            } else {
                Outcome::Used
            };
        }
        if !vote.outcome.has_winner() {
            vote.majority = None;
        }
        vote
    }

    fn probability_at(&self, rank: usize) -> f32 {
        self.answers.get(rank).map_or(0.0, |(_, probability)| *probability)
    }

    fn entropy(&self) -> f32 {
        let probabilities = self.answers.iter().map(|(_, p)| f64::from(*p));
        let nats: f64 = probabilities.filter(|&p| p > 0.0).map(|p| -p * p.ln()).sum();
        (nats as f32).max(0.0)
    }
}

/// The vote of a single response that gives this answer.
pub(crate) fn vote_alone(answer: &str, grader: &Grader) -> VoteRecord {
    let rule = VoteRule { min_votes: 1, ..VoteRule::default() };
    let vote_for = |text: &str| vote_with(&[Some(text.to_owned())], &rule, grader);
    let mut vote = vote_for(answer);
    if vote.clusters.is_empty() && !answer.trim().is_empty() {
        // A field's label, such as `€`, may be no answer to a grader.
        vote = vote_for(&blake3::hash(answer.as_bytes()).to_hex());
    }
    // A vote abbreviates a long answer, but a label is needed whole.
    if let Some(cluster) = vote.clusters.first_mut() {
        answer.clone_into(&mut cluster.example);
    }
    vote
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scores(logprobs: &[f32]) -> Option<Scores> {
        let prefixes = vec![(vec![1], 0), (vec![2], 1), (vec![3], 1)];
        Scores::from_logprobs(
            &Candidates { names: vec!["cat".into(), "dog".into()], prefixes, captions: false },
            logprobs,
        )
    }

    #[test]
    fn spellings_add_up_and_are_normalised_over_the_choices() {
        let scored = scores(&[0.1f32, 0.05, 0.25].map(f32::ln)).unwrap();
        assert_eq!(scored.answers, [("dog".to_owned(), 0.75), ("cat".to_owned(), 0.25)]);
        assert!((scored.coverage - 0.4).abs() < 1e-6);
        assert_eq!(scores(&[-900.0, -2000.0, -2000.0]).unwrap().answers[0], ("cat".to_owned(), 1.0));
        assert_eq!([&[-1.0, -1.0][..], &[-1.0, f32::NAN, -1.0], &[1.0, -1.0, -1.0]].map(scores), [None, None, None]);
    }

    #[test]
    fn draws_follow_the_temperature_and_the_vote_its_band() {
        let scored = scores(&[0.1f32, 0.05, 0.25].map(f32::ln)).unwrap();
        let draws = [(0.0, 0.99), (1.0, 0.74), (1.0, 0.76), (0.5, 0.89), (0.5, 0.91)];
        assert_eq!(draws.map(|(temperature, u)| scored.draw(temperature, u)), ["dog", "dog", "cat", "dog", "cat"]);
        let vote = |band_low| {
            let rule = VoteRule { band_low, ..VoteRule::default() };
            scored.vote("dog", &rule, &rule.grader())
        };
        assert_eq!((vote(0.7).winner().map(|c| c.example.as_str()), vote(0.7).margin), (Some("dog"), 0.5));
        assert_eq!((vote(0.8).outcome, vote(0.8).majority), (Outcome::BelowThreshold, None));
    }
}
