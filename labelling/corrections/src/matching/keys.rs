//! The cells by which a line of a table names its row.

use super::paths::has_image_extension;
use quorum_cluster::foreign::printable;
use quorum_data::dataset::{Field, read_fields};
use quorum_store::record::images::joined;
use std::path::Path;

/// The names of the columns that identify a row, apart from its content.
pub const KEYS: [&[&str]; 4] =
    [&["id"], &["image", "file_name", "filename", "file", "path", "image_path"], &["question"], &["row"]];
/// Columns that may name the image, or hold something else.
const OTHER_NAMES: &str = "file_path image_name image_file image_filename images img img_path img_name fname photo \
                           picture image_id image_url url name";
/// The alphabet of a sheet's items, chosen so that no spreadsheet parses one as a number or a date.
pub const ITEM_LETTERS: &[u8; 16] = b"bcdfghkmnpqrstvz";
/// Hex digits of `Record::content` and of `Record::image_hash`.
const DIGITS: usize = 16;

/// What a line says about its row.
#[derive(Debug, Clone, Default)]
pub struct RowKeys {
    /// `Record::content`, in hex digits or in a sheet's letters.
    pub item: Option<String>,
    /// `Record::image_hash`.
    pub image_hash: Option<String>,
    pub image: Option<String>,
    pub id: Option<String>,
    pub question: Option<String>,
    pub row: Option<String>,
}

impl RowKeys {
    /// From fields in the order of [`KEYS`].
    pub(super) fn from_fields(fields: &[Field]) -> Self {
        let [id, image, question, row, ..] = fields else { return Self::default() };
        Self {
            id: id.text.clone(),
            image: image_names(image),
            question: question.text.clone(),
            row: row.text.clone(),
            ..Self::default()
        }
    }

    /// The key that a person knows the line by.
    pub fn name(&self) -> String {
        let row = self.row.as_ref().map(|row| format!("row {row}"));
        let keys = [&self.image, &self.id, &row, &self.item, &self.image_hash, &self.question];
        keys.into_iter().flatten().next().cloned().unwrap_or_default()
    }
}

/// Whether a column of this name says which row a line is about, or is one of Label Studio's own.
pub(crate) fn is_key_column(name: &str) -> bool {
    let name = name.to_lowercase();
    let others = ["item", "annotator", "created_at", "updated_at", "lead_time"];
    KEYS.concat().contains(&name.as_str()) || OTHER_NAMES.split(' ').chain(others).any(|key| key == name)
}

fn image_names(field: &Field) -> Option<String> {
    joined(field.items.iter().map(|item| item.text.clone())).or_else(|| field.text.clone())
}

/// `Record::content` as a sheet has it.
pub fn item_as_letters(content: &str) -> String {
    content.chars().filter_map(|digit| Some(char::from(ITEM_LETTERS[digit.to_digit(16)? as usize]))).collect()
}

fn is_digest(text: &str) -> bool {
    text.len() == DIGITS && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn is_item(text: &str) -> bool {
    is_digest(text) || text.len() == DIGITS && text.bytes().all(|byte| ITEM_LETTERS.contains(&byte))
}

/// The keys of each row of a table, in the order of `read_fields`.
///
/// # Errors
/// The file cannot be read, or has no column that names rows.
pub fn read_keys(path: &Path) -> Result<Vec<RowKeys>, String> {
    read_keys_beside(path, |_| false)
}

/// As [`read_keys`], for a table in which the column `id`, or one that only may name the image, may hold answers.
pub(super) fn read_keys_beside(path: &Path, is_answer: impl Fn(&str) -> bool) -> Result<Vec<RowKeys>, String> {
    let ids = Vec::from_iter(KEYS[0].iter().copied().filter(|name| !is_answer(name)));
    let other_names = Vec::from_iter(OTHER_NAMES.split(' ').filter(|name| !is_answer(name)));
    let columns = [&ids, KEYS[1], KEYS[2], KEYS[3], &other_names, &["item"], &["image_hash"]];
    let table = read_fields(path, columns).map_err(|error| error.to_string())?;
    // A user's own column `item` may hold anything, even long numbers.
    let items = Vec::from_iter(table.rows.iter().filter_map(|[.., item, _]| item.text.as_deref()));
    let digests = items.iter().filter(|item| is_item(item) && item.contains(char::is_lowercase));
    let has_items = 2 * digests.count() > items.len();
    let mut lines = Vec::new();
    for fields @ [.., other, item, image_hash] in &table.rows {
        let mut keys = RowKeys::from_fields(fields);
        keys.item = item.text.clone().filter(|item| has_items && is_item(item));
        let image_hash = image_hash.text.as_deref().map(str::to_lowercase);
        keys.image_hash = image_hash.filter(|hash| hash.strip_prefix("img-").is_some_and(is_digest));
        let is_unnamed = keys.id.is_none() && keys.row.is_none();
        let id_names_image = keys.id.as_deref().is_some_and(has_image_extension);
        let names_image =
            |name: &String| is_unnamed || !id_names_image && has_image_extension(name) && !name.contains("://");
        keys.image = keys.image.or_else(|| image_names(other).filter(names_image));
        lines.push(keys);
    }
    if !lines.is_empty() && lines.iter().all(|keys| keys.name().is_empty()) {
        let columns = printable(&table.columns.join(", "), 200);
        return Err(format!("it needs a column `image`, `id` or `row` with the data's values, and has {columns}"));
    }
    Ok(lines)
}
