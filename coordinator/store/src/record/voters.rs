//! How the voters were weighed, as lines for a terminal.

use quorum_cluster::foreign::printable;
use quorum_core::text::count;
use quorum_labels::fusion::Fusion;

/// Maximum number of questions printed. The dashboard shows all.
const SHOWN: usize = 5;
/// Maximum line length in characters.
const WIDEST: usize = 400;

pub fn lines(fusion: &Fusion) -> Vec<String> {
    let mut lines = describe_weights(fusion);
    lines.extend(fusion.assumptions.iter().map(|line| printable(line, WIDEST)));
    lines
}

fn describe_weights(fusion: &Fusion) -> Vec<String> {
    let warn = |weighed| fusion.describe_suspects(weighed).into_iter().map(|suspect| format!("warning: {suspect}"));
    if fusion.voters.len() < 2 {
        return fusion.questions.iter().flat_map(warn).take(SHOWN).map(|line| printable(&line, WIDEST)).collect();
    }
    let mut lines = Vec::new();
    let (shown, others) = fusion.questions.split_at(SHOWN.min(fusion.questions.len()));
    for weighed in shown {
        let table = fusion.table(weighed);
        let width = |column: usize| table.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
        let cell = |(i, cell): (usize, &String)| format!("  {cell:0$}", width(i));
        lines.push(format!("{}:", weighed.heading()));
        lines.extend(table.iter().map(|row| String::from_iter(row.iter().enumerate().map(cell)).trim_end().to_owned()));
        lines.push(format!("  {}", weighed.differences()));
        lines.extend(warn(weighed));
        lines.extend(fusion.doubt(weighed));
    }
    if !others.is_empty() {
        let doubted = others.iter().filter(|weighed| weighed.weighing.doubt.is_some()).count();
        let more = count(others.len() as u64, "more question");
        lines.push(format!(
            "the voters were weighed for {more}; on {doubted} of them, the run cannot tell which voter to trust"
        ));
    }
    lines.iter().map(|line| printable(line, WIDEST)).collect()
}
