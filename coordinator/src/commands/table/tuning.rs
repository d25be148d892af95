//! Selects one of `tuning.candidates` for each method. Trials use a separate seed and never see a test set.

use super::cells::FinishedCell;
use super::plan::Cell;
use super::spec::TableSpec;
use super::text::grid;
use std::collections::HashMap;

/// Every candidate for every method.
pub(super) fn trials(spec: &TableSpec) -> Vec<Cell<'_>> {
    let Some(tuning) = &spec.tuning else { return Vec::new() };
    let train = spec.train.iter().filter(|train| train.name == tuning.train);
    let rows = train.flat_map(|train| spec.method.iter().map(move |method| (method, train)));
    let all =
        |(method, train)| (0..tuning.candidates.len()).map(move |candidate| Cell { method, train, seed: 0, candidate });
    rows.flat_map(all).collect()
}

/// Greedy accuracy on the validation data in %, by method and candidate.
pub(super) struct Scores {
    candidates: usize,
    percent: HashMap<(String, usize), f64>,
}

impl Scores {
    pub fn from_trials(spec: &TableSpec, trials: &[(Cell<'_>, FinishedCell)]) -> Self {
        let score = |(cell, finished): &(Cell<'_>, FinishedCell)| {
            let answers = finished.answers.first()?;
            let right = answers.iter().filter(|answer| answer.greedy).count();
            Some(((cell.method.name.clone(), cell.candidate), 100.0 * right as f64 / answers.len() as f64))
        };
        let candidates = spec.tuning.as_ref().map_or(0, |tuning| tuning.candidates.len());
        Self { candidates, percent: trials.iter().filter_map(score).collect() }
    }

    fn each(&self, method: &str) -> impl Iterator<Item = Option<f64>> {
        (0..self.candidates).map(|candidate| self.percent.get(&(method.to_owned(), candidate)).copied())
    }

    /// Index of the first best candidate. `None` while any trial is missing, so that the choice does not depend on
    /// which ones failed.
    pub fn best(&self, method: &str) -> Option<usize> {
        let all: Vec<f64> = self.each(method).collect::<Option<_>>()?;
        Some(all.iter().position(|one| all.iter().all(|other| one >= other)).unwrap_or(0))
    }

    /// The tuning scores as a Markdown table; empty without tuning.
    pub fn markdown(&self, spec: &TableSpec) -> String {
        let Some(tuning) = &spec.tuning else { return String::new() };
        let head = ["method".to_owned()].into_iter().chain(tuning.candidates.iter().map(|sets| sets.join(" ")));
        let rows = spec.method.iter().map(|method| {
            let shown = |(candidate, score): (usize, Option<f64>)| match score {
                Some(score) if self.best(&method.name) == Some(candidate) => format!("**{score:.1}**"),
                Some(score) => format!("{score:.1}"),
                None => "–".into(),
            };
            [method.name.clone()].into_iter().chain(self.each(&method.name).enumerate().map(shown)).collect()
        });
        let on = &tuning.validation.name;
        let train = &tuning.train;
        format!("\nTuning: greedy accuracy on {on} after one run on {train}, %; bold = chosen\n\n{}", grid(head, rows))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_of_the_best_is_chosen_once_all_were_tried() {
        let percent = [("a", 0, 1.0), ("a", 1, 3.0), ("a", 2, 3.0), ("b", 0, 9.0), ("b", 2, 1.0)];
        let scores = Scores { candidates: 3, percent: percent.map(|(m, c, score)| ((m.into(), c), score)).into() };
        assert_eq!([scores.best("a"), scores.best("b")], [Some(1), None]);
        assert_eq!(Scores { candidates: 0, ..scores }.best("c"), Some(0), "without tuning");
    }
}
