//! Selects one of `tuning.candidates` for each method. Trials use a separate seed and never see a test set.

use super::cells::FinishedCell;
use super::plan::Cell;
use super::spec::TableSpec;
use super::text::format_markdown_table;
use std::collections::HashMap;

/// Lists one cell for every candidate of every method.
pub(super) fn list_trials(spec: &TableSpec) -> Vec<Cell<'_>> {
    let Some(tuning) = &spec.tuning else { return Vec::new() };
    let mut trials = Vec::new();
    for train in spec.train.iter().filter(|train| train.name == tuning.train) {
        for method in &spec.method {
            for candidate in 0..tuning.candidates.len() {
                trials.push(Cell { method, train, seed: 0, candidate });
            }
        }
    }
    trials
}

/// Greedy accuracy on the validation data in %, by method and candidate.
pub(super) struct TuningScores {
    candidates: usize,
    percent: HashMap<(String, usize), f64>,
}

impl TuningScores {
    pub fn from_trials(spec: &TableSpec, trials: &[(Cell<'_>, FinishedCell)]) -> Self {
        let mut percent = HashMap::new();
        for (cell, finished) in trials {
            let Some(answers) = finished.answers.first() else { continue };
            let correct = answers.iter().filter(|answer| answer.greedy).count();
            let accuracy = 100.0 * correct as f64 / answers.len() as f64;
            percent.insert((cell.method.name.clone(), cell.candidate), accuracy);
        }
        let candidates = spec.tuning.as_ref().map_or(0, |tuning| tuning.candidates.len());
        Self { candidates, percent }
    }

    fn candidate_scores(&self, method: &str) -> impl Iterator<Item = Option<f64>> {
        (0..self.candidates).map(|candidate| self.percent.get(&(method.to_owned(), candidate)).copied())
    }

    /// Index of the first best candidate. `None` while any trial is missing, so that the choice does not depend on
    /// which ones failed.
    pub fn best(&self, method: &str) -> Option<usize> {
        let scores: Vec<f64> = self.candidate_scores(method).collect::<Option<_>>()?;
        Some(scores.iter().position(|score| scores.iter().all(|other| score >= other)).unwrap_or(0))
    }

    /// The tuning scores as a Markdown table; empty without tuning.
    pub fn to_markdown(&self, spec: &TableSpec) -> String {
        let Some(tuning) = &spec.tuning else { return String::new() };
        let mut header = vec!["method".to_owned()];
        header.extend(tuning.candidates.iter().map(|settings| settings.join(" ")));
        let rows = spec.method.iter().map(|method| self.format_row(&method.name));
        let table = format_markdown_table(header, rows);

        let validation = &tuning.validation.name;
        let train = &tuning.train;
        format!("\nTuning: greedy accuracy on {validation} after one run on {train}, %; bold = chosen\n\n{table}")
    }

    fn format_row(&self, method: &str) -> Vec<String> {
        let best = self.best(method);
        let mut row = vec![method.to_owned()];
        for (candidate, score) in self.candidate_scores(method).enumerate() {
            row.push(match score {
                Some(score) if best == Some(candidate) => format!("**{score:.1}**"),
                Some(score) => format!("{score:.1}"),
                None => "–".into(),
            });
        }
        row
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_of_the_best_is_chosen_once_all_were_tried() {
        let percent = [("a", 0, 1.0), ("a", 1, 3.0), ("a", 2, 3.0), ("b", 0, 9.0), ("b", 2, 1.0)];
        let scores =
            TuningScores { candidates: 3, percent: percent.map(|(m, c, score)| ((m.into(), c), score)).into() };
        assert_eq!([scores.best("a"), scores.best("b")], [Some(1), None]);
        assert_eq!(TuningScores { candidates: 0, ..scores }.best("c"), Some(0), "without tuning");
    }
}
