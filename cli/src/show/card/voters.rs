//! The card's sections on who labelled the data: the voters with their weights, and a person.

use quorum_core::fusion::Suspect;
use quorum_core::text::count;
use quorum_store::record::escape::markdown;
use quorum_votes::fusion::Fusion;
use quorum_votes::known::Summary;
use std::fmt::Write;

/// Rows that the card lists by number.
const MAX_ROWS_LISTED: usize = 100;

pub(super) fn write_section(out: &mut String, fusion: &Fusion) {
    let _ = writeln!(out, "## Voters\n\nThe training data was {}.\n", markdown(&fusion.credit()));
    for weighed in &fusion.questions {
        // The card may be published, so it gives no examples from the user's documents.
        let differing = count(weighed.weighing.differing as u64, "row");
        let _ = writeln!(out, "The {}; they differ on {differing}.\n", markdown(&weighed.heading()));
        for (index, row) in fusion.table(weighed).iter().enumerate() {
            let cells: Vec<_> = row.iter().map(|cell| markdown(cell)).collect();
            let _ = writeln!(out, "| {} |", cells.join(" | "));
            if index == 0 {
                let _ = writeln!(out, "|{}", "---|".repeat(row.len()));
            }
        }
        for (suspect, sentence) in weighed.suspects.iter().zip(fusion.describe_suspects(weighed)) {
            let without_answers = match suspect {
                Suspect::Constant { voter, .. } => format!("{} gave every row the same answer", fusion.voters[*voter]),
                Suspect::Coarse { voter, .. } => format!("{} looks coarse", fusion.voters[*voter]),
                _ => sentence,
            };
            let _ = writeln!(out, "\n**Warning:** {}.", markdown(&without_answers));
        }
        if let Some(doubt) = fusion.doubt(weighed) {
            let _ = writeln!(out, "\n**Warning:** the run {}.", markdown(&doubt));
        }
        let _ = writeln!(out);
    }
}

pub(super) fn write_known_labels(out: &mut String, known: &Summary) {
    let rows = Vec::from_iter(known.by_person.iter().take(MAX_ROWS_LISTED).map(u64::to_string)).join(", ");
    let more = if known.by_person.len() > MAX_ROWS_LISTED { ", and more that the run's report.json lists" } else { "" };
    let _ = writeln!(
        out,
        "## Known labels\n\nIn the training data, {}. The person's rows, counted from 0: {rows}{more}.\n",
        known.line()
    );
    if let Some(estimate) = &known.estimate {
        let _ = writeln!(out, "There are {}.\n", estimate.line());
    }
}
