//! JSON: one object a line, or one list of objects, which may be all that an object holds.

use super::encoding::{BOM, TextFile};
use super::items::Items;
use super::lines::Lines;
use super::object::Keys;
use super::{Header, Opened, Projection, Reread, Row, Sink, TYPED, TableReader, nan, read_range, whole};
use crate::dataset::OpenOptions;
use crate::dataset::available::Available;
use crate::dataset::cells::Cell;
use crate::error::DataError;
use crate::fault::Fault;
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::HashMap;
use std::io::{self, BufRead};
use std::path::Path;
use std::sync::Arc;

/// Objects in which nested fields are looked for. Of the others only the keys count.
const SCHEMA_OBJECTS: usize = 100;

struct Json {
    text: Arc<TextFile>,
    is_list: bool,
    /// Longest object, bytes.
    max: u64,
}

/// An object before it is parsed.
struct Unparsed {
    number: u64,
    line: u64,
    offset: u64,
    /// `None` if it is too long.
    text: Option<Vec<u8>>,
}

pub(super) fn open(path: &Path, options: &OpenOptions) -> Opened {
    let io = |e| DataError::io(path, e);
    let text = TextFile::open(path)?;
    let mut reader = text.reader(0).map_err(io)?;
    let start = reader.fill_buf().map_err(io)?;
    let is_list = is_list(start) || whole::wraps_a_list(&text, start).map_err(io)?;
    let json = Json { text, is_list, max: options.max_row_bytes() };
    let mut header = Header { notes: Vec::from_iter(json.text.note.clone()), ..Header::default() };
    let mut seen = 0;
    let mut cut = false;
    let progress = crate::progress::Progress::new("looking for columns in", path);
    for object in json.objects().map_err(io)? {
        progress.tick();
        let Some(text) = object.map_err(io)?.text else { continue };
        // What cannot be held still has keys.
        let keys = || parse(Keys::Only(&[]), &text);
        match if seen < SCHEMA_OBJECTS { parse(Keys::All, &text).or_else(|_| keys()) } else { keys() } {
            Ok(row) => {
                row.fields().iter().for_each(|(key, cell)| Available::add(&mut header.columns, key, cell));
                seen += 1;
            }
            Err(e) => cut |= e.is_eof(),
        }
    }
    if seen == 0 && cut {
        whole::refuse(path)?;
    }
    Ok((Box::new(json), header))
}

impl Json {
    /// Objects of a list, or lines that are not blank.
    fn objects(&self) -> io::Result<Box<dyn Iterator<Item = io::Result<Unparsed>>>> {
        let reader = self.text.reader(0)?;
        if self.is_list {
            let mut items = Items::new(reader, self.max);
            return Ok(Box::new((0..).map_while(move |number| {
                Some(items.next()?.map(|(line, text)| Unparsed { number, line, offset: items.start, text }))
            })));
        }
        let mut lines = Lines::new(reader, self.max);
        let all = (0..).map_while(move |number| {
            Some(lines.next()?.map(|text| Unparsed { number, line: number + 1, offset: lines.start, text }))
        });
        let filled =
            all.filter(|l| !matches!(l, Ok(Unparsed { text: Some(text), .. }) if text.trim_ascii().is_empty()));
        Ok(Box::new(filled.zip(0..).map(|(line, number)| Ok(Unparsed { number, ..line? }))))
    }
}

impl TableReader for Json {
    fn scan(&self, projection: &Projection, sink: &mut Sink) -> Result<(), DataError> {
        let io = |e| DataError::io(&self.text.path, e);
        let names: Arc<[String]> = projection.iter().map(|(name, _)| (*name).to_owned()).collect();
        let is_typed = projection.iter().any(|(_, role)| *role == TYPED);
        for object in self.objects().map_err(io)? {
            let Unparsed { number, line, offset, text } = object.map_err(io)?;
            let range = offset..offset + text.as_ref().map_or(0, Vec::len) as u64;
            let cells = text.ok_or_else(|| Fault::too_long(self.max)).and_then(|text| {
                let row = parse(Keys::Only(&names), &text);
                row.map(|row| if is_typed { restore_long_integers(row, &text) } else { row }).map_err(|e| {
                    let hint = if e.is_eof() { "; one line must hold the whole object" } else { "" };
                    Fault::new(Fault::BAD_SYNTAX, format!("not a JSON object ({e}{hint})"))
                })
            });
            let file = self.text.clone();
            let names = names.clone();
            let reread: Reread = Arc::new(move || Ok(parse(Keys::Only(&names), &read_range(&*file.file()?, &range)?)?));
            if sink(Row { number, line: Some(line), cells, reread: Some(reread) }).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn explain(&self) -> Option<DataError> {
        whole::refuse_holder(&self.text.path).err()
    }
}

/// Whether the file begins as a list of objects does.
fn is_list(start: &[u8]) -> bool {
    let start = start.strip_prefix(BOM).unwrap_or(start).trim_ascii_start();
    start.strip_prefix(b"[").is_some_and(|rest| matches!(rest.trim_ascii_start().first(), Some(b'{' | b']')))
}

fn parse(keys: Keys, text: &[u8]) -> Result<Cell, serde_json::Error> {
    nan::read(keys, text).map(|object| Value::Object(object.0).into())
}

/// An integer of more than 64 bits is parsed as a rounded number. This gives it its digits back, as a text.
fn restore_long_integers(row: Cell, text: &[u8]) -> Cell {
    let Cell::Map(mut fields) = row else { return row };
    let is_rounded = |cell: &Cell| matches!(cell, Cell::Number(number) if number.contains('e'));
    if fields.iter().any(|(_, cell)| is_rounded(cell))
        && let Ok(written) = serde_json::from_slice::<HashMap<String, &RawValue>>(text)
    {
        for (name, cell) in fields.iter_mut().filter(|(_, cell)| is_rounded(cell)) {
            if let Some(digits) = written.get(name).map(|raw| raw.get()).filter(|raw| !raw.contains(['.', 'e', 'E'])) {
                *cell = Cell::Text(digits.to_owned());
            }
        }
    }
    Cell::Map(fields)
}
