//! An Excel workbook in which single cells are replaced. Everything else is copied, because a library that loads and
//! saves a workbook drops the parts that it does not know, and these may be a person's notes, charts or colours.

mod cells;
mod formulas;
mod rows;
mod styles;
mod xml;

use super::delimited::{Changes, Delimited, TableUpdate};
use super::lists::SavedList;
use super::{Column, Line};
use cells::{CellWriter, parse_column};
use quorum_data::dataset::SheetRequest;
use quorum_data::schema::ListTable;
use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, Cursor, Write};
use std::path::Path;
use styles::Styles;
use xml::{find_elements, replace_elements};
use zip::write::SimpleFileOptions;
use zip::{ZipArchive, ZipWriter};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;
type Archive<'a> = ZipArchive<Cursor<&'a [u8]>>;

/// The most that a workbook may unpack to, and that the cells of a sheet may take in memory, for Quorum to read it.
pub const MAX_WORKBOOK_BYTES: u64 = 128 << 20;
const WORKBOOK: &str = "xl/workbook.xml";
const RELATIONSHIPS: &str = "xl/_rels/workbook.xml.rels";
const TYPES: &str = "[Content_Types].xml";
const PROPERTIES: &str = "docProps/app.xml";
/// The properties of a workbook that `label` wrote have this.
const OWN_VERSION: &str = "<AppVersion>12.0000</AppVersion>";
const STYLES: &str = "xl/styles.xml";
const UNKNOWN_LAYOUT: &str = "the workbook has an unusual layout; save it again with Excel or LibreOffice";
/// The names that `label` gives the sheet of labels.
const OWN_SHEETS: [&str; 2] = [ListTable::DOCUMENTS, "Sheet1"];
/// A sheet with none of these columns can only be a summary.
const KEY_COLUMNS: [&str; 4] = ["row", "id", "image", "image_hash"];

pub(in crate::labels_table) struct Workbook {
    bytes: Vec<u8>,
    /// The name and the cells of the sheet with the labels.
    pub sheet: String,
    pub cells: Delimited,
    /// A sheet with another version of the labels, such as a backup.
    rival: Option<String>,
}

impl Workbook {
    /// Reads a sheet with the column `labels`, if possible the one that Quorum wrote.
    pub fn read(
        path: &Path,
        bytes: Vec<u8>,
        request: SheetRequest,
        columns: Vec<Column>,
        labels: &str,
    ) -> io::Result<Self> {
        let sheets = request.clone().read_rivals(path, &OWN_SHEETS).map_err(io::Error::other)?;
        let mut tables = sheets.into_iter().filter(|sheet| Delimited::has_header(&sheet.csv, labels, &KEY_COLUMNS));
        let sheet = tables.next().map_or_else(|| request.read(path), Ok).map_err(io::Error::other)?;
        let rival = tables.find(|other| other.csv != sheet.csv).map(|other| other.name);
        let cells = Delimited::read(sheet.csv.as_bytes(), columns, labels)?;
        Ok(Self { bytes, sheet: sheet.name, cells, rival })
    }

    pub fn warn_of_rival(&self) -> Option<String> {
        Some(format!(
            "warning: corrections are read from the sheet `{}`, and not from `{}`; hide a sheet to leave it out",
            self.sheet,
            self.rival.as_ref()?
        ))
    }

