//! The card's section on what else the training changed.

use quorum_store::record::escape::markdown;
use quorum_votes::forgetting::{Example, Forgetting, Known};
use std::fmt::Write;

pub(super) fn write_section(out: &mut String, result: &Forgetting) {
    let _ = writeln!(out, "## Other questions\n");
    let _ = writeln!(out, "Result on other questions than the task's: {}.\n", markdown(&result.line));
    if !result.known_by_kind.is_empty() {
        let _ = writeln!(out, "| known answers | questions | base right | lost | gained |\n|---|---|---|---|---|");
        for (kind, Known { questions, start_right, lost, gained }) in &result.known_by_kind {
            let _ = writeln!(out, "| {} | {questions} | {start_right} | {lost} | {gained} |", markdown(kind));
        }
        let _ = writeln!(out);
    }

    let mut examples = Vec::from_iter(&result.leak_examples);
    examples.extend(result.lost_examples.iter().filter(|lost| !result.leak_examples.contains(lost)));
    if !examples.is_empty() {
        let _ = writeln!(out, "| question | base | this model |\n|---|---|---|");
        for Example { question, start, trained, .. } in examples {
            let _ = writeln!(out, "| {} | {} | {} |", markdown(question), markdown(start), markdown(trained));
        }
        let _ = writeln!(out);
    }
}
