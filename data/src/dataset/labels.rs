//! Training labels that stand apart from their data set: in a table of rows or ids, or in a labelled copy of the data.
//!
//! `data.train_labels` may be a labelled copy of the data, whose rows are matched by their questions and images. It may
//! also be a table in any format, in which each row is `{"row": 3, "answer": "12"}`, with rows counted from 0, or
//! `{"id": "q-3", "answer": "12"}`. An id that could mean two rows is refused.

use super::answers::{Labels, accepted, unwrapped, with_decimal_point};
use super::cells::Cell;
use super::columns::spelled;
use super::kinds::{Kind, kind_of};
use super::name::quoted;
use super::notes::Notes;
use super::{Dataset, OpenOptions, formats, letters};
use crate::error::DataError;
use crate::record::Record;
use std::collections::HashMap;
use std::ops::ControlFlow;
use std::path::Path;

#[derive(PartialEq, Eq, Hash)]
enum Key {
    Row(u64),
    Id(String),
}

/// The labels that were found, each with the index of its record.
enum Matched {
    /// The cells of a table.
    Cells(Vec<(usize, Labels)>),
    /// The labels of another data set, which are read already.
    Answers(Vec<(usize, String)>),
}

impl Dataset {
    /// Fills in answers, and returns how many records now have one. Labels of skipped rows are ignored.
    ///
    /// `path` is a labelled data set with the same questions, which may be this one. Or it is a table in any format
    /// with the columns `answer` and either `row` or `id`, such as the JSON lines `{"row": 3, "answer": "12"}` and
    /// `{"id": "q-3", "answer": ["12", "twelve"]}`.
    ///
    /// # Errors
    /// A row lacks these columns, or it is unclear which row a label belongs to; nothing is changed then.
    pub fn attach_labels(&mut self, path: &Path) -> Result<usize, DataError> {
        if self.schema().is_some() {
            let reason = "with a schema, the labels are columns of the data itself; remove this file".to_owned();
            return Err(DataError::FieldLabels { reason });
        }
        match self.match_labels(path)? {
            Matched::Cells(labelled) => {
                let mut notes = Notes::default();
                letters::assign(&mut self.records, labelled, &self.options, &mut notes);
                self.notes.extend(notes.lines());
            }
            Matched::Answers(answers) => {
                for (index, answer) in answers {
                    self.records[index].answer = Some(answer);
                }
            }
        }
        self.digests.take();
        Ok(self.records.iter().filter(|r| r.answer.is_some()).count())
    }

    /// How many rows have a label in a file of labels.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn count_rows_in(&self, labels: &Path) -> Result<usize, DataError> {
        Ok(match self.match_labels(labels)? {
            Matched::Cells(labelled) => labelled.len(),
            Matched::Answers(answers) => answers.len(),
        })
    }

    fn match_labels(&self, path: &Path) -> Result<Matched, DataError> {
        if path == self.path && self.records.iter().any(|record| record.answer.is_some()) {
            return self.match_questions(self, path).map(Matched::Answers);
        }
        let has_column = |name: &str| {
            let opened = kind_of(path).and_then(|kind| formats::open(path, kind, &self.options).ok());
            opened.is_some_and(|(_, header)| spelled(name, &header.columns).is_some())
        };
        if has_column("row") {
            return self.match_table(path, &self.options);
        }

        let answers = match Self::open(path, &self.options.for_labels()) {
            Ok(labelled) => self.match_questions(&labelled, path)?,
            Err(_) if path.is_file() => return self.match_table(path, &self.options),
            Err(error) => return Err(error),
        };
        // A table of ids may repeat the questions in other words.
        if answers.len() < self.len() && has_column("id") && self.records.iter().any(|record| record.id.is_some()) {
            return self.match_table(path, &self.options);
        }
        Ok(Matched::Answers(answers))
    }

    /// Gives each record the label of the row in `labelled` that shows the model the same.
    fn match_questions(&self, labelled: &Self, path: &Path) -> Result<Vec<(usize, String)>, DataError> {
        let mut by_content: HashMap<String, Vec<&Record>> = HashMap::new();
        for record in labelled.records.iter().filter(|record| record.answer.is_some()) {
            by_content.entry(record.content()).or_default().push(record);
        }
        let mut answers = Vec::new();
        for (index, record) in self.records.iter().enumerate() {
            let Some(same @ [first, ..]) = by_content.get(&record.content()).map(Vec::as_slice) else { continue };
            let in_place = same.iter().find(|other| other.row == record.row);
            let differing = same.iter().find(|other| other.answer != first.answer);
            if let (None, Some(other)) = (in_place, differing) {
                let reason =
                    format!("rows {} and {} have the same question and different labels", first.row, other.row);
                return Err(DataError::UnclearLabels { path: path.to_owned(), reason });
            }
            answers.extend(in_place.unwrap_or(first).answer.clone().map(|answer| (index, answer)));
        }
        Ok(answers)
    }

    fn match_table(&self, path: &Path, options: &OpenOptions) -> Result<Matched, DataError> {
        let found = read_table(path, options)?;
        let mut first_with_id: HashMap<&str, &Record> = HashMap::new();
        let mut labelled = Vec::new();
        for (index, record) in self.records.iter().enumerate() {
            if let Some(labels) = found.get(&Key::Row(record.row)) {
                labelled.push((index, labels.clone()));
                continue;
            }
            let Some(id) = &record.id else { continue };
            let Some(labels) = found.get(&Key::Id(id.clone())) else { continue };
            let first = *first_with_id.entry(id).or_insert(record);
            if first.row != record.row && first.content() != record.content() {
                let reason =
                    format!("rows {} and {} of the data both have the id `{}`", first.row, record.row, quoted(id));
                return Err(DataError::UnclearLabels { path: path.to_owned(), reason });
            }
            labelled.push((index, labels.clone()));
        }
        Ok(Matched::Cells(labelled))
    }
}