    fn open(&self) -> Result<Archive<'_>> {
        Ok(ZipArchive::new(Cursor::new(&self.bytes[..]))?)
    }

    pub fn has_tables(&self) -> bool {
        let types = self.open().and_then(|mut archive| read_part(&mut archive, TYPES));
        types.is_ok_and(|xml| xml.contains("spreadsheetml.table+xml"))
    }

    /// Whether it has only so many sheets, and no comments or colours. A program that adds some writes its own
    /// properties.
    pub fn is_plain(&self, sheets: usize) -> Result<bool> {
        let mut archive = self.open()?;
        let is_own = read_part(&mut archive, PROPERTIES)?.contains(OWN_VERSION);
        Ok(is_own && list_sheet_parts(&mut archive)?.len() <= sheets)
    }

    pub fn encode(&self, lines: &[Line], lists: &[SavedList]) -> Result<Vec<u8>> {
        let update = self.cells.update(lines, (0..lines.len()).collect());
        if lists.is_empty() && update.changes.is_empty() {
            return Ok(self.bytes.clone());
        }
        let mut archive = self.open()?;
        let parts = list_sheet_parts(&mut archive)?;
        // A formula on any sheet may name a list's cells by their place.
        let has_formulas =
            |part: &String| read_part(&mut archive, part).and_then(|xml| formulas::has_formula(&xml)).unwrap_or(true);
        let may_move = !lists.is_empty() && !parts.values().any(has_formulas);

        let mut sheets = vec![(self.sheet.as_str(), update)];
        for list in lists {
            let part = parts.get(&list.table.name.to_lowercase()).ok_or(UNKNOWN_LAYOUT)?;
            let has_anchors = rows::has_anchors(&read_part(&mut archive, part)?);
            sheets.push((&list.table.name, list.arrange(may_move && !has_anchors)));
        }
        self.write_sheets(sheets)
    }

    /// The workbook after the updates of some of its sheets, each given with its name.
    pub fn write_sheets(&self, sheets: Vec<(&str, TableUpdate)>) -> Result<Vec<u8>> {
        let mut archive = self.open()?;
        let mut sheet_parts = list_sheet_parts(&mut archive)?;
        // A workbook need not have styles.
        let styles_xml = read_part(&mut archive, STYLES).unwrap_or_default();
        let mut styles = Styles::read(&styles_xml)?;

        let mut parts = BTreeMap::new();
        for (name, update) in sheets {
            let part = sheet_parts.remove(&name.to_lowercase()).ok_or(UNKNOWN_LAYOUT)?;
            if update.length > update.old_length {
                for table in list_table_parts(&mut archive, &part)? {
                    let xml = rows::extend_table(&read_part(&mut archive, &table)?, &update)?;
                    parts.insert(table, xml);
                }
            }
            let sheet = write_sheet(read_part(&mut archive, &part)?, update, &mut styles);
            parts.insert(part, sheet.map_err(|why| format!("in the sheet `{name}`, {why}"))?);
        }
        for part in sheet_parts.into_values() {
            // Another sheet that cannot be read is copied as it is.
            let sheet = read_part(&mut archive, &part).and_then(|xml| formulas::drop_stored_values(&xml, |_| false));
            parts.extend(sheet.ok().map(|sheet| (part, sheet)));
        }
        parts.insert(WORKBOOK.to_owned(), formulas::request_calculation(&read_part(&mut archive, WORKBOOK)?)?);
        if !styles_xml.is_empty() {
            parts.insert(STYLES.to_owned(), styles.write(&styles_xml)?);
        }
        pack(&mut archive, &parts)
    }
}

/// A copy of the archive with the `changed` XML, unless that would be too large to be read again.
fn pack(archive: &mut Archive, changed: &BTreeMap<String, String>) -> Result<Vec<u8>> {
    let mut copy = ZipWriter::new(Cursor::new(Vec::new()));
    let mut unpacked = 0;
    for index in 0..archive.len() {
        let file = archive.by_index_raw(index)?;
        match changed.iter().find(|(name, _)| name.as_bytes() == file.name_raw()) {
            Some((name, xml)) => {
                unpacked += xml.len() as u64;
                copy.start_file(name, SimpleFileOptions::default())?;
                copy.write_all(xml.as_bytes())?;
            }
            None => {
                unpacked += file.size();
                copy.raw_copy_file(file)?;
            }
        }
    }
    if unpacked > MAX_WORKBOOK_BYTES {
        let limit = MAX_WORKBOOK_BYTES >> 20;
        return Err(
            format!("it would outgrow the {limit} MiB that Quorum reads; write CSV with `quorum export`").into()
        );
    }
    Ok(copy.finish()?.into_inner())
}

