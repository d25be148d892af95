//! Keeps what a person has added to a labels' file when it is written anew: columns, keys and sheets.
//!
//! The earlier file takes the new one's cells, and then its place. Its lines stay where they are, so that notes,
//! colours and formulas stay with their rows. New lines come last.

use super::delimited::{BOM, Changes, Delimited};
use super::{Format, Line, Table, list_known_columns, text};
use quorum_data::schema::{ColumnType, ID_COLUMN, Schema, strip_mark};
use serde_json::Value;
use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::{fs, io};

/// The columns by which a line is known again, the strictest first. Its file may have been renamed or replaced.
const DOCUMENT_KEYS: [&[&str]; 3] = [&["id", "image", "question"], &["image", "image_hash"], &["image_hash"]];

/// An earlier table with room for the new lines, and the changes that give it the new cells.
pub(in crate::labels_table) struct Renewal {
    pub file: Delimited,
    pub changes: Changes,
    pub text_columns: Vec<usize>,
}

/// A labels' file, and the schema that it was written with.
pub struct WrittenFile<'a> {
    pub path: &'a Path,
    pub schema: Option<Schema>,
}

/// Gives the `new` file what a person has added to the `earlier` one.
///
/// # Errors
/// The additions may be in the `earlier` file alone. The `new` one is still whole.
pub fn carry_own_parts(earlier: WrittenFile, new: WrittenFile) -> io::Result<()> {
    let written_keys = list_written_keys(earlier.schema.as_ref());
    let old = Table::read(earlier.path, earlier.schema)?;
    let has_additions = match &old.format {
        Format::Jsonl => return carry_keys(earlier.path, new.path, &written_keys),
        Format::Parquet(file) => file.list_columns().any(|name| !is_written(&written_keys, name)),
        Format::Csv(cells) => has_own_columns(cells),
        Format::Xlsx(book) => {
            has_own_columns(&book.cells) || book.count_sheets()? > 1 + old.lists.len() || book.may_have_markup()?
        }
    };
    if !has_additions && !old.lists.iter().any(|list| has_own_columns(&list.file)) {
        return Ok(());
    }

    let new = Table::read(new.path, new.schema)?;
    let mut lists = Vec::new();
    for list in &new.lists {
        let old_list = old.lists.iter().find(|old_list| old_list.table.name == list.table.name);
        let by_cells = Vec::from_iter(list.table.headings.iter().map(String::as_str).chain(["image"]));
        lists.push(old_list.map(|old_list| {
            renew(&old_list.file, &list.file, &[&by_cells, &["image", ID_COLUMN], &["image", "item"]])
        }));
    }
    match (&old.format, &new.format) {
        (Format::Csv(old_cells), Format::Csv(cells)) => {
            for (renewal, file) in lists.into_iter().zip(&new.list_files) {
                if let Some(renewal) = renewal {
                    file.replace(&renewal.file.encode_changes(renewal.changes)?)?;
                }
            }
            let renewal = renew(old_cells, cells, &DOCUMENT_KEYS);
            new.file.replace(&renewal.file.encode_changes(renewal.changes)?)
        }
        (Format::Xlsx(old_book), Format::Xlsx(book)) => {
            let mut sheets = vec![(old_book.sheet.as_str(), renew(&old_book.cells, &book.cells, &DOCUMENT_KEYS))];
            for (renewal, list) in lists.into_iter().zip(&new.lists) {
                let renewal = renewal.ok_or_else(|| io::Error::other("the schema has a new list"))?;
                sheets.push((list.table.name.as_str(), renewal));
            }
            new.file.replace(&old_book.renew(sheets).map_err(io::Error::other)?)
        }
        _ => Err(io::Error::other("a Parquet file cannot take them over")),
    }
}

/// The names of the columns and keys that `label` writes, except the voters'.
fn list_written_keys(schema: Option<&Schema>) -> HashSet<String> {
    let columns = [list_known_columns(None), list_known_columns(schema)].concat();
    let top_keys = schema.into_iter().flat_map(|schema| &schema.fields).map(|field| field.top_key().to_owned());
    columns.into_iter().map(|column| column.name).chain(top_keys).collect()
}

fn is_written(keys: &HashSet<String>, name: &str) -> bool {
    keys.contains(name) || is_voter_column(name)
}

/// The column that says whether the voters differ on a row, or on which of its fields.
pub const DISPUTED: &str = "disputed";

/// Whether a column only shows what the voters said, so that a review leaves it as it is.
fn is_voter_column(name: &str) -> bool {
    let number = name.strip_prefix("voter").and_then(|rest| rest.split_once('_'));
    name == DISPUTED || number.is_some_and(|(number, _)| number.parse::<u32>().is_ok())
}

/// The positions of the columns that `label` wrote.
fn list_written_columns(table: &Delimited) -> Vec<usize> {
    let voters = (0..table.headings().len()).filter(|&at| is_voter_column(&table.headings()[at]));
    let all = std::collections::BTreeSet::from_iter(table.columns().into_iter().map(|(_, at)| at).chain(voters));
    all.into_iter().collect()
}

fn has_own_columns(table: &Delimited) -> bool {
    list_written_columns(table).len() < table.headings().len()
}

/// The lines of a table in any format.
struct KeyedLines<'a> {
    count: usize,
    /// Gives the text that a line has in a column.
    read: &'a dyn Fn(usize, &str) -> String,
}

