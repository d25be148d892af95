//! A data set in memory: records with encoded images. A bad record is set aside with its reason and changes nothing for the rest; a bad file is one error.

mod available;
mod build;
mod cells;
mod chat;
mod choices;
mod columns;
mod csv;
mod encoding;
mod folder;
mod images;
mod items;
mod jsonl;
mod kinds;
mod labels;
mod lines;
mod name;
mod nan;
mod object;
mod options;
mod parquet_file;
mod picture;
mod repeats;
mod rows;
mod skipped;
mod source;
mod whole;

pub use options::{ImageCheck, OpenOptions};
pub use skipped::Skipped;

use crate::error::DataError;
use crate::fault::{Fault, SET_ASIDE_KEPT, SetAside};
use crate::record::{ColumnUse, Record};
use crate::template::Template;
use quorum_core::words::count;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// All usable records, in the order of the files.
#[derive(Debug, Clone)]
pub struct Dataset {
    path: PathBuf,
    records: Vec<Record>,
    files: Vec<FileRows>,
    set_aside: Vec<SetAside>,
    skipped: Vec<Skipped>,
    by_kind: BTreeMap<&'static str, u64>,
    notes: Vec<String>,
    columns: Vec<ColumnUse>,
}

/// A file that was read.
#[derive(Debug, Clone, Default)]
struct FileRows {
    /// Number of its first row.
    first: u64,
    path: PathBuf,
    /// Rows of the file, each with its line, ascending; none of a file without lines.
    lines: Vec<(u64, u64)>,
}

impl Dataset {
    /// Reads a `.parquet`, `.jsonl`, `.json`, `.csv` or `.tsv` file; a directory of such files (by name; rows count on), else of images; or one split of a directory, `DIR#SPLIT`.
    ///
    /// # Errors
    /// A missing or unreadable file, a missing column, a directory of several splits, or not one usable record.
    pub fn open(path: &Path, options: &OpenOptions) -> Result<Self, DataError> {
        Template::check(&options.template).map_err(|e| DataError::Template { reason: e.to_string() })?;
        let source = source::find(path, options)?;
        let mut data = Self::absent(path);
        let (mut rows, mut cut, mut clipped) = (0, 0, 0);
        let (mut same, mut replaced) = (SameColumns::default(), None);
        if source.files.iter().all(|f| f.kind == source::Kind::Image)
            && Template::fixed_words(&options.template).trim().is_empty()
        {
            return Err(DataError::NoQuestions { path: path.to_path_buf(), images: source.files.len() });
        }
        let (images, others): (Vec<_>, Vec<_>) = source.files.into_iter().partition(|f| f.kind == source::Kind::Image);
        for file in others {
            let reading = file.read(&source.root, options)?;
            same.check(path, source::stem(&file), &reading)?;
            cut += reading.cut;
            replaced = replaced.or(reading.replaced);
            data.notes.extend(reading.note.filter(|note| !data.notes.contains(note)));
            let next = reading.outcomes.last().map_or(0, |(row, _)| row + 1);
            data.files.push(FileRows { first: rows, path: file.path, lines: reading.lines });
            clipped += data.absorb(rows, reading.outcomes, options);
            rows += next;
        }
        // Each is a file of one row. Together, so that all cores have something to decode.
        let outcomes = build::lone_images(&images.iter().map(|f| &*f.path).collect::<Vec<_>>(), &source.root, options);
        data.files.extend(images.into_iter().zip(rows..).map(|(f, first)| FileRows {
            first,
            path: f.path,
            lines: Vec::new(),
        }));
        clipped += data.absorb(rows, outcomes, options);
        if data.records.is_empty() {
            let first = data.set_aside.first().map_or_else(|| "it is empty".to_string(), SetAside::to_string);
            return Err(DataError::NoRecords { path: path.to_path_buf(), rows, first });
        }
        data.say(cut, clipped);
        if choices::are_in_the_questions(&data.records) {
            data.notes.clear();
        }
        data.notes.extend(source.notes.into_iter().chain(replaced.as_deref().map(folder::replaced)));
        let repeats = repeats::count(&data.records);
        if repeats > 0 {
            let all = count(data.len() as u64, "question");
            data.notes.push(format!("repeated questions, each with the images it had before: {repeats} of {all}"));
        }
        Ok(data)
    }

    /// What a user should know of the data before a run.
    fn say(&self, cut: u64, clipped: u64) {
        let data = self.path.display();
        if let Some(first) = self.set_aside.first() {
            tracing::warn!(count = self.set_aside_count(), first = %first, "records skipped");
        }
        if cut > 0 {
            tracing::warn!(%data, count = cut, "conversations with several questions: the first of each is read");
        }
        if clipped > 0 {
            tracing::warn!(%data, count = clipped, "images of 16-bit grey above 255: those levels become white, as Pillow has them; convert them to 8 bits");
        }
    }

    /// A data set that cannot be opened, for looking at what was made from it.
    pub fn absent(path: &Path) -> Self {
        Self {
            path: path.to_path_buf(),
            records: Vec::new(),
            files: Vec::new(),
            set_aside: Vec::new(),
            skipped: Vec::new(),
            by_kind: BTreeMap::new(),
            notes: Vec::new(),
            columns: Vec::new(),
        }
    }

    /// Takes over the rows of the newest file, whose first row is number `offset` of the data set. Returns how many images lost grey levels.
    fn absorb(&mut self, offset: u64, outcomes: build::Outcomes, options: &OpenOptions) -> u64 {
        let looked = images::look(&outcomes, options);
        let mut clipped = 0;
        for ((row, outcome), look) in outcomes.into_iter().zip(looked) {
            let row = row + offset;
            clipped += look.clipped;
            match (outcome, look.fault) {
                (Ok(record), None) => self.records.push(Record { row, ..record }),
                (Ok(record), Some(fault)) => self.put_aside(row, fault.about(Skipped::of(&record))),
                (Err(fault), _) => self.put_aside(row, fault),
            }
        }
        clipped
    }

