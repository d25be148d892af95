//! Answers from a file beside an unlabelled data set, for the ground-truth comparison alone.

use super::answers::{Labels, accepted, with_decimal_point};
use super::cells::Cell;
use super::columns::spelled;
use super::kinds::{Kind, kind_of};
use super::notes::Notes;
use super::{Dataset, OpenOptions, formats, letters};
use crate::error::DataError;
use std::collections::HashMap;
use std::ops::ControlFlow;
use std::path::Path;

#[derive(PartialEq, Eq, Hash)]
enum Key {
    Row(u64),
    Id(String),
}

impl Dataset {
    /// Fills in answers from a table in any format with the columns `answer` and either `row` or `id`, such as the JSON
    /// lines `{"row": 3, "answer": "12"}` and `{"id": "q-3", "answer": ["12", "twelve"]}`. Labels of skipped rows are
    /// ignored. Returns how many records now have an answer.
    ///
    /// # Errors
    /// The first row that lacks these; nothing is changed then.
    pub fn attach_labels(&mut self, path: &Path) -> Result<usize, DataError> {
        if self.schema().is_some() {
            let reason = "with a schema, the labels are columns of the data itself; remove this file".to_owned();
            return Err(DataError::FieldLabels { reason });
        }
        let labelled = self.match_labels(path)?;
        let mut notes = Notes::default();
        letters::assign(&mut self.records, labelled, &self.options, &mut notes);
        self.notes.extend(notes.lines());
        self.digests.take();
        Ok(self.records.iter().filter(|r| r.answer.is_some()).count())
    }

    /// How many rows have a line in a file of labels.
    ///
    /// # Errors
    /// The file cannot be read.
    #[doc(hidden)]
    pub fn count_rows_in(&self, labels: &Path) -> Result<usize, DataError> {
        Ok(self.match_labels(labels)?.len())
    }

    fn match_labels(&self, path: &Path) -> Result<Vec<(usize, Labels)>, DataError> {
        let found = read(path, &OpenOptions { rules: self.options.rules, ..OpenOptions::default() })?;
        let labelled = self.records.iter().enumerate().filter_map(|(at, record)| {
            let labels = found.get(&Key::Row(record.row)).or_else(|| found.get(&Key::Id(record.id.clone()?)))?;
            Some((at, labels.clone()))
        });
        Ok(labelled.collect())
    }
}

fn read(path: &Path, options: &OpenOptions) -> Result<HashMap<Key, Labels>, DataError> {
    let (table, header) = formats::open(path, kind_of(path).unwrap_or(Kind::Jsonl), options)?;
    let names =
        ["row", "id", "answer"].map(|name| spelled(name, &header.columns, true).unwrap_or_else(|| name.to_owned()));
    let [number, id, answer] = &names;
    let entry = |row: Cell| {
        let texts = accepted(answer, row.column(answer), options).map_err(|fault| fault.reason)?;
        let pointed = |text: String| with_decimal_point(&text, header.decimal_comma, &mut Vec::new()).unwrap_or(text);
        let labels = Labels { texts: texts.into_iter().map(pointed).collect(), typed: false };
        match (row.column(number).as_str().and_then(|n| n.parse().ok()), row.column(id).as_str()) {
            _ if labels.texts.is_empty() => Err("no `answer`".to_owned()),
            (Some(number), _) => Ok((Key::Row(number), labels)),
            (None, Some(id)) => Ok((Key::Id(id.to_owned()), labels)),
            (None, None) => Err("neither `row` nor `id`".to_owned()),
        }
    };
    // JSON may have keys that its header lacks.
    let exists = |name: &&String| kind_of(path) != Some(Kind::Parquet) || header.columns.iter().any(|a| a.has(name));
    let mut found = HashMap::new();
    let mut error = None;
    table.scan(&Vec::from_iter(names.iter().filter(exists).map(|name| (name.as_str(), "answer"))), &mut |row| {
        let line = row.line.unwrap_or(row.number + 1) as usize;
        match row.cells.map_err(|fault| fault.reason).and_then(entry) {
            Ok((key, labels)) => drop(found.insert(key, labels)),
            Err(reason) => error = Some(DataError::Label { path: path.to_path_buf(), line, reason }),
        }
        if error.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    error.map_or(Ok(found), Err)
}