/// For each `new` line, the `old` one that it continues.
fn pair_lines(old: KeyedLines, new: KeyedLines, keys: &[&[&str]]) -> Vec<Option<usize>> {
    let mut partners = vec![None; new.count];
    let mut is_taken = vec![false; old.count];
    for columns in keys {
        let mut free = HashMap::<Vec<String>, Vec<usize>>::new();
        for line in (0..old.count).rev().filter(|&line| !is_taken[line]) {
            free.entry(columns.iter().map(|column| (old.read)(line, column)).collect()).or_default().push(line);
        }
        free.retain(|key, _| key.iter().any(|cell| !cell.is_empty()));
        for (line, partner) in partners.iter_mut().enumerate().filter(|(_, partner)| partner.is_none()) {
            let key = Vec::from_iter(columns.iter().map(|column| (new.read)(line, column)));
            *partner = free.get_mut(&key).and_then(Vec::pop);
            if let Some(partner) = *partner {
                is_taken[partner] = true;
            }
        }
    }
    partners
}

fn read_cell(table: &Delimited, line: usize, column: &str) -> String {
    table.find_column(column).map(|at| table.get(line, at).to_owned()).unwrap_or_default()
}

fn renew(old: &Delimited, new: &Delimited, keys: &[&[&str]]) -> Renewal {
    // A note belongs to its item, and not to the item's place in the list.
    let read_old = |line, column: &str| match column {
        "item" if old.has_other_cells(line) => String::new(),
        _ => read_cell(old, line, column),
    };
    let read_new = |line, column: &str| read_cell(new, line, column);
    let old_lines = KeyedLines { count: old.count_lines(), read: &read_old };
    let partners = pair_lines(old_lines, KeyedLines { count: new.count_lines(), read: &read_new }, keys);
    let mut length = old.count_lines();
    let mut sources = HashMap::new();
    for (line, partner) in partners.into_iter().enumerate() {
        sources.insert(partner.unwrap_or(length), line);
        length += usize::from(partner.is_none());
    }

    // For each column that `label` fills or filled, its position in the new table.
    let mut columns: HashMap<usize, Option<usize>> =
        list_written_columns(old).into_iter().map(|at| (at, None)).collect();
    let mut changes = Changes::new();
    let mut width = old.headings().len();
    for (from, heading) in new.headings().iter().enumerate() {
        let at = old.find_column(heading).unwrap_or(width);
        if at == width {
            changes.entry(old.header).or_default().insert(at, heading.as_str().into());
            width += 1;
        }
        columns.insert(at, Some(from));
    }

    let mut text_columns = Vec::new();
    for (at, from) in columns {
        let is_text = from.is_some_and(|from| is_text_column(new, &new.headings()[from]));
        text_columns.extend(is_text.then_some(at));
        if from.is_none() {
            changes.entry(old.header).or_default().insert(at, Value::Null);
        }
        // A line without a `row` is a person's own, such as a sum.
        for line in (0..length).filter(|line| sources.contains_key(line) || !read_old(*line, "row").is_empty()) {
            let cell = sources.get(&line).zip(from).map_or("", |(&source, from)| new.get(source, from));
            if cell != old.get(line, at) {
                changes.entry(old.header + 1 + line).or_default().insert(at, to_value(strip_mark(cell), is_text));
            }
        }
    }
    Renewal { file: old.rearrange(&Vec::from_iter(0..length)), changes, text_columns }
}

fn is_text_column(table: &Delimited, heading: &str) -> bool {
    let known = table.known.iter().find(|column| column.name == heading);
    heading != "row" && known.is_none_or(|column| column.column_type == ColumnType::Text)
}

fn to_value(cell: &str, is_text: bool) -> Value {
    if cell.is_empty() {
        return Value::Null;
    }
    let typed = cell.to_lowercase().parse::<Value>().ok().filter(|value| value.is_number() || value.is_boolean());
    typed.filter(|_| !is_text).unwrap_or_else(|| cell.into())
}

/// Copies the keys that a person has added to lines of JSON.
fn carry_keys(earlier: &Path, new: &Path, written: &HashSet<String>) -> io::Result<()> {
    let parse = |bytes: &[u8]| -> io::Result<Vec<Line>> {
        let json = bytes.strip_prefix(BOM).unwrap_or(bytes);
        Ok(serde_json::Deserializer::from_slice(json).into_iter().collect::<Result<_, _>>()?)
    };
    let old = parse(&fs::read(earlier)?)?;
    if old.iter().flat_map(Line::keys).all(|key| is_written(written, key)) {
        return Ok(());
    }
    let (file, bytes) = super::OpenedFile::read(new)?;
    let lines = parse(&bytes)?;
    let read_old = |line: usize, key: &str| old[line].get(key).and_then(text).unwrap_or_default();
    let read_new = |line: usize, key: &str| lines[line].get(key).and_then(text).unwrap_or_default();
    let old_lines = KeyedLines { count: old.len(), read: &read_old };
    let partners = pair_lines(old_lines, KeyedLines { count: lines.len(), read: &read_new }, &DOCUMENT_KEYS);

    let mut json = String::new();
    for (mut line, partner) in lines.into_iter().zip(partners) {
        let own = partner.into_iter().flat_map(|partner| &old[partner]).filter(|(key, _)| !is_written(written, key));
        for (key, value) in own {
            line.entry(key).or_insert_with(|| value.clone());
        }
        json += &(serde_json::to_string(&line)? + "\n");
    }
    file.replace(json.as_bytes())
}