    fn put_aside(&mut self, row: u64, fault: Fault) {
        let Fault { kind, reason, row: known } = fault;
        self.skipped.push(Skipped { row, reason: reason.clone(), ..*known.unwrap_or_default() });
        *self.by_kind.entry(kind).or_default() += 1;
        if self.set_aside.len() >= SET_ASIDE_KEPT {
            return;
        }
        let aside = self.located(row, kind, reason);
        self.set_aside.push(aside);
    }

    fn located(&self, row: u64, kind: &'static str, reason: String) -> SetAside {
        let at = self.files.partition_point(|file| file.first <= row);
        let none = FileRows::default();
        let file = at.checked_sub(1).and_then(|i| self.files.get(i)).unwrap_or(&none);
        let row_in_file = row - file.first;
        let line = file.lines.binary_search_by_key(&row_in_file, |(row, _)| *row).ok();
        let line = line.and_then(|i| file.lines.get(i)).map(|(_, line)| *line);
        SetAside { file: file.path.clone(), line, row, row_in_file, kind, reason }
    }

    /// Where a record stands, and what is wrong with it, in words for users.
    pub fn told(&self, row: u64, reason: &str) -> String {
        self.located(row, Fault::UNFIT, reason.to_owned()).to_string()
    }

    /// Sets aside the records that `unfit` has a reason against (a prompt that is too long, say), as if they had been bad from the start. Returns how many.
    /// None may be left: the caller decides what that means.
    pub fn set_aside_where(&mut self, mut unfit: impl FnMut(&Record) -> Option<String>) -> usize {
        let before = self.records.len();
        let mut found = Vec::new();
        self.records.retain(|record| {
            let reason = unfit(record);
            found.extend(reason.iter().map(|r| (record.row, Fault::new(Fault::UNFIT, r).about(Skipped::of(record)))));
            reason.is_none()
        });
        for (row, fault) in found {
            self.put_aside(row, fault);
        }
        self.set_aside.sort_by_key(|s| s.row);
        self.skipped.sort_by_key(|s| s.row);
        before - self.records.len()
    }

    /// What a user should know of it before a run, beside what is logged.
    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// The columns of its files, used or ignored.
    pub fn columns(&self) -> &[ColumnUse] {
        &self.columns
    }

    /// Where it was read from.
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn records(&self) -> &[Record] {
        &self.records
    }

    /// Number of usable records.
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Never true of a data set just opened.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// The record at a place of the training order (an index into the usable records).
    pub fn get(&self, index: usize) -> Option<&Record> {
        self.records.get(index)
    }

    /// The record of a row number.
    pub fn by_row(&self, row: u64) -> Option<&Record> {
        let at = self.records.binary_search_by_key(&row, |r| r.row).ok()?;
        self.records.get(at)
    }

    /// Records that cannot be used, in the order of the files: the first [`SET_ASIDE_KEPT`].
    pub fn set_aside(&self) -> &[SetAside] {
        &self.set_aside
    }

    /// Every row that cannot be used, in row order.
    pub fn skipped(&self) -> &[Skipped] {
        &self.skipped
    }

    /// How many records cannot be used.
    pub fn set_aside_count(&self) -> u64 {
        self.by_kind.values().sum()
    }

    /// The same by [`Fault::kind`].
    pub fn set_aside_by_kind(&self) -> &BTreeMap<&'static str, u64> {
        &self.by_kind
    }

    /// BLAKE3 (hex) of all usable records: rows, texts and images. Two data sets with the same digest give the same run.
    pub fn digest(&self) -> String {
        self.hash(|r| vec![r.id.as_ref(), Some(&r.question), r.answer.as_ref(), r.response.as_ref()])
    }

    /// BLAKE3 (hex) of what is shown of all usable records: rows, questions and images.
    pub fn shown_digest(&self) -> String {
        self.hash(|r| vec![Some(&r.question)])
    }

    fn hash<'a>(&'a self, texts: impl Fn(&'a Record) -> Vec<Option<&'a String>>) -> String {
        let mut hasher = blake3::Hasher::new();
        let mut field = |bytes: Option<&[u8]>| {
            hasher.update(&bytes.map_or(u64::MAX, |b| b.len() as u64).to_le_bytes());
            hasher.update(bytes.unwrap_or_default());
        };
        for record in &self.records {
            field(Some(&record.row.to_le_bytes()));
            for text in texts(record) {
                field(text.map(String::as_bytes));
            }
            field(Some(&(record.images.len() as u64).to_le_bytes()));
            for image in &record.images {
                field(Some(&image.bytes));
            }
        }
        hasher.finalize().to_hex().to_string()
    }
}

/// That all files of a data set are read by the same columns.
#[derive(Default)]
struct SameColumns(Option<(String, String)>);

impl SameColumns {
    fn check(&mut self, path: &Path, stem: &str, reading: &build::Reading) -> Result<(), DataError> {
        let Some(columns) = &reading.columns else { return Ok(()) };
        let (first, of_first) = self.0.get_or_insert_with(|| (stem.to_string(), columns.clone()));
        if of_first == columns {
            return Ok(());
        }
        Err(DataError::DifferentColumns {
            path: path.to_path_buf(),
            first: format!("{first} has {of_first}"),
            second: format!("{stem} has {columns}"),
            example: first.clone(),
        })
    }
}

#[cfg(test)]
mod tests;
