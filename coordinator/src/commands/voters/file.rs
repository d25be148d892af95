//! A voter that is a file of answers from any tool.

use anyhow::{Context, bail};
use quorum_cluster::logging::notify;
use quorum_core::shell;
use quorum_data::Record;
use quorum_data::dataset::{Field, read_fields};
use quorum_labels::ballot::{Ballot, Ballots};
use quorum_labels::inputs::RunInputs;
use quorum_preflight::prepare::file_of;
use quorum_preflight::prepare::matching::{KEYS, matched};
use std::path::Path;

/// Candidate answer columns, with the one most likely to hold a model's output first.
const ANSWER: [&str; 4] = ["prediction", "label", "answer", "response"];

/// The answers of `FILE` or `FILE#COLUMN`.
pub(super) fn of_file(source: &str, inputs: &RunInputs) -> anyhow::Result<Ballots> {
    let file = file_of(source);
    let named = source.strip_prefix(file).and_then(|rest| rest.strip_prefix('#'));
    let answer = named.as_ref().map_or(&ANSWER[..], std::slice::from_ref);
    let columns = [KEYS[0], KEYS[1], KEYS[2], KEYS[3], answer, &["confidence", "probability"], &["probabilities"]];
    let table = read_fields(Path::new(file), columns)?;
    let has = table.columns.join(", ");
    let [.., Some(column), _, _] = &table.found else {
        bail!("it has no column {}, only {has}; name the one with the answers as FILE#COLUMN", answer.join(" or "));
    };
    let (by, lines) = matched(&table.rows, inputs.train()).map_err(anyhow::Error::msg)?;
    notify(&format!("{}: the column `{column}` votes, matched by {by}", shell::path(Path::new(file))));
    let ballot = |(record, line): (&Record, &[Field; 7])| {
        let [.., answer, confidence, probabilities] = line;
        let share = |text: &str| {
            let share = text.replace(',', ".").parse::<f32>().ok().filter(|p| (0.0..=1.0).contains(p));
            share.with_context(|| format!("the answer to row {} has the probability `{text}`; give 0 to 1", record.row))
        };
        // These fields describe the default answer column, so ignore them if another is named.
        let (confidence, all) =
            if named.is_some() { (None, &[][..]) } else { (confidence.text.as_deref(), &probabilities.entries[..]) };
        let scored = all.iter().map(|(name, p)| Ok((name.clone(), share(p)?))).collect::<anyhow::Result<Vec<_>>>()?;
        let ballot = match &answer.text {
            Some(text) if column.eq_ignore_ascii_case("response") => Ballot::of_response(inputs, record, text),
            Some(text) if scored.is_empty() => {
                Ballot::of(inputs, record, [(text.clone(), confidence.map_or(Ok(1.0), share)?)])
            }
            _ => Ballot::of(inputs, record, scored),
        };
        Ok((record.row, ballot))
    };
    lines.into_iter().map(ballot).collect()
}