impl OpenOptions {
    /// The same with the usual label columns, if these options read none.
    fn for_labels(&self) -> Self {
        let mut options = self.clone();
        if options.columns.answer.trim_end_matches("|none") == "none" {
            options.columns.answer = Self::default().columns.answer;
        }
        options
    }
}

fn read_table(path: &Path, options: &OpenOptions) -> Result<HashMap<Key, Labels>, DataError> {
    let (table, header) = formats::open(path, kind_of(path).unwrap_or(Kind::Jsonl), options)?;
    let find = |names: &str| names.split('|').find_map(|name| spelled(name, &header.columns));
    let answer = find(&options.columns.answer).or_else(|| find("answer"));
    let id = find("id").or_else(|| find(&options.columns.id));
    let names = [(find("row"), "row"), (id, "id"), (answer, "answer")];
    let names = names.map(|(found, usual)| found.unwrap_or_else(|| usual.to_owned()));
    let [number, id, answer] = &names;

    let read_label = |text: String| {
        let text = unwrapped(&text, options.answer_form, &mut Vec::new());
        with_decimal_point(&text, header.decimal_comma, &mut Vec::new()).unwrap_or(text)
    };
    let mut found: HashMap<Key, Labels> = HashMap::new();
    let mut add = |row: Cell| {
        let texts = accepted(answer, row.column(answer)).map_err(|fault| fault.reason)?;
        let labels = Labels { texts: texts.into_iter().map(read_label).collect(), typed: false };
        let key = match (row.column(number).as_str().and_then(|n| n.parse().ok()), row.column(id).as_str()) {
            _ if labels.texts.is_empty() => return Err(format!("no `{answer}`")),
            (Some(number), _) => Key::Row(number),
            (None, Some(id)) => Key::Id(id.to_owned()),
            (None, None) => return Err("neither `row` nor `id`".to_owned()),
        };
        if found.get(&key).is_some_and(|earlier| earlier.texts != labels.texts) {
            return Err("an earlier line has the same row or id, and another label; give each row one line".to_owned());
        }
        found.insert(key, labels);
        Ok(())
    };

    // JSON may have keys that its header lacks.
    let exists = |name: &&String| kind_of(path) != Some(Kind::Parquet) || header.columns.iter().any(|a| a.has(name));
    let mut error = None;
    table.scan(&Vec::from_iter(names.iter().filter(exists).map(|name| (name.as_str(), "answer"))), &mut |row| {
        let line = row.line.unwrap_or(row.number + 1) as usize;
        if let Err(reason) = row.cells.map_err(|fault| fault.reason).and_then(&mut add) {
            error = Some(DataError::Label { path: path.to_path_buf(), line, reason });
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    })?;
    error.map_or(Ok(found), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The labels that the rows of `data` get from `labels`. Both are CSV.
    fn attach(data: &str, labels: &str) -> Result<Vec<String>, String> {
        let dir = tempfile::tempdir().unwrap();
        let [data_path, labels_path] = ["data.csv", "labels.csv"].map(|name| dir.path().join(name));
        std::fs::write(&data_path, data).unwrap();
        std::fs::write(&labels_path, labels).unwrap();
        let mut data = Dataset::open(&data_path, &OpenOptions::default()).unwrap();
        data.attach_labels(&labels_path).map_err(|error| error.to_string())?;
        Ok(data.records.iter().map(|record| record.answer.clone().unwrap_or_default()).collect())
    }

    #[test]
    fn labels_are_read_as_those_of_a_test_set() {
        let data = "id,question\nx,p\ny,q\n";
        for labels in [
            "row,answer\n1,So #### 2\n0,<answer>1</answer>\n",
            "id,ground_truth\ny,\\boxed{2}\nx,1\n",
            "question,answer\nq,So #### 2\nr,3\np,1\n",
            "id,question,answer\ny,Other words,2\nx,p,1\n",
        ] {
            assert_eq!(attach(data, labels).unwrap(), ["1", "2"], "{labels}");
        }
    }

    #[test]
    fn an_optional_label_may_lie_inside_a_list() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("data.jsonl");
        std::fs::write(&path, r#"{"question": "p", "turns": [{"value": "x"}, {"value": "7"}]}"#).unwrap();
        let mut options = OpenOptions::default();
        options.columns.answer = "turns[1].value|none".to_owned();
        assert_eq!(Dataset::open(&path, &options).unwrap().records[0].answer.as_deref(), Some("7"));
    }

    #[test]
    fn a_repeated_id_is_never_matched_by_guess() {
        let data = "id,question\n0,p\n0,q\n";
        assert_eq!(attach(data, "id,question,answer\n0,q,2\n0,p,1\n").unwrap(), ["1", "2"]);
        assert!(attach(data, "id,answer\n0,1\n0,2\n").unwrap_err().contains("same row or id"));
        assert!(attach(data, "id,answer\n0,1\n").unwrap_err().contains("both have the id `0`"));
        assert!(attach(data, "question,answer\nr,0\nr,0\nq,1\nq,2\n").unwrap_err().contains("rows 2 and 3"));
    }
}
