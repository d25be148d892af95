//! The card's section on the voters and their weights.

use quorum_labels::fusion::Fusion;
use quorum_store::record::escape::markdown;
use std::fmt::Write;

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
        let doubt = fusion.doubt(weighed).map(|doubt| format!("\n**Warning:** the run {}.\n", markdown(&doubt)));
        let _ = writeln!(out, "{}", doubt.unwrap_or_default());
    }
}
