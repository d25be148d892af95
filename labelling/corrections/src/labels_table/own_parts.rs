//! Keeps what a person has added to a labels' file when it is written anew: columns, keys and sheets.
//!
//! The earlier file takes the new one's cells, and then its place. Its lines stay where they are, so that notes,
//! colours and formulas stay with their rows. New lines come last.

use super::delimited::{Changes, Delimited, TableUpdate};
use super::{Format, Line, Table, list_known_columns, read_json_lines, text, write_json_lines};
use quorum_data::schema::{ColumnType, ID_COLUMN, Schema, strip_mark};
use serde_json::Value;
use std::collections::{HashMap, HashSet};
use std::io;
use std::path::Path;

/// The columns by which a line is known again, the strictest first. Its file may have been renamed or replaced.
const DOCUMENT_KEYS: [&[&str]; 3] = [&["id", "image", "question"], &["image", "image_hash"], &["image_hash"]];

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
    // Inside a value, a key of the earlier schema would look like a note.
    let has_same_schema = earlier.schema.as_ref().map(Schema::prompt) == new.schema.as_ref().map(Schema::prompt);
    let old = Table::read(earlier.path, earlier.schema)?;
    let has_additions = match &old.format {
        Format::Jsonl(bytes) => return carry_keys(&read_json_lines(bytes)?, new.path, &written_keys, has_same_schema),
        Format::Parquet(file) => file.list_columns().any(|name| !is_written(&written_keys, name)),
        Format::Csv(cells) => has_own_columns(cells),
        Format::Xlsx(book) => has_own_columns(&book.cells) || !book.is_plain(1 + old.lists.len()).unwrap_or(false),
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
            for (update, file) in lists.into_iter().zip(&new.list_files) {
                update.map_or(Ok(()), |update| file.replace(&update.to_csv()?))?;
            }
            new.file.replace(&renew(old_cells, cells, &DOCUMENT_KEYS).to_csv()?)
        }
        (Format::Xlsx(old_book), Format::Xlsx(book)) => {
            let mut sheets = vec![(old_book.sheet.as_str(), renew(&old_book.cells, &book.cells, &DOCUMENT_KEYS))];
            for (update, list) in lists.into_iter().zip(&new.lists) {
                let update = update.ok_or_else(|| io::Error::other("the schema has a new list"))?;
                sheets.push((list.table.name.as_str(), update));
            }
            new.file.replace(&old_book.write_sheets(sheets).map_err(io::Error::other)?)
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

/// For each `new` line, the `old` one that it continues.
fn pair_lines(old: &[Line], new: &[Line], keys: &[&[&str]]) -> Vec<Option<usize>> {
    let mut partners = vec![None; new.len()];
    for columns in keys {
        let read_key = |line: &Line| Vec::from_iter(columns.iter().map(|column| read_cell(line, column)));
        let taken = HashSet::<usize>::from_iter(partners.iter().flatten().copied());
        let mut free = HashMap::<Vec<String>, Vec<usize>>::new();
        for line in (0..old.len()).rev().filter(|line| !taken.contains(line)) {
            free.entry(read_key(&old[line])).or_default().push(line);
        }
        free.retain(|key, _| key.iter().any(|cell| !cell.is_empty()));
        for (line, partner) in new.iter().zip(&mut partners).filter(|(_, partner)| partner.is_none()) {
            *partner = free.get_mut(&read_key(line)).and_then(Vec::pop);
        }
    }
    partners
}

fn read_cell(line: &Line, column: &str) -> String {
    line.get(column).and_then(text).unwrap_or_default()
}

fn renew(old: &Delimited, new: &Delimited, keys: &[&[&str]]) -> TableUpdate {
    let mut old_lines = old.list_lines();
    // A note belongs to its item, and not to the item's place in the list.
    for (_, line) in old_lines.iter_mut().enumerate().filter(|(at, _)| old.has_other_cells(*at)) {
        line.remove("item");
    }
    let partners = pair_lines(&old_lines, &new.list_lines(), keys);
    let mut length = old_lines.len();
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
        for line in
            (0..length).filter(|line| sources.contains_key(line) || !read_cell(&old_lines[*line], "row").is_empty())
        {
            let cell = sources.get(&line).zip(from).map_or("", |(&source, from)| new.get(source, from));
            if cell != old.get(line, at) {
                changes.entry(old.header + 1 + line).or_default().insert(at, to_value(strip_mark(cell), is_text));
            }
        }
    }
    TableUpdate { changes, text_columns, ..old.rearrange((0..length).collect(), length) }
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
fn carry_keys(old: &[Line], new: &Path, written: &HashSet<String>, looks_inside: bool) -> io::Result<()> {
    let (file, bytes) = super::OpenedFile::read(new)?;
    let plain = read_json_lines(&bytes)?;
    let mut lines = plain.clone();
    for (line, partner) in lines.iter_mut().zip(pair_lines(old, &plain, &DOCUMENT_KEYS)) {
        for (key, value) in partner.into_iter().flat_map(|partner| &old[partner]) {
            if looks_inside && line.contains_key(key) || !is_written(written, key) {
                carry_notes(value, line.entry(key).or_insert_with(|| value.clone()));
            }
        }
    }
    if lines == plain { Ok(()) } else { file.replace(&write_json_lines(&lines)) }
}

/// Copies the keys that a person has added inside a value. An item takes those of one that has the same cells.
pub(super) fn carry_notes(old: &Value, new: &mut Value) {
    for item in new.as_array_mut().into_iter().flatten() {
        let is_same =
            |old: &&Value| item.as_object().is_some_and(|cells| cells.iter().all(|(key, cell)| old[key] == *cell));
        carry_notes(old.as_array().into_iter().flatten().find(is_same).unwrap_or(&Value::Null), item);
    }
    let Some((old, new)) = old.as_object().zip(new.as_object_mut()) else { return };
    for (key, value) in old {
        carry_notes(value, new.entry(key).or_insert_with(|| value.clone()));
    }
}
