//! The sentences that tell a person how the review is going, and whether to go on.

use super::state::{ReviewState, name_cell, name_row};
use quorum_core::text::count;
use quorum_preflight::prepare::known::new_answers;
use quorum_votes::known::{Estimate, KnownLabel, NONE_OF_THESE, Origin};
use std::collections::HashSet;

/// Number of the latest doubtful rows whose corrections are counted.
const LATEST: usize = 20;

#[derive(Default)]
struct ReviewCounts {
    rows: u64,
    checked: u64,
    corrected: u64,
    /// Rows that nobody checked, and whose label followed the checked ones.
    followed: u64,
}

/// How the latest doubtful rows turned out.
struct RecentDecisions {
    seen: usize,
    corrected: usize,
}

impl ReviewState {
    /// What the person is looking at.
    pub(super) fn noun(&self) -> &'static str {
        if self.inputs.train().schema().is_some() { "field" } else { "row" }
    }

    fn count_rows(&self) -> ReviewCounts {
        let mut counts = ReviewCounts::default();
        // A person may also have put back a label that other decisions had changed.
        let overruled = self.decisions.iter().filter(|label| label.shown.is_some() && is_correction(label));
        let overruled: HashSet<u64> = overruled.map(|label| label.row).collect();
        for guess in self.review.guesses() {
            counts.rows += 1;
            if guess.by_person {
                counts.checked += 1;
                if guess.changed || overruled.contains(&guess.row) {
                    counts.corrected += 1;
                }
            } else if guess.changed {
                counts.followed += 1;
            }
        }
        counts
    }

    pub(super) fn describe_checked(&self) -> String {
        let ReviewCounts { rows, checked, corrected, followed } = self.count_rows();
        let own = format!("{checked} of {} checked, {corrected} corrected", count(rows, self.noun()));
        match followed {
            0 => own,
            _ => format!("{own}; your answers also changed {}", count(followed, "other label")),
        }
    }

    /// The same counts in the wording of the JSON field `progress`, which scripts may parse.
    pub(super) fn describe_progress(&self) -> String {
        let ReviewCounts { rows, checked, corrected, followed } = self.count_rows();
        let rows = count(rows, self.inputs.train().row_noun());
        format!("{checked} of {rows} labelled, {corrected} corrected, {} changed", count(followed, "other"))
    }

    /// Says what an undo would take back.
    pub(super) fn describe_last(&self) -> Option<String> {
        let step = self.last_step();
        let last = step.last()?;
        let record = self.find_record(&last.item)?;
        let is_list = record.field.as_ref().is_some_and(|question| question.field.items().is_some());
        if is_list || step.iter().any(|label| label.field != last.field) {
            return Some(describe_form(step, &name_row(record)));
        }
        let subject = if step.len() > 1 { count(step.len() as u64, self.noun()) } else { name_cell(record) };
        if last.skipped {
            return Some(format!("Skipped {subject}"));
        }

        let answer = self.display_answer(record, last.answer.as_deref().unwrap_or(NONE_OF_THESE));
        if last.shown == last.answer {
            return Some(format!("Confirmed {subject} as “{answer}”"));
        }
        Some(match &last.shown {
            Some(shown) => format!("Changed {subject} from “{}” to “{answer}”", self.display_answer(record, shown)),
            None => format!("Labelled {subject} as “{answer}”"),
        })
    }

    fn count_latest(&self, origin: Origin) -> RecentDecisions {
        let is_counted = |step: &&[KnownLabel]| {
            step.iter().any(|label| label.origin == origin) && step.iter().any(|label| !label.skipped)
        };
        let latest: Vec<_> = self.list_steps().filter(is_counted).take(LATEST).collect();
        RecentDecisions {
            seen: latest.len(),
            corrected: latest.iter().filter(|step| count_corrections(step) > 0).count(),
        }
    }

    /// How often the latest doubtful rows needed a correction.
    pub(super) fn describe_latest(&self) -> Option<String> {
        let RecentDecisions { seen, corrected } = self.count_latest(Origin::Doubtful);
        (seen > 1).then(|| format!("you corrected {corrected} of the last {seen} doubtful rows"))
    }

    pub(super) fn advise(&self, estimate: Option<Estimate>, noun: &str) -> String {
        if self.review.has_lone_voter() {
            return "One voter without scores has no doubt to show, so these are spot checks. Add a second voter to find \
                    its errors."
                .to_owned();
        }
        // With --random 1, no row is shown for being doubtful.
        let origin = if self.random_share < 1.0 { Origin::Doubtful } else { Origin::Random };
        let fewest_left = estimate.map_or(0, |estimate| estimate.interval[0]);
        choose_advice(&self.count_latest(origin), fewest_left, noun)
    }

    /// Closing lines for the terminal; none before the first decision.
    pub(super) fn summarize(&self) -> Vec<String> {
        if self.decisions.is_empty() && !self.has_just_undone {
            return Vec::new();
        }
        let mut lines = vec![self.describe_checked()];
        lines.extend(self.list_changes());
        lines.extend(self.format_spot_checks());
        if let Some(estimate) = self.review.estimate() {
            lines.push(estimate.line());
        }
        if let Some(note) = new_answers(&self.inputs, &self.decisions) {
            lines.push(note);
        }
        if let Some(file) = self.on_disk.written_file() {
            lines.push(format!("updated {file}"));
        }
        lines.push(self.on_disk.describe_next_step());
        lines
    }
}

fn is_correction(label: &KnownLabel) -> bool {
    !label.skipped && label.answer != label.shown
}

fn count_corrections(step: &[KnownLabel]) -> u64 {
    step.iter().filter(|label| is_correction(label)).count() as u64
}

fn describe_form(step: &[KnownLabel], document: &str) -> String {
    match count_corrections(step) {
        0 if step.iter().all(|label| label.skipped) => format!("Skipped {document}"),
        0 => format!("Confirmed {document}"),
        corrections => format!("Corrected {} of {document}", count(corrections, "field")),
    }
}

/// The most doubtful rows come first, so a long run of right ones means that the next will be right too. But models
/// can be sure and wrong, which only the random rows show: `fewest_left` is the lower end of their estimate.
fn choose_advice(latest: &RecentDecisions, fewest_left: usize, noun: &str) -> String {
    let seen = count(latest.seen as u64, &format!("doubtful {noun}"));
    if latest.seen > 1 && latest.corrected > 0 {
        format!("Keep going: you corrected {} of the last {seen}.", latest.corrected)
    } else if latest.seen < LATEST {
        "Keep going: it is too early to tell how good the labels are.".to_owned()
    } else if fewest_left > 0 {
        "Keep going in the grid: spot checks show errors that the models are sure of.".to_owned()
    } else {
        format!("You can stop: the last {seen} were all right, so going on would find few errors.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_person_may_stop_only_after_a_long_run_of_right_labels() {
        let advise =
            |seen, corrected, fewest_left| choose_advice(&RecentDecisions { seen, corrected }, fewest_left, "row");
        assert!(advise(19, 0, 0).contains("too early"));
        assert_eq!(advise(20, 1, 0), "Keep going: you corrected 1 of the last 20 doubtful rows.");
        assert!(advise(20, 0, 3).starts_with("Keep going in the grid"));
        assert!(advise(20, 0, 0).starts_with("You can stop"));
    }
}
