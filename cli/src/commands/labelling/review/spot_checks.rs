//! The accuracy of the vote and of each voter on a review's spot checks, field by field.

use super::state::ReviewState;
use quorum_cluster::foreign::printable;
use quorum_core::text::align_columns;
use quorum_data::{Record, without_images};
use quorum_store::record::voters::name_voter_columns;
use quorum_votes::interval::{SCORE, interval};
use quorum_votes::known::SpotChecks;
use serde_json::{Value, json};

/// The spot checks of a field or a question.
struct GradedField {
    name: String,
    checks: SpotChecks,
}

fn add_checks(total: &mut SpotChecks, more: &SpotChecks) {
    total.checked += more.checked;
    total.right += more.right;
    total.right_by_voter.resize(more.right_by_voter.len(), 0);
    for (total, more) in total.right_by_voter.iter_mut().zip(&more.right_by_voter) {
        *total += more;
    }
}

impl ReviewState {
    /// The tags of a list are one field.
    fn grade_fields(&self) -> Vec<GradedField> {
        let mut fields = Vec::<GradedField>::new();
        for checks in self.review.grade_spot_checks() {
            let name = match checks.row.and_then(|row| self.inputs.training_record(row)) {
                Some(Record { field: Some(question), .. }) => question.field.name.clone(),
                Some(record) => without_images(&record.question),
                None => "other questions".to_owned(),
            };
            match fields.last_mut().filter(|last| last.name == name) {
                Some(last) => add_checks(&mut last.checks, &checks),
                None => fields.push(GradedField { name, checks }),
            }
        }
        fields
    }

    /// For scripts: how many spot checks of each field the vote and each voter got right.
    pub(super) fn describe_spot_checks(&self) -> Value {
        let describe = |GradedField { name, checks }: GradedField| {
            let by_voter = Value::from_iter(self.voters.iter().cloned().zip(checks.right_by_voter));
            json!({"field": name, "checked": checks.checked, "right": checks.right, "right_by_voter": by_voter})
        };
        self.grade_fields().into_iter().map(describe).collect()
    }

    /// A table for the terminal; nothing before the first spot check.
    pub(super) fn format_spot_checks(&self) -> Vec<String> {
        let mut fields = self.grade_fields();
        if fields.is_empty() {
            return Vec::new();
        }
        if fields.len() > 1 {
            let mut total = SpotChecks::default();
            for field in &fields {
                add_checks(&mut total, &field.checks);
            }
            fields.push(GradedField { name: "all".into(), checks: total });
        }
        let (voters, legend) = name_voter_columns(&self.voters);
        let subject = if self.inputs.train().schema().is_some() { "field" } else { "question" };
        let header = [subject, "spot checks", "vote", "95 % interval"].map(str::to_owned);
        let mut rows = vec![[&header[..], &voters].concat()];
        rows.extend(fields.iter().map(format_row));
        let caption = "accuracy on the spot checks, before your labels; a voter without an answer counts as wrong:";
        [vec![caption.to_owned()], legend, align_columns(&rows)].concat()
    }
}

fn format_row(field: &GradedField) -> Vec<String> {
    let checks = &field.checks;
    let to_percent = |right: &usize| format!("{:.0} %", 100.0 * *right as f64 / checks.checked as f64);
    let scores = Vec::from_iter((0..checks.checked).map(|at| f64::from(at < checks.right)));
    let [low, high] = interval(&scores, SCORE).map(|end| 100.0 * end);
    let mut row = vec![
        printable(&field.name, 40),
        checks.checked.to_string(),
        to_percent(&checks.right),
        format!("{:.0} to {:.0} %", low.floor(), high.ceil()),
    ];
    row.extend(checks.right_by_voter.iter().map(to_percent));
    row
}
