//! Finds the column of a voter's file that names the data's files, whatever it is called.

use super::keys::read_keys_beside;
use super::paths::has_image_extension;
use super::{RowKeys, match_lines};
use quorum_cluster::foreign::printable;
use quorum_data::Dataset;
use quorum_data::dataset::{fold_column_name, read_values};
use serde_json::Value;
use std::path::Path;

/// The name that a user gave each request of OpenAI's Batch API. Its column `id` is OpenAI's own.
const BATCH_KEY: &str = "custom_id";
/// A longer cell is no name, in bytes.
const LONGEST_NAME: usize = 1024;

/// The keys of each line of a file.
pub struct FoundKeys {
    pub keys: Vec<RowKeys>,
    /// Says which column names the files, if it has none of the usual names.
    pub note: Option<String>,
}

/// A column, taken as the names of the rows.
struct Candidate {
    column: String,
    keys: Vec<RowKeys>,
    /// The rows of the data that it names, each with its lines.
    rows: Vec<(u64, Vec<usize>)>,
}

/// As [`super::read_keys`], but if the usual columns do not name the files, another may. `answers` are the columns that
/// vote.
///
/// # Errors
/// The file cannot be read, no column names its rows, or two columns name different ones.
pub fn find_keys(path: &Path, data: &Dataset, answers: &[String]) -> Result<FoundKeys, String> {
    let is_answer = |column: &str| answers.iter().any(|name| fold_column_name(name) == fold_column_name(column));
    let usual = read_keys_beside(path, is_answer);
    let usual_rows = usual.as_ref().map_or(0, |keys| match_lines(keys, data, Some(path)).rows.len());
    // A row's number, or an id without a file's extension, may be the tool's own count, which only happens to fit.
    let is_weak = |keys: &RowKeys| {
        let has_weak_id = keys.id.as_ref().is_none_or(|id| data.is_image_folder() && !has_image_extension(id));
        has_weak_id && keys.image.is_none() && keys.item.is_none() && keys.image_hash.is_none()
    };
    if usual_rows > 0 && !usual.iter().flatten().all(is_weak) {
        return usual.map(|keys| FoundKeys { keys, note: None });
    }

    let mut columns = read_values(path, &[]).map_err(|error| error.to_string())?.columns;
    columns.retain(|column| !is_answer(column));
    let names = Vec::from_iter(columns.iter().map(String::as_str));
    let table = read_values(path, &names).map_err(|error| error.to_string())?;
    let mut candidates = Vec::new();
    for (at, column) in columns.iter().enumerate() {
        let cells = Vec::from_iter(table.rows.iter().map(|row| read_name(&row[at])));
        let has_extensions = cells.iter().flatten().any(|cell| has_image_extension(cell));
        let has_words = cells.iter().flatten().any(|cell| cell.parse::<f64>().is_err());
        // A column that most lines leave blank is about something else.
        let is_sparse = usual_rows > 0 && 2 * cells.iter().flatten().count() <= cells.len();
        if !is_sparse && (has_extensions || column == BATCH_KEY || usual_rows == 0 && has_words) {
            candidates.extend(Candidate::new(column, &cells, usual.as_deref().unwrap_or_default(), data, path));
        }
    }
    candidates.retain(|candidate| 2 * candidate.rows.len() > usual_rows);
    match choose(candidates)? {
        Some(Candidate { column, keys, .. }) => {
            Ok(FoundKeys { keys, note: Some(format!("its column `{}` names the files", printable(&column, 60))) })
        }
        None => usual.map(|keys| FoundKeys { keys, note: None }),
    }
}

fn read_name(cell: &Value) -> Option<String> {
    match cell {
        Value::String(text) if text.len() <= LONGEST_NAME => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

impl Candidate {
    /// `None` if the cells name no row. `usual` has the keys of the usual columns, if there are any.
    fn new(column: &str, cells: &[Option<String>], usual: &[RowKeys], data: &Dataset, path: &Path) -> Option<Self> {
        let mut keys = Vec::new();
        for (line, cell) in cells.iter().enumerate() {
            // It still tells the rows of one image apart.
            let question = usual.get(line).and_then(|keys| keys.question.clone());
            let mut of_line = RowKeys { question, ..RowKeys::default() };
            if column == BATCH_KEY {
                of_line.id.clone_from(cell);
            } else {
                of_line.image.clone_from(cell);
            }
            keys.push(of_line);
        }
        let matches = match_lines(&keys, data, Some(path));
        let rows = Vec::from_iter(matches.rows.into_iter().map(|(record, lines)| (record.row, lines)));
        (!rows.is_empty()).then(|| Self { column: column.to_owned(), keys, rows })
    }
}

/// The column that names the most rows.
fn choose(mut candidates: Vec<Candidate>) -> Result<Option<Candidate>, String> {
    let most = candidates.iter().map(|candidate| candidate.rows.len()).max();
    candidates.retain(|candidate| Some(candidate.rows.len()) == most);
    if let Some(other) = candidates.iter().find(|other| other.rows != candidates[0].rows) {
        return Err(format!(
            "its columns `{}` and `{}` name different files; call the right one `image`",
            printable(&candidates[0].column, 60),
            printable(&other.column, 60)
        ));
    }
    Ok(candidates.into_iter().next())
}
