//! The rows and columns of a new labels' file.

use crate::commands::answer::rows::{Row, input_columns, inputs as input_rows};
use crate::commands::output::table::{Column, TableFile};
use anyhow::Context;
use quorum_labels::ballot::Ballot;
use quorum_labels::inputs::RunInputs;
use quorum_labels::pool::Labelled;
use quorum_preflight::prepare::labels_file::{Cells, NO_ANSWER_FITS};
use quorum_preflight::prepare::stored_run::RowKey;
use std::collections::HashMap;

/// A row of the input. One that cannot be read has no key, label or ballots.
struct Line {
    input: Row,
    key: Option<RowKey>,
    cells: Cells,
    ballots: Vec<Ballot>,
}

impl AsRef<Row> for Line {
    fn as_ref(&self) -> &Row {
        &self.input
    }
}

pub(super) struct Lines {
    lines: Vec<Line>,
    voters: Vec<String>,
    has_ids: bool,
    /// The `source` of the models' labels.
    pub credit: String,
}

impl Lines {
    pub fn new(inputs: &RunInputs, labelled: &Labelled) -> anyhow::Result<Self> {
        let fusion = labelled.fusion.as_ref().context("there are no voters")?;
        let answers: HashMap<_, _> = labelled.lessons.iter().map(|(row, answer)| (*row, answer)).collect();
        let mut keys: HashMap<_, _> = RowKey::list(inputs.train()).into_iter().map(|key| (key.row, key)).collect();
        let line = |mut input: Row| {
            let answer = answers.get(&input.row);
            if answer.is_none() {
                input.error.get_or_insert_with(|| "the voters were not asked about it".into());
            }
            Line {
                key: keys.remove(&input.row),
                cells: answer.map(|answer| Cells::new(answer, &inputs.config.data)).unwrap_or_default(),
                ballots: answer.map(|answer| answer.ballots.clone()).unwrap_or_default(),
                input,
            }
        };
        Ok(Self {
            lines: input_rows(inputs.train()).into_values().map(line).collect(),
            voters: fusion.voters.clone(),
            has_ids: !inputs.config.data.choice_ids.is_empty(),
            credit: fusion.credit(),
        })
    }

    pub fn count(&self) -> u64 {
        self.lines.len() as u64
    }

    pub fn count_unlabelled(&self) -> u64 {
        self.lines.iter().filter(|line| line.cells.label.is_none()).count() as u64
    }

    /// What a revision records of them.
    pub fn cells(&self) -> Vec<(RowKey, Cells)> {
        self.lines.iter().filter_map(|line| Some((line.key.clone()?, line.cells.clone()))).collect()
    }

    pub fn write(&self, output: &TableFile) -> anyhow::Result<()> {
        // Parquet needs plain column names; the number keeps them unique.
        let plain = |(index, name): (usize, &String)| {
            format!("voter{}_{}", index + 1, name.replace(|c: char| !c.is_ascii_alphanumeric(), "_"))
        };
        let names = Vec::from_iter(self.voters.iter().enumerate().map(plain));
        let mut columns = input_columns();
        columns.push(("label", Column::text(|line: &Line| line.cells.label.clone())));
        if self.has_ids {
            columns.push(("label_id", Column::text(|line: &Line| line.cells.label_id.clone())));
        }
        columns.push(("confidence", Column::Real(|line| line.cells.confidence)));
        for (index, name) in names.iter().enumerate() {
            columns.push((name, Column::text(move |line: &Line| Some(line.ballots.get(index)?.answer()?.to_owned()))));
        }
        columns.push(("source", Column::text(|line: &Line| line.cells.source(&self.credit).map(str::to_owned))));
        columns.push(("error", Column::text(|line: &Line| self.errors(line))));
        columns.push(("image_hash", Column::text(|line: &Line| line.key.as_ref()?.image_hash.clone())));
        output.write(&self.lines, &columns)
    }

    fn errors(&self, line: &Line) -> Option<String> {
        let ballots = line.ballots.iter().zip(&self.voters);
        let of_voters = ballots.filter_map(|(ballot, name)| Some(format!("{name}: {}", ballot.error.as_ref()?)));
        let unfit = line.cells.fits_nothing.then(|| NO_ANSWER_FITS.to_owned());
        line.input.error.clone().into_iter().chain(unfit).chain(of_voters).reduce(|all, error| all + "; " + &error)
    }
}
