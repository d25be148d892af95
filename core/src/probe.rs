//! Forecasts how label-free training will do on a data set, from groups sampled before any training. Pure.
//!
//! It applies the rules of `health` as if the groups were a run's first step: *failing* there is hopeless here, and
//! *watch* is doubtful. It adds these rules:
//!
//! | id | doubtful |
//! |---|---|
//! | `wrong` | labels, if available, show that most majorities with non-zero advantage are wrong |
//! | `few_teach` | fewer than 1 in 10 groups have different rewards, and no other rule explains it |
//! | `unsure` | most majorities are within sampling noise, so another group could vote differently |
//! | `blind` | 8 in 10 questions get the same majority when their images are blanked |
//! | `positions` | the greedy answer keeps its option in fewer than half of the pairs of rotations |

mod advice;
pub mod votes;

use crate::config::RunConfig;
use crate::health::{Level, Point, Reason, assess};
use crate::vote::VoteRecord;
use serde::Serialize;

/// The model's sampled group for one question.
#[derive(Debug, Clone, Copy)]
pub struct Sampled<'a> {
    pub vote: &'a VoteRecord,
    /// Whether the rewards differ.
    pub teaches: bool,
    /// The vote on the same question with its images blanked, if it has images.
    pub blind: Option<&'a VoteRecord>,
    /// Whether the majority is correct, if the rewards differ and the question has a label.
    pub right: Option<bool>,
}

/// The expected result of training.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outlook {
    Good,
    Doubtful,
    Hopeless,
}

/// A suggested setting that fits the data better than the current one.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Advice {
    pub key: &'static str,
    pub value: String,
    pub why: String,
}

/// The probe's measurements and conclusions.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Forecast {
    pub verdict: Outlook,
    /// The rules that fired, worst first.
    pub reasons: Vec<Reason>,
    pub advice: Vec<Advice>,
    pub groups: usize,
    /// Histogram of groups by the share of responses in their largest cluster: below 10 %, below 20 %, …, 90 % and
    /// more.
    pub agreement: [u32; 10],
    /// Share of groups whose rewards differ.
    pub teach: f64,
    /// Share of responses without an answer; `truncated` is the share that hit the length limit.
    pub missing: f64,
    pub truncated: f64,
    /// Share of groups whose largest cluster is the answer that most groups give.
    pub common_answer: f64,
    /// Mean number of distinct answers per group.
    /// A value near the group size means that answers are too free-form to match.
    pub distinct: f64,
    /// Share of questions with the same majority when their images are blanked; `None` without images.
    pub blind: Option<f64>,
}

/// Minimum number of groups from which advice and reasons report a share.
const ENOUGH: usize = 8;