/// The XML of a sheet after its update.
fn write_sheet(mut sheet: String, update: TableUpdate, styles: &mut Styles) -> Result<String> {
    if !update.order.iter().copied().eq(0..update.old_length) {
        sheet = rows::arrange_rows(&sheet, &update)?;
    }
    let columns = update.file.columns();
    if let Some((_, column)) = columns.iter().find(|(column, _)| column.name == "image") {
        sheet = drop_links(&sheet, *column, &update.changes)?;
    }
    if let Some((&column, _)) = update.changes.get(&update.file.header).and_then(BTreeMap::last_key_value) {
        sheet = rows::widen_filter(&sheet, column)?;
    }
    // Readers that trust this optional element would miss new rows and columns.
    sheet = replace_elements(&sheet, "dimension", |_| Ok(Some(String::new())))?;
    sheet = CellWriter { styles, text_columns: update.text_columns }.replace_cells(&sheet, update.changes)?;
    // Quorum computes no formulas, so it needs the stored values of its own columns.
    formulas::drop_stored_values(&sheet, |reference| columns.iter().any(|(_, at)| *at == parse_column(reference)))
}

/// Removes the links of a column's changed cells. That of a renamed image would open another file, or none.
fn drop_links(xml: &str, column: usize, changes: &Changes) -> Result<String> {
    let is_changed = |reference: String| {
        let number = reference.trim_start_matches(char::is_alphabetic).parse::<usize>().ok();
        let row = number.and_then(|number| changes.get(&number.checked_sub(1)?));
        parse_column(&reference) == column && row.is_some_and(|row| row.contains_key(&column))
    };
    replace_elements(xml, "hyperlinks", |links| {
        let kept = replace_elements(links.content, "hyperlink", |link| {
            Ok(link.read_attribute("ref").is_some_and(is_changed).then(String::new))
        })?;
        // The format allows no empty list of links.
        Ok(Some(if kept.trim().is_empty() { String::new() } else { links.wrap(&kept) }))
    })
}

fn read_part(archive: &mut Archive, name: &str) -> Result<String> {
    let xml = io::read_to_string(archive.by_name(name)?)?;
    Ok(xml.trim_start_matches('\u{feff}').to_owned())
}

/// The files in the archive that describe the Excel tables of a sheet.
fn list_table_parts(archive: &mut Archive, sheet_part: &str) -> Result<Vec<String>> {
    let (folder, name) = sheet_part.rsplit_once('/').ok_or(UNKNOWN_LAYOUT)?;
    // A sheet need not have relationships.
    let xml = read_part(archive, &format!("{folder}/_rels/{name}.rels")).unwrap_or_default();
    let mut links = find_elements(&xml, "Relationship")?;
    links.retain(|link| link.read_attribute("Type").is_some_and(|kind| kind.ends_with("/table")));
    let targets = links.iter().filter_map(|link| link.read_attribute("Target"));
    Ok(targets.map(|target| target.trim_start_matches('/').replacen("../", "xl/", 1)).collect())
}

/// The file in the archive that holds each sheet, by the sheet's name in lower case.
fn list_sheet_parts(archive: &mut Archive) -> Result<BTreeMap<String, String>> {
    let mut targets = BTreeMap::new();
    for relationship in find_elements(&read_part(archive, RELATIONSHIPS)?, "Relationship")? {
        targets.extend(relationship.read_attribute("Id").zip(relationship.read_attribute("Target")));
    }
    let mut parts = BTreeMap::new();
    for sheet in find_elements(&read_part(archive, WORKBOOK)?, "sheet")? {
        let Some(target) = sheet.read_attribute("id").and_then(|id| targets.get(&id)) else { continue };
        let part = target.strip_prefix('/').map_or_else(|| format!("xl/{target}"), str::to_owned);
        parts.insert(sheet.read_attribute("name").ok_or(UNKNOWN_LAYOUT)?.to_lowercase(), part);
    }
    Ok(parts)
}
