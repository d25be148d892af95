//! Turns the replies of a trial into its findings. Pure.

use super::ask::RowReplies;
use quorum_core::answer::{Choices, ExtractRule, Grader, Notation, closes_thought};
use quorum_core::vote::VoteRule;
use quorum_preflight::plan::choose::{Answering, ImageSize, SizeComparison, VoteTrial};
use quorum_votes::evaluate::average;

/// An answer is clear if this share of the samples gives it.
const CLEAR_SHARE: f64 = 0.6;
/// Shares of the responses that reach the trial's limit.
const OFTEN_CUT: f64 = 0.25;
const MOSTLY_CUT: f64 = 0.75;

/// What is needed to compare the answers to one row.
pub(super) struct TrialRow {
    pub choices: Choices,
    /// Only in a run that trains on labels.
    pub label: Option<String>,
}

impl TrialRow {
    fn make_grader(&self, notation: Notation) -> Grader {
        Grader::from(notation).with_choices(self.choices.clone())
    }

    fn is_same(&self, notation: Notation, a: Option<&String>, b: Option<&String>) -> bool {
        a.zip(b).is_some_and(|(a, b)| self.make_grader(notation).same(a, b))
    }

    /// The share of the samples that give this answer.
    fn measure_support(&self, notation: Notation, replies: &RowReplies, answer: Option<&String>) -> f64 {
        measure_share(replies.samples.iter().map(|sample| self.is_same(notation, sample.as_ref(), answer)))
    }
}

/// The greedy replies to all rows with one suffix.
pub(super) struct TriedSuffix {
    pub suffix: String,
    pub replies: Vec<RowReplies>,
}

fn measure_share(cases: impl Iterator<Item = bool>) -> f64 {
    average(&Vec::from_iter(cases.map(f64::from)))
}

impl TriedSuffix {
    /// All but the agreement and the accuracy. `rule` is that of the run.
    pub fn describe(&self, rule: &VoteRule) -> Answering {
        let by_box = VoteRule { extract: ExtractRule::default(), ..rule.clone() };
        let is_boxed = |replies: &RowReplies| {
            let is_thinking = (rule.open_thought || replies.text.contains("<think>")) && !closes_thought(&replies.text);
            by_box.answer(&replies.text).is_some() || (replies.is_cut && is_thinking)
        };
        let answered = || self.replies.iter().filter(|replies| replies.tokens > 0);
        let words = Vec::from_iter(answered().map(|replies| replies.text.split_whitespace().count() as f64));
        let tokens = Vec::from_iter(answered().map(|replies| replies.tokens as f64));
        let cut_share = measure_share(answered().map(|replies| replies.is_cut));
        // The trial's limit may have cut long reasoning short, so the responses that ended speak for the others.
        let can_judge = |replies: &&RowReplies| !replies.is_cut || is_boxed(replies) || cut_share > MOSTLY_CUT;
        let shows_length = |replies: &&RowReplies| !replies.is_cut || cut_share > OFTEN_CUT;
        Answering {
            suffix: self.suffix.clone(),
            boxed: measure_share(answered().filter(can_judge).map(is_boxed)),
            words: average(&words),
            tokens: average(&tokens),
            most_tokens: answered().filter(shows_length).map(|replies| replies.tokens).max().unwrap_or(0),
            ..Answering::default()
        }
    }
}