/// Assesses `groups` and their metrics (`step`) as if they were one training step.
pub fn forecast(step: &Point, groups: &[Sampled<'_>], config: &RunConfig) -> Forecast {
    let mut reasons = assess(std::slice::from_ref(step), &[], config).reasons;
    let teach = share(groups, |g| g.teaches).unwrap_or(0.0);
    let blind = blind(groups);
    reasons.extend(few_teach(teach, &reasons));
    reasons.extend(unsure(groups));
    reasons.extend(blind.and_then(unseen));
    // Put it first within its level, since it is the only rule based on true labels.
    reasons.splice(..0, wrong(groups, config));
    reasons.sort_by_key(|r| std::cmp::Reverse(r.level));
    let mut agreement = [0; 10];
    for group in groups {
        let tenth = (0..10).rev().find(|tenth| agrees(group.vote, *tenth)).unwrap_or(0);
        if let Some(n) = agreement.get_mut(tenth as usize) {
            *n += 1;
        }
    }
    Forecast {
        verdict: match reasons.first().map(|r| r.level) {
            Some(Level::Failing | Level::Collapsing) => Outlook::Hopeless,
            Some(_) => Outlook::Doubtful,
            None => Outlook::Good,
        },
        advice: advice::advice(step, groups, config),
        reasons,
        groups: groups.len(),
        agreement,
        teach,
        missing: step.answered.map_or(0.0, |answered| 1.0 - answered),
        truncated: step.truncated.unwrap_or(0.0),
        common_answer: step.common_answer.unwrap_or(0.0),
        distinct: step.distinct.unwrap_or(0.0),
        blind,
    }
}

fn share<T>(of: &[T], is: impl Fn(&T) -> bool) -> Option<f64> {
    (!of.is_empty()).then(|| of.iter().filter(|one| is(one)).count() as f64 / of.len() as f64)
}

fn percent(share: f64) -> String {
    format!("{:.0} %", 100.0 * share)
}

/// Whether at least `tenths` tenths of the responses agree. Uses integers to avoid rounding errors.
fn agrees(vote: &VoteRecord, tenths: u32) -> bool {
    10 * vote.votes(0) >= tenths * vote.pool()
}

/// Whether resampling the group would probably give the same majority.
fn is_sure(vote: &VoteRecord) -> bool {
    vote.leads_by(1)
}

/// Share of the questions with images whose majority is the same without them.
fn blind(groups: &[Sampled<'_>]) -> Option<f64> {
    let same: Vec<bool> = groups.iter().filter_map(|g| g.vote.stands_in(g.blind?)).collect();
    share(&same, |same| *same)
}

fn wrong(groups: &[Sampled<'_>], config: &RunConfig) -> Option<Reason> {
    let labelled = groups.iter().filter(|g| g.right.is_some()).count();
    let wrong = groups.iter().filter(|g| g.right == Some(false)).count();
    // A run that is rewarded from labels is not misled by wrong majorities.
    let misled = !config.rollout.reward.rule().needs_labels;
    (misled && labelled >= ENOUGH && 2 * wrong > labelled).then(|| Reason {
        rule: "wrong",
        level: Level::Watch,
        text: format!(
            "{wrong} of {labelled} pseudo-labels with non-zero advantage are wrong: a run would learn these errors, \
             and look healthy; use easier questions or a stronger model, or watch it with eval.every"
        ),
        keys: &["data.train", "model.path", "eval.every"],
    })
}

fn few_teach(teach: f64, reasons: &[Reason]) -> Option<Reason> {
    (teach < 0.1 && reasons.is_empty()).then(|| Reason {
        rule: "few_teach",
        level: Level::Watch,
        text: format!(
            "only {} of the groups have different rewards: nearly all sampling is wasted; raise rollout.temperature, \
             or ask harder questions",
            percent(teach)
        ),
        keys: &["rollout.temperature", "data.train"],
    })
}

fn unsure(groups: &[Sampled<'_>]) -> Option<Reason> {
    let teaching: Vec<_> = groups.iter().filter(|g| g.teaches).collect();
    let unsure = share(&teaching, |g| !is_sure(g.vote)).filter(|_| teaching.len() >= ENOUGH)?;
    (unsure > 0.5).then(|| Reason {
        rule: "unsure",
        level: Level::Watch,
        text: format!(
            "{} of the majorities with non-zero advantage are within sampling noise; raise rollout.group_size, or \
             vote.band_low so that only clear ones are rewarded",
            percent(unsure)
        ),
        keys: &["rollout.group_size", "vote.band_low"],
    })
}

fn unseen(blind: f64) -> Option<Reason> {
    (blind >= 0.8).then(|| Reason {
        rule: "blind",
        level: Level::Watch,
        text: format!(
            "{} of the questions get the same majority when their images are blanked: the reward follows what the \
             model expects, not what it sees; do the images arrive (data.image_column), and do the questions need them \
             (data.train)?",
            percent(blind)
        ),
        keys: &["data.image_column", "data.train"],
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vote::{VoteRule, vote};

    fn config(set: &[&str]) -> RunConfig {
        let own = ["model.path=m", "data.train=d"].iter().chain(set).map(|s| (*s).to_owned()).collect::<Vec<_>>();
        crate::config::load(None, &own).unwrap()
    }

    /// A vote over 8 responses with these answer counts; the remaining responses have no answer.
    fn votes_of(counts: &[(&str, usize)]) -> VoteRecord {
        let mut answers: Vec<Option<String>> =
            counts.iter().flat_map(|(a, n)| std::iter::repeat_n(Some((*a).to_owned()), *n)).collect();
        answers.resize(8, None);
        vote(&answers, &VoteRule::default())
    }

    /// The metrics of a step with these votes.
    fn point(votes: &[VoteRecord]) -> Point {
        let n = votes.len() as f64;
        let mean = |f: &dyn Fn(&VoteRecord) -> f64| Some(votes.iter().map(f).sum::<f64>() / n);
        let of = |outcome: &str| Some(votes.iter().filter(|v| v.outcome.label() == outcome).count() as f64);
        Point {
            groups: Some(n),
            samples: Some(8.0 * n),
            agreement: mean(&|v| f64::from(v.agreement)),
            answered: mean(&|v| f64::from(v.answered) / 8.0),
            distinct: mean(&|v| f64::from(v.distinct)),
            no_majority: of("no_majority"),
            tie: of("tie"),
            below_band: of("below_threshold"),
            unanimous: of("zero_variance"),
            used: of("used"),
            dropped: Some(votes.iter().filter(|v| !v.outcome.has_winner()).count() as f64),
            truncated: Some(0.0),
            length: Some(20.0),
            ..Point::default()
        }
    }

    fn forecast_of(votes: &[VoteRecord], blind: Option<&VoteRecord>, set: &[&str]) -> Forecast {
        let groups: Vec<_> = votes
            .iter()
            .map(|vote| Sampled { vote, teaches: vote.outcome.label() == "used", blind, right: None })
            .collect();
        forecast(&point(votes), &groups, &config(set))
    }

    fn rules(f: &Forecast) -> Vec<&str> {
        f.reasons.iter().map(|r| r.rule).collect()
    }

    #[test]
    fn clear_majorities_are_good() {
        let votes: Vec<_> = (0..30).map(|i| votes_of(&[(&i.to_string(), 6), ("x", 1)])).collect();
        let f = forecast_of(&votes, None, &[]);
        assert_eq!((f.verdict, f.reasons.len(), f.advice.len()), (Outlook::Good, 0, 0), "{f:?}");
        assert_eq!((f.teach, f.groups, f.distinct, f.blind), (1.0, 30, 2.0, None));
        assert_eq!(f.agreement, [0, 0, 0, 0, 0, 0, 0, 30, 0, 0], "6 of 8 are 75 %");
        assert!((f.missing - 0.125).abs() < 1e-9);
    }

    #[test]
    fn what_would_fail_is_hopeless_and_names_its_key() {
        let silent = forecast_of(&vec![votes_of(&[("1", 1)]); 30], None, &[]);
        assert_eq!((silent.verdict, rules(&silent)[0]), (Outlook::Hopeless, "missing"));
        let free: Vec<_> =
            (0..30).map(|_| votes_of(&["a", "b", "c", "d", "e", "f", "g", "h"].map(|a| (a, 1)))).collect();
        let free = forecast_of(&free, None, &[]);
        assert_eq!((free.verdict, free.distinct), (Outlook::Hopeless, 8.0));
        assert!(rules(&free).contains(&"scattered"), "{free:?}");
        assert!(free.reasons.iter().all(|r| !r.keys.is_empty()), "{free:?}");
        let unanimous = forecast_of(&vec![votes_of(&[("1", 8)]); 30], None, &[]);
        assert_eq!((unanimous.verdict, unanimous.agreement[9]), (Outlook::Hopeless, 30));
    }

    #[test]
    fn a_majority_that_needs_no_image_is_doubtful() {
        let votes = vec![votes_of(&[("1", 6), ("2", 2)]); 30];
        let same = votes_of(&[("1", 5), ("3", 3)]);
        let f = forecast_of(&votes, Some(&same), &[]);
        assert_eq!((f.verdict, f.blind, rules(&f)), (Outlook::Doubtful, Some(1.0), vec!["blind"]));
        assert_eq!(forecast_of(&votes, Some(&votes_of(&[("2", 8)])), &[]).blind, Some(0.0));
        assert_eq!(forecast_of(&votes, Some(&votes_of(&[])), &[]).blind, Some(0.0), "no answer is another one");
        assert_eq!(
            forecast_of(&votes, Some(&votes_of(&[("1", 4), ("2", 4)])), &[]).blind,
            Some(0.0),
            "nor does a tie lead"
        );
        assert_eq!(forecast_of(&votes, Some(&vote(&[], &VoteRule::default())), &[]).blind, None, "given up");
    }

    #[test]
    fn labels_raise_doubt_where_most_of_enough_majorities_are_wrong() {
        let outlook = |truncated: f64, right: usize, wrong: usize| {
            let votes: Vec<_> = (0..30).map(|i| votes_of(&[(&i.to_string(), 6), ("x", 1)])).collect();
            let group = |(i, vote)| Sampled {
                vote,
                teaches: true,
                blind: None,
                right: (i < right + wrong).then_some(i < right),
            };
            let groups: Vec<_> = votes.iter().enumerate().map(group).collect();
            let f = forecast(&Point { truncated: Some(truncated), ..point(&votes) }, &groups, &config(&[]));
            (f.verdict, f.reasons.first().and_then(|r| r.text.split(" pseudo-labels").next().map(str::to_owned)))
        };
        assert_eq!(outlook(0.0, 3, 5), (Outlook::Doubtful, Some("5 of 8".into())));
        assert_eq!(outlook(1.0, 3, 5).0, Outlook::Hopeless);
        assert_eq!(outlook(0.0, 4, 4), (Outlook::Good, None));
        assert_eq!(outlook(0.0, 0, 7), (Outlook::Good, None), "too few to say");
    }

    #[test]
    fn the_band_keeps_clear_majorities() {
        let clear = (0..12).map(|i| votes_of(&[(&i.to_string(), 6), ("x", 2)]));
        let close = (0..18).map(|i| votes_of(&[(&i.to_string(), 4), ("x", 3)]));
        let votes: Vec<_> = clear.chain(close).collect();
        let f = forecast_of(&votes, None, &[]);
        assert_eq!((f.verdict, rules(&f)), (Outlook::Doubtful, vec!["unsure"]));
        let advice = |f: &Forecast| f.advice.iter().map(|a| (a.key, a.value.clone())).collect::<Vec<_>>();
        assert_eq!(advice(&f), [("vote.band_low", "0.6".to_owned())], "4 of 8 are below, 6 of 8 above");
        assert!(
            advice(&forecast_of(&votes, None, &["vote.band_low=0.6"])).is_empty(),
            "nobody is told to set what is set"
        );
    }

    #[test]
    fn one_answer_for_all_is_kept_out_and_cut_responses_get_room() {
        let votes = vec![votes_of(&[("1", 7), ("2", 1)]); 30];
        let groups: Vec<_> =
            votes.iter().map(|vote| Sampled { vote, teaches: true, blind: None, right: None }).collect();
        let step = Point { truncated: Some(0.25), ..point(&votes) };
        let f = forecast(&step, &groups, &config(&["rollout.max_new_tokens=100"]));
        let advice: Vec<_> = f.advice.iter().map(|a| (a.key, a.value.as_str())).collect();
        assert_eq!(advice, [("rollout.max_new_tokens", "200"), ("vote.band_high", "0.8")]);
    }
}
