//! Turns the replies of a trial into its findings. Pure.

use super::ask::RowReplies;
use quorum_core::answer::{Choices, ExtractRule, Grader, Notation, closes_thought};
use quorum_core::vote::VoteRule;
use quorum_preflight::plan::choose::{Answering, BesideBare, ImageSize, SizeComparison, VoteTrial};
use quorum_votes::evaluate::{Gain, average};

/// An answer is clear if this share of the samples gives it.
const CLEAR_SHARE: f64 = 0.6;
/// An answer of more words is a sentence.
const SHORT_WORDS: usize = 4;
/// A share of the responses that reach the trial's limit.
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

    /// Whether a vote can compare the answer with others.
    fn is_short(&self, answer: &str) -> bool {
        let is_choice = || self.make_grader(Notation::Text).choice(answer).is_some();
        answer.split_whitespace().count() <= SHORT_WORDS || is_choice()
    }

    /// Counts what an instruction has made of the answer to the `bare` question.
    fn count_effect(&self, bare: Option<&String>, own: Option<&String>, counts: &mut BesideBare) {
        let Some(short) = bare.filter(|bare| self.is_short(bare)) else {
            counts.shortened += usize::from(own.is_some_and(|own| self.is_short(own)));
            return;
        };
        let is_own = |text: &str| self.is_same(Notation::Text, Some(&text.to_owned()), own);
        if is_own(short) {
            counts.kept += 1;
        } else if short.split_whitespace().any(is_own) {
            counts.shortened += 1;
        } else {
            counts.overturned += 1;
        }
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
    /// All that needs no other suffix and no label. `rule` is that of the run.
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
        Answering {
            suffix: self.suffix.clone(),
            boxed: measure_share(answered().filter(can_judge).map(is_boxed)),
            words: average(&words),
            tokens: average(&tokens),
            most_tokens: answered().map(|replies| replies.tokens).max().unwrap_or(0),
            ..Answering::default()
        }
    }
}

/// Each suffix's findings. Answers are read as a run with that suffix would read them.
pub(super) fn compare_suffixes(tried: &[TriedSuffix], rows: &[TrialRow], rule: &VoteRule) -> Vec<Answering> {
    let lenient = VoteRule { extract: ExtractRule { whole: true, ..rule.extract.clone() }, ..rule.clone() };
    let read = |replies: &RowReplies| lenient.answer(&replies.text).filter(|_| !replies.is_cut);
    let answers = Vec::from_iter(tried.iter().map(|one| Vec::from_iter(one.replies.iter().map(read))));

    let bare = tried.iter().position(|one| one.suffix.is_empty());
    let mut all = Vec::new();
    for (index, one) in tried.iter().enumerate() {
        let answering = one.describe(rule);
        let notation = if answering.boxes() { rule.notation } else { Notation::Text };
        let mut agreements = Vec::new();
        let mut beside_bare = BesideBare::default();
        let mut grades = Vec::new();
        for (at, row) in rows.iter().enumerate() {
            let own = answers[index][at].as_ref();
            let others = (0..tried.len()).filter(|&other| other != index);
            agreements.extend(others.map(|other| row.is_same(notation, own, answers[other][at].as_ref())));
            if let Some(bare) = bare {
                row.count_effect(answers[bare][at].as_ref(), own, &mut beside_bare);
            }

            let grader = row.make_grader(notation);
            let Some(label) = row.label.as_deref().and_then(|label| grader.label(label)) else { continue };
            grades.push(own.and_then(|own| grader.read(own)).is_some_and(|own| label.accepts_answer(&own)));
        }
        all.push(Answering { agreement: measure_share(agreements.into_iter()), beside_bare, grades, ..answering });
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
) -> Option<SizeComparison> {
    let mut with_own = Vec::new();
    let mut losses = Vec::new();
    let mut changed = 0;
    for ((row, small), large) in rows.iter().zip(&smaller.replies).zip(&larger.replies) {
        let small_answer = small.greedy.as_ref();
        let large_answer = large.greedy.as_ref();
        let support = row.measure_support(notation, large, large_answer);
        with_own.push(support);
        losses.push(support - row.measure_support(notation, large, small_answer));
        changed += usize::from(small_answer != large_answer && !row.is_same(notation, small_answer, large_answer));
    }
    Some(SizeComparison {
        smaller: smaller.size,
        larger: larger.size,
        rows: losses.len(),
        changed,
        with_own: average(&with_own),
        loss: Gain::from_differences(&losses)?,
    })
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
            try_with("", ["Apples.", "I think it is a pear."]),
            try_with("b", ["apple", "Lemon"]),
            try_with("c", ["So \\boxed{apple}", "So \\boxed{pear}"]),
        ];
        let rows = ["apple", "pear"].map(|label| TrialRow { choices: Choices::default(), label: Some(label.into()) });
        let found = compare_suffixes(&tried, &rows, &VoteRule::default());
        assert_eq!((found[0].words, found[0].boxed, &found[0].grades[..]), (3.5, 0.0, &[true, false][..]));
        assert_eq!((found[1].agreement, found[2].boxed, &found[2].grades[..]), (0.5, 1.0, &[true, true][..]));
        assert_eq!(found[1].beside_bare, BesideBare { shortened: 1, kept: 1, overturned: 0 });
    }

    #[test]
    fn a_word_of_the_bare_answer_is_shorter_but_a_part_of_a_number_is_another_answer() {
        let row = TrialRow { choices: Choices::default(), label: None };
        let mut counts = BesideBare::default();
        for (bare, own) in [("Green apples.", Some("Apple")), ("43", Some("4")), ("43", None)] {
            row.count_effect(Some(&bare.to_owned()), own.map(str::to_owned).as_ref(), &mut counts);
        }
        assert_eq!(counts, BesideBare { shortened: 1, kept: 0, overturned: 2 });
    }

    #[test]
    fn a_larger_image_needs_more_than_a_few_changed_answers() {
        let rows = Vec::from_iter((0..8).map(|_| TrialRow { choices: Choices::default(), label: None }));
        let [one, four, _] = ImageSize::LADDERS[0];
        let answer = |text: &str| RowReplies {
            greedy: Some(text.into()),
            samples: vec![Some(text.into()); 4],
            ..RowReplies::default()
        };
        let larger = TriedSize { size: four, replies: vec![answer("liver"); 8] };
        for (changed, chosen) in [(0, one), (3, one), (7, four)] {
            let replies = (0..8).map(|row| answer(if row < changed { "lung" } else { "liver" })).collect();
            let comparison = compare_sizes(&TriedSize { size: one, replies }, &larger, &rows, Notation::Text).unwrap();
            assert_eq!((comparison.changed, comparison.choose()), (changed, chosen));
        }
    }
}