/// Each suffix's findings. Answers are read as a run with that suffix would read them.
pub(super) fn compare_suffixes(tried: &[TriedSuffix], rows: &[TrialRow], rule: &VoteRule) -> Vec<Answering> {
    let lenient = VoteRule { extract: ExtractRule { whole: true, ..rule.extract.clone() }, ..rule.clone() };
    let read = |replies: &RowReplies| lenient.answer(&replies.text).filter(|_| !replies.is_cut);
    let answers = Vec::from_iter(tried.iter().map(|one| Vec::from_iter(one.replies.iter().map(read))));

    let mut all = Vec::new();
    for (index, one) in tried.iter().enumerate() {
        let answering = one.describe(rule);
        let notation = if answering.boxes() { rule.notation } else { Notation::Text };
        let mut agreements = Vec::new();
        let mut grades = Vec::new();
        for (at, row) in rows.iter().enumerate() {
            let own = answers[index][at].as_ref();
            let others = (0..tried.len()).filter(|&other| other != index);
            agreements.extend(others.map(|other| row.is_same(notation, own, answers[other][at].as_ref())));

            let grader = row.make_grader(notation);
            let Some(label) = row.label.as_deref().and_then(|label| grader.label(label)) else { continue };
            grades.push(own.and_then(|own| grader.read(own)).is_some_and(|own| label.accepts_answer(&own)));
        }
        let accuracy = (!grades.is_empty()).then(|| measure_share(grades.into_iter()));
        all.push(Answering { agreement: measure_share(agreements.into_iter()), accuracy, ..answering });
    }
    all
}

/// The votes with one size of the images.
pub(super) struct TriedSize {
    pub size: ImageSize,
    pub replies: Vec<RowReplies>,
}

pub(super) fn compare_sizes(
    smaller: &TriedSize,
    larger: &TriedSize,
    rows: &[TrialRow],
    notation: Notation,
) -> SizeComparison {
    let mut with_smaller = Vec::new();
    let mut with_own = Vec::new();
    for ((row, small), large) in rows.iter().zip(&smaller.replies).zip(&larger.replies) {
        with_smaller.push(row.measure_support(notation, large, small.greedy.as_ref()));
        with_own.push(row.measure_support(notation, large, large.greedy.as_ref()));
    }
    SizeComparison {
        smaller: smaller.size,
        larger: larger.size,
        with_smaller: average(&with_smaller),
        with_own: average(&with_own),
    }
}

/// `votes` and `views` have the replies to the first of the `rows`. `views` is empty if none were tried.
pub(super) fn count_votes(
    votes: &[RowReplies],
    views: &[RowReplies],
    rows: &[TrialRow],
    notation: Notation,
) -> VoteTrial {
    let mut trial = VoteTrial { rows: votes.len(), rows_with_views: views.len(), ..VoteTrial::default() };
    for (row, replies) in rows.iter().zip(votes) {
        trial.cut_off += usize::from(replies.is_cut);
        trial.clear += usize::from(row.measure_support(notation, replies, replies.vote.as_ref()) >= CLEAR_SHARE);
    }
    for (row, replies) in rows.iter().zip(views) {
        let differs = |vote: Option<&String>| vote.is_some() && !row.is_same(notation, vote, replies.greedy.as_ref());
        trial.changed_by_sampling += usize::from(differs(replies.vote.as_ref()));
        trial.changed_by_views += usize::from(differs(replies.vote_across_views.as_ref()));
    }
    trial
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suffixes_are_compared_by_their_answers_and_not_by_their_spelling() {
        let try_with = |suffix: &str, texts: [&str; 2]| TriedSuffix {
            suffix: suffix.into(),
            replies: texts.map(|text| RowReplies { text: text.into(), tokens: 3, ..RowReplies::default() }).into(),
        };
        let tried = [
            try_with("a", ["Apples.", "It is a pear."]),
            try_with("b", ["apple", "Lemon"]),
            try_with("c", ["So \\boxed{apple}", "So \\boxed{pear}"]),
        ];
        let rows = ["apple", "pear"].map(|label| TrialRow { choices: Choices::default(), label: Some(label.into()) });
        let found = compare_suffixes(&tried, &rows, &VoteRule::default());
        assert_eq!((found[0].words, found[0].boxed, found[0].accuracy), (2.5, 0.0, Some(0.5)));
        assert_eq!((found[1].agreement, found[2].boxed, found[2].accuracy), (0.5, 1.0, Some(1.0)));
    }
}
