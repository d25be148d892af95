//! The sentences that tell a person how the review is going, and whether to go on.

use super::desk::Desk;
use quorum_core::text::count;
use quorum_labels::known::{Estimate, NONE_OF_THESE, Origin};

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
struct Latest {
    seen: usize,
    corrected: usize,
}

impl Desk {
    /// What the person is looking at.
    pub(super) fn noun(&self) -> &'static str {
        match self.inputs.train().records().first() {
            Some(record) if record.field.is_some() => "field",
            Some(record) if !record.images.is_empty() => "image",
            _ => "question",
        }
    }

    fn tally(&self) -> ReviewCounts {
        let mut tally = ReviewCounts::default();
        for guess in self.review.guesses() {
            tally.rows += 1;
            if guess.by_person {
                tally.checked += 1;
                tally.corrected += u64::from(guess.changed);
            } else if guess.changed {
                tally.followed += 1;
            }
        }
        tally
    }

    pub(super) fn describe_checked(&self) -> String {
        let ReviewCounts { rows, checked, corrected, followed } = self.tally();
        let own = format!("{checked} of {} checked, {corrected} corrected", count(rows, self.noun()));
        match followed {
            0 => own,
            _ => format!("{own}; your answers also changed {}", count(followed, "other label")),
        }
    }

    /// The same counts in the wording of the JSON field `progress`, which scripts may parse.
    pub(super) fn progress(&self) -> String {
        let ReviewCounts { rows, checked, corrected, followed } = self.tally();
        let rows = count(rows, self.inputs.train().row_noun());
        format!("{checked} of {rows} labelled, {corrected} corrected, {} changed", count(followed, "other"))
    }

    pub(super) fn describe_last(&self) -> Option<String> {
        let step = self.last_step();
        let last = step.last()?;
        let record = self.record_of(&last.item)?;
        let name = record.id.clone().unwrap_or_else(|| format!("row {}", record.row));
        let subject = match &record.field {
            _ if step.len() > 1 => count(step.len() as u64, self.noun()),
            Some(field) => format!("{} of {name}", field.name()),
            None => name,
        };
        let answer = self.spelled_out(record, last.answer.as_deref().unwrap_or(NONE_OF_THESE));
        Some(match &last.shown {
            _ if last.skipped => format!("Skipped {subject}"),
            shown if *shown == last.answer => format!("Confirmed {subject} as “{answer}”"),
            Some(shown) => format!("Changed {subject} from “{}” to “{answer}”", self.spelled_out(record, shown)),
            None => format!("Labelled {subject} as “{answer}”"),
        })
    }

    fn count_latest(&self, origin: Origin) -> Latest {
        let decided = self.decisions.iter().rev().filter(|label| label.origin == origin && !label.skipped);
        let latest = Vec::from_iter(decided.take(LATEST));
        Latest { seen: latest.len(), corrected: latest.iter().filter(|label| label.answer != label.shown).count() }
    }

    /// How often the latest doubtful rows needed a correction.
    pub(super) fn latest(&self) -> Option<String> {
        let Latest { seen, corrected } = self.count_latest(Origin::Doubtful);
        (seen > 1).then(|| format!("you corrected {corrected} of the last {seen} doubtful rows"))
    }

    pub(super) fn advise(&self, estimate: Option<Estimate>) -> String {
        // With --random 1, no row is shown for being doubtful.
        let origin = if self.random < 1.0 { Origin::Doubtful } else { Origin::Random };
        choose_advice(&self.count_latest(origin), estimate.map_or(0, |estimate| estimate.interval[0]), self.noun())
    }
}

/// The most doubtful rows come first, so a long run of right ones means that the next will be right too. But models
/// can be sure and wrong, which only the random rows show: `fewest_left` is the lower end of their estimate.
fn choose_advice(latest: &Latest, fewest_left: usize, noun: &str) -> String {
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
        let advise = |seen, corrected, fewest_left| choose_advice(&Latest { seen, corrected }, fewest_left, "image");
        assert!(advise(19, 0, 0).contains("too early"));
        assert_eq!(advise(20, 1, 0), "Keep going: you corrected 1 of the last 20 doubtful images.");
        assert!(advise(20, 0, 3).starts_with("Keep going in the grid"));
        assert!(advise(20, 0, 0).starts_with("You can stop"));
    }
}
