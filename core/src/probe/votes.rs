//! What a vote knows that the greedy answer does not, and whether the model follows options or their positions.

use super::{Advice, ENOUGH, Forecast, Outlook, percent};
use crate::answer::{Grader, OptionOrders};
use crate::config::RunConfig;
use crate::health::{Level, Reason};
use serde::Serialize;

/// The answers to one question, all with the letters of the question as it was written.
pub struct ProbeAnswers {
    pub grader: Grader,
    pub label: Option<String>,
    pub orders: Option<OptionOrders>,
    /// Whether its views differ from each other.
    pub has_views: bool,
    /// The greedy answer for each order of the options, or the only one.
    pub greedy: Vec<Option<String>>,
    /// The majorities, unless they are tied.
    pub vote: Option<String>,
    pub vote_across_views: Option<String>,
}

/// One kind of vote beside the greedy answer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct VoteContrast {
    pub rows: u32,
    /// Rows with a majority that is not the greedy answer.
    pub differs: u32,
    /// Of those, the rows that have a label, and those in which each of the two is right.
    pub labelled: u32,
    pub vote_right: u32,
    pub greedy_right: u32,
}

impl VoteContrast {
    fn add(&mut self, answers: &ProbeAnswers, vote: Option<&str>) {
        self.rows += 1;
        let grader = &answers.grader;
        let greedy = answers.greedy.first().and_then(Option::as_deref).unwrap_or_default();
        let Some(vote) = vote.filter(|vote| !grader.same(vote, greedy)) else { return };
        self.differs += 1;

        let Some(label) = answers.label.as_deref().and_then(|label| grader.label(label)) else { return };
        let is_right = |answer| grader.read(answer).is_some_and(|answer| label.accepts_answer(&answer));
        self.labelled += 1;
        self.vote_right += u32::from(is_right(vote));
        self.greedy_right += u32::from(is_right(greedy));
    }
}

/// How the greedy answers to multiple-choice rows change when their options are rotated.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct OrderEffect {
    pub rows: usize,
    /// The share of the pairs of orders in which the model picks the same option, as a mean over the rows.
    pub same_option: f64,
    /// The same for its letter.
    pub same_letter: f64,
}

impl OrderEffect {
    fn measure(all: &[ProbeAnswers]) -> Option<Self> {
        let mut sum = Self { rows: 0, same_option: 0.0, same_letter: 0.0 };
        for answers in all {
            let Some(orders) = &answers.orders else { continue };
            let mut options = Vec::new();
            let mut positions = Vec::new();
            for (order, answer) in (0..).zip(&answers.greedy) {
                let letters = orders.list_letters(order);
                let Some(position) = letters.iter().position(|letter| Some(letter) == answer.as_ref()) else {
                    continue;
                };
                options.push(answer);
                positions.push(position);
            }
            if options.len() > 1 {
                sum.rows += 1;
                sum.same_option += measure_equal_pairs(&options);
                sum.same_letter += measure_equal_pairs(&positions);
            }
        }
        let rows = sum.rows as f64;
        (sum.rows > 0).then(|| Self { same_option: sum.same_option / rows, same_letter: sum.same_letter / rows, ..sum })
    }
}

/// The share of all pairs of two or more items that are equal.
fn measure_equal_pairs<T: PartialEq>(items: &[T]) -> f64 {
    let mut equal = 0;
    for (index, item) in items.iter().enumerate() {
        equal += items[..index].iter().filter(|earlier| *earlier == item).count();
    }
    equal as f64 / (items.len() * (items.len() - 1) / 2) as f64
}

/// The votes of a probe beside its greedy answers.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct VoteKnowledge {
    pub without_views: VoteContrast,
    /// Views are the orders of a row's options if they can move, and otherwise those of its images and its wording.
    pub with_views: VoteContrast,
    pub option_orders: Option<OrderEffect>,
}

