//! Reads a data set's files again for all columns of its rows, which the user's reward functions get.

use super::cells::Cell;
use super::columns::Chosen;
use super::formats::{self, IMPLIED};
use super::kinds::Kind;
use super::{Dataset, FileRows, OpenOptions};
use crate::error::DataError;
use crate::record::Columns;
use serde_json::{Map, Value};
use std::collections::{BTreeSet, HashMap};
use std::ops::ControlFlow;

/// A row as its file has it.
#[derive(Debug, Clone, Default)]
pub struct SourceRow {
    /// A JSON object, as text to save memory. Images are given by their files, or as null if they have none.
    pub columns: String,
    /// The plain or dotted name of the column with the label.
    pub answer_column: Option<String>,
}

impl Dataset {
    /// The rows of the usable records, by their number. `answer_column` is as `data.answer_column`.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn read_source_rows(&self, answer_column: &str) -> Result<HashMap<u64, SourceRow>, DataError> {
        let columns = Columns { answer: answer_column.to_owned(), ..self.options.columns.clone() };
        let options = OpenOptions { columns, ..(*self.options).clone() };
        let mut rows = HashMap::new();
        for file in &self.files {
            if let Some(kind) = file.table {
                self.read_file_rows(file, kind, &options, &mut rows)?;
            }
        }
        Ok(rows)
    }

    fn read_file_rows(
        &self,
        file: &FileRows,
        kind: Kind,
        options: &OpenOptions,
        rows: &mut HashMap<u64, SourceRow>,
    ) -> Result<(), DataError> {
        let (table, header) = formats::open(&file.path, kind, options)?;
        let chosen = Chosen::for_file(&file.path, options, &header.columns).ok();
        let answer_column = chosen.and_then(|chosen| chosen.answer);
        let is_image =
            |name: &&str| self.columns.iter().any(|column| column.name == *name && column.role == Some("image"));
        let names = header.columns.iter().map(|column| column.name.as_str()).filter(|name| !name.is_empty());
        let (image_columns, others): (Vec<&str>, Vec<&str>) = names.partition(is_image);

        let mut found = Vec::new();
        table.scan(&Vec::from_iter(others.iter().map(|name| (*name, IMPLIED))), &mut |row| {
            if let (Some(record), Ok(cells)) = (self.by_row(file.first + row.number), row.cells) {
                let kept = others.iter().map(|name| ((*name).to_owned(), without_bytes(cells.column(name))));
                found.push((record, Cell::Map(kept.collect())));
            }
            ControlFlow::Continue(())
        })?;

        let mut types = TextTypes { has_numbers_as_text: kind == Kind::Csv, ..TextTypes::default() };
        types.plain.extend(answer_column.iter().map(|name| format!(".{name}")));
        found.iter().for_each(|(_, cells)| types.learn("", cells));
        for (record, cells) in found {
            let mut columns = types.convert("", &cells);
            let files =
                Vec::from_iter(record.images.iter().map(|image| image.file().map(|path| path.to_string_lossy())));
            if let [name] = image_columns[..] {
                columns[name] =
                    if name.ends_with('s') { serde_json::json!(files) } else { serde_json::json!(files.first()) };
            }
            rows.insert(record.row, SourceRow { columns: columns.to_string(), answer_column: answer_column.clone() });
        }
        Ok(())
    }
}

/// Binary data would fill the memory, and JSON cannot carry it.
fn without_bytes(cell: &Cell) -> Cell {
    match cell {
        Cell::Bytes(bytes) => std::str::from_utf8(bytes).map_or(Cell::Null, |text| Cell::Text(text.to_owned())),
        Cell::List(items) => Cell::List(items.iter().map(without_bytes).collect()),
        Cell::Map(fields) => Cell::Map(fields.iter().map(|(key, cell)| (key.clone(), without_bytes(cell))).collect()),
        other => other.clone(),
    }
}

/// Cells hold booleans as text, and in a CSV file numbers too. A column has such a type if all of its texts fit it.
#[derive(Default)]
struct TextTypes {
    has_numbers_as_text: bool,
    /// The dotted paths that stay text whatever they hold.
    plain: BTreeSet<String>,
    not_boolean: BTreeSet<String>,
    not_numeric: BTreeSet<String>,
}

impl TextTypes {
    fn learn(&mut self, path: &str, cell: &Cell) {
        match cell {
            Cell::Text(text) if !self.is_blank(text) => {
                if self.read_boolean(text).is_none() {
                    self.not_boolean.insert(path.to_owned());
                }
                if text.parse::<serde_json::Number>().is_err() {
                    self.not_numeric.insert(path.to_owned());
                }
            }
            Cell::List(items) => items.iter().for_each(|item| self.learn(path, item)),
            Cell::Map(fields) => fields.iter().for_each(|(key, cell)| self.learn(&format!("{path}.{key}"), cell)),
            _ => {}
        }
    }

    fn is_blank(&self, text: &str) -> bool {
        self.has_numbers_as_text && text.is_empty()
    }

    fn read_boolean(&self, text: &str) -> Option<bool> {
        if self.has_numbers_as_text { text.to_lowercase().parse().ok() } else { text.parse().ok() }
    }

    fn convert(&self, path: &str, cell: &Cell) -> Value {
        let number = |text: &str| text.parse().map_or_else(|_| text.into(), Value::Number);
        match cell {
            Cell::Text(text) if self.is_blank(text) => Value::Null,
            Cell::Text(text) if self.plain.contains(path) => text.as_str().into(),
            Cell::Text(text) if !self.not_boolean.contains(path) => self.read_boolean(text).into(),
            Cell::Text(text) if self.has_numbers_as_text && !self.not_numeric.contains(path) => number(text),
            Cell::Text(text) => text.as_str().into(),
            Cell::Number(text) => number(text),
            Cell::List(items) => items.iter().map(|item| self.convert(path, item)).collect(),
            Cell::Map(fields) => {
                let entries =
                    fields.iter().map(|(key, cell)| (key.clone(), self.convert(&format!("{path}.{key}"), cell)));
                Map::from_iter(entries).into()
            }
            Cell::Null | Cell::NaN | Cell::Infinity | Cell::Bytes(_) => Value::Null,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn read(name: &str, text: &str) -> Vec<Value> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        let data = Dataset::open(&path, &OpenOptions::default()).unwrap();
        let rows = data.read_source_rows(&Columns::default().answer).unwrap();
        assert!(rows.values().all(|row| row.answer_column.as_deref() == Some("answer")));
        data.records().iter().map(|record| serde_json::from_str(&rows[&record.row].columns).unwrap()).collect()
    }

    #[test]
    fn rows_keep_their_types_and_their_raw_label() {
        let first = json!({"problem": " a ", "answer": "true", "info": {"hard": false, "n": [1, 2.5]}, "word": "true"});
        let second = json!({"problem": "b", "answer": "false", "info": null, "word": "7"});
        assert_eq!(read("d.jsonl", &format!("{first}\nbroken\n{second}\n")), [first, second]);

        let rows = read("d.csv", "problem,answer,n,hard\na,1,2,True\nb,x #### 3,,False\n");
        assert_eq!(rows[0], json!({"problem": "a", "answer": "1", "n": 2, "hard": true}));
        assert_eq!(rows[1], json!({"problem": "b", "answer": "x #### 3", "n": null, "hard": false}));
    }
}
