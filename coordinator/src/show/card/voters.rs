//! The card's sections on who labelled the data: the voters with their weights, and a person.

use quorum_labels::fusion::Fusion;
use quorum_labels::known::Summary;
use quorum_store::record::escape::markdown;
use std::fmt::Write;

/// Rows that the card lists by number.
const LISTED: usize = 100;

pub(super) fn section(out: &mut String, fusion: &Fusion) {
    let _ = writeln!(out, "## Voters\n\nThe training data was {}.\n", markdown(&fusion.credit()));
    for weighed in &fusion.questions {
        let _ = writeln!(out, "The {}; {}.\n", markdown(&weighed.heading()), markdown(&weighed.differences()));
        for (i, row) in fusion.table(weighed).iter().enumerate() {
            let _ = writeln!(out, "| {} |", Vec::from_iter(row.iter().map(|cell| markdown(cell))).join(" | "));
            if i == 0 {
                let _ = writeln!(out, "|{}", "---|".repeat(row.len()));
            }
        }
        for suspect in fusion.describe_suspects(weighed) {
            let _ = writeln!(out, "\n**Warning:** {}.", markdown(&suspect));
        }
        let doubt = fusion.doubt(weighed).map(|doubt| format!("\n**Warning:** the run {}.\n", markdown(&doubt)));
        let _ = writeln!(out, "{}", doubt.unwrap_or_default());
    }
}

pub(super) fn known_labels(out: &mut String, known: &Summary) {
    let rows = Vec::from_iter(known.by_person.iter().take(LISTED).map(u64::to_string)).join(", ");
    let more = if known.by_person.len() > LISTED { ", and more that the run's report.json lists" } else { "" };
    let _ = writeln!(
        out,
        "## Known labels\n\nIn the training data, {}. The person's rows, counted from 0: {rows}{more}.\n",
        known.line()
    );
    known.estimate.iter().for_each(|estimate| _ = writeln!(out, "There are {}.\n", estimate.line()));
}