impl VoteKnowledge {
    pub fn measure(all: &[ProbeAnswers]) -> Self {
        let mut without_views = VoteContrast::default();
        let mut with_views = VoteContrast::default();
        for answers in all {
            without_views.add(answers, answers.vote.as_deref());
            if answers.has_views {
                with_views.add(answers, answers.vote_across_views.as_deref());
            }
        }
        Self { without_views, with_views, option_orders: OrderEffect::measure(all) }
    }

    /// Doubts a model that follows positions, and advises to rotate the options.
    pub fn amend(&self, forecast: &mut Forecast, config: &RunConfig) {
        let Some(effect) = self.option_orders else { return };
        if effect.rows < ENOUGH.min(forecast.groups) {
            return;
        }
        let kept = percent(effect.same_option);
        if effect.same_option < 0.5 {
            let text = format!(
                "the model picks options by their position: when they are rotated, it keeps its option in {kept} of \
                 the cases, and its letter in {}; its agreement shows no knowledge, so use a stronger model or easier \
                 questions",
                percent(effect.same_letter)
            );
            let reason = Reason { rule: "positions", level: Level::Watch, text, keys: &["model.path", "data.train"] };
            let graver = forecast.reasons.partition_point(|other| other.level > Level::Watch);
            forecast.reasons.insert(graver, reason);
            if forecast.verdict == Outlook::Good {
                forecast.verdict = Outlook::Doubtful;
            }
        }
        let could_rotate = config.learns_from_itself() && config.find_obstacle_to_rotation().is_none();
        if could_rotate && !config.view.rotate_options && effect.same_option < 0.95 {
            let why =
                format!("a vote on letters can teach a favourite letter; {kept} of the answers survive a rotation");
            forecast.advice.push(Advice { key: "view.rotate_options", value: "true".to_owned(), why });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::answer::{Choices, Notation};
    use crate::health::Point;

    /// A question with the options cat, dog and owl, whose label is B.
    fn answer(greedy: [&str; 3], vote: &str, vote_across_views: &str) -> ProbeAnswers {
        let question = "Which?\nA. cat\nB. dog\nC. owl";
        let choices = Choices::in_question(question);
        let read = |answer: &str| (!answer.is_empty()).then(|| answer.to_owned());
        ProbeAnswers {
            orders: OptionOrders::find(question, &choices),
            grader: Grader::from(Notation::Wide).with_choices(choices),
            label: Some("B".to_owned()),
            has_views: true,
            greedy: greedy.map(read).into(),
            vote: read(vote),
            vote_across_views: read(vote_across_views),
        }
    }

    #[test]
    fn votes_are_compared_with_the_greedy_answer_where_they_differ() {
        let all = [answer(["A", "B", "B"], "cat", "B"), answer(["B"; 3], "C", "B"), answer(["", "", "C"], "", "C")];
        let knowledge = VoteKnowledge::measure(&all);
        let contrast = |differs, vote_right, greedy_right| VoteContrast {
            rows: 3,
            differs,
            labelled: differs,
            vote_right,
            greedy_right,
        };
        assert_eq!(knowledge.without_views, contrast(1, 0, 1));
        assert_eq!(knowledge.with_views, contrast(2, 1, 0));
        let effect = OrderEffect { rows: 2, same_option: 2.0 / 3.0, same_letter: 1.0 / 6.0 };
        assert_eq!(knowledge.option_orders, Some(effect));
    }

    #[test]
    fn a_model_that_follows_positions_is_doubtful() {
        let judge = |greedy| {
            let config = RunConfig::default();
            let mut forecast = crate::probe::forecast(&Point::default(), &[], &config);
            forecast.verdict = Outlook::Good;
            forecast.groups = ENOUGH;
            VoteKnowledge::measure(&Vec::from_iter((0..ENOUGH).map(|_| answer(greedy, "A", ""))))
                .amend(&mut forecast, &config);
            let advises_rotation = forecast.advice.iter().any(|advice| advice.key == "view.rotate_options");
            assert_eq!(advises_rotation, forecast.verdict == Outlook::Doubtful);
            forecast.verdict
        };
        assert_eq!(judge(["A", "B", "C"]), Outlook::Doubtful, "always the first option");
        assert_eq!(judge(["A", "A", "A"]), Outlook::Good);
    }
}
