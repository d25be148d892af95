//! Opens a data set: reads its files in order and gathers their records and notes.

use super::account::FileCounts;
use super::answers::Labels;
use super::build::Built;
use super::documents::place_pages;
use super::images::{LoadedFile, Loader};
use super::kinds::{Input, Kind};
use super::notes::Notes;
use super::reading::{FileReader, Outcome, batch_rows, failed};
use super::source::{self, Source};
use super::{Dataset, FileRows, OpenOptions, Skipped, letters, repeats, splits};
use crate::error::DataError;
use crate::fault::{Fault, SkippedRow};
use crate::pages::PageSelection;
use crate::progress::count_rows;
use crate::prompt::{ImagePlacement, place_images};
use crate::record::{ImageBytes, Record};
use crate::template::Template;
use quorum_core::answer::options::after_letter;
use quorum_core::config::sources;
use quorum_core::parallel::each;
use quorum_core::progress::ProgressBar;
use quorum_core::text::count;
use std::collections::HashSet;
use std::path::{Path, PathBuf};

/// A data set while it is read.
struct Gathered {
    data: Dataset,
    rows: u64,
    /// By the index of their record.
    labels: Vec<(usize, Labels)>,
    notes: Notes,
    progress: ProgressBar,
    /// The real paths of the image files that rows named.
    named: HashSet<PathBuf>,
}

impl Dataset {
    /// Reads a `.parquet`, `.jsonl`, `.json`, `.csv`, `.tsv`, `.xlsx`, `.arrow` or `.tar` file; a directory of such
    /// files (by name; rows count on), else of images and documents; or one split of a directory, `DIR#SPLIT`.
    /// A list of these, such as `["a.jsonl", "b#train"]`, is read as one data set.
    ///
    /// # Errors
    /// A missing or unreadable file, a missing column, a directory of several splits, or not one usable record.
    pub fn open(path: &Path, options: &OpenOptions) -> Result<Self, DataError> {
        let places = path.to_str().map(sources::split).unwrap_or_default();
        if places.len() > 1 {
            return Self::open_several(path, &places, options);
        }
        if !options.schema.is_empty() {
            return Self::open_cells(path, options);
        }
        let mut data = Self::open_one(path, options)?;
        data.keep_useful_sets();
        Ok(data)
    }

    /// As [`Self::open`], for one place and no schema.
    pub(super) fn open_one(path: &Path, options: &OpenOptions) -> Result<Self, DataError> {
        Template::check(&options.template).map_err(|e| DataError::Template { reason: e.to_string() })?;
        PageSelection::parse(&options.pages).map_err(|reason| DataError::Pages { reason })?;
        let source = source::find(path, options)?;
        let is_image_folder = source::is_images(&source.files);
        let progress = count_rows("reading", path, is_image_folder.then_some(source.files.len()));
        let data = Self { options: Box::new(options.clone()), is_image_folder, ..Self::absent(path) };
        let mut all =
            Gathered { data, rows: 0, labels: Vec::new(), notes: Notes::default(), progress, named: HashSet::new() };
        match is_image_folder {
            true => all.read_images(&source, options)?,
            false => all.read_tables(&source, options)?,
        }
        let Gathered { mut data, rows, labels, mut notes, named, .. } = all;
        data.file_counts = source.rest.map(|rest| FileCounts::new(&source.root, source.files.len(), &rest, &named));
        if data.records.is_empty() {
            let first = data.skipped_rows.first().map_or_else(|| "it is empty".to_string(), SkippedRow::to_string);
            let first = data.notes.iter().fold(first, |text, note| format!("{text}; {note}"));
            return Err(DataError::NoRecords { path: path.to_path_buf(), rows, first });
        }
        letters::assign(&mut data.records, labels, options, &mut notes);
        data.row_count = rows;
        data.replaced_column = notes.find_replaced_column();
        data.notes.extend(notes.lines().chain(data.split_named_class()));
        let repeats = repeats::count(&data.records);
        if repeats > 0 {
            let all = count(data.len() as u64, "row");
            data.notes.push(format!("rows that repeat an earlier one: {repeats} of {all}"));
        }
        Ok(data)
    }
}

impl Gathered {
    fn read_tables(&mut self, source: &Source, options: &OpenOptions) -> Result<(), DataError> {
        let mut first = None;
        for file in &source.files {
            let mut reader = FileReader::open(file, &source.root, options)?;
            let outcomes = reader.read(&self.progress)?;
            self.named.extend(reader.take_opened());
            let data = &mut self.data;
            data.outside_image = data.outside_image.take().or(reader.take_outside());
            if let Some(chosen) = &reader.chosen {
                let stem = splits::stem(file);
                let columns = chosen.summary();
                let (example, expected) = first.get_or_insert_with(|| (stem.to_owned(), columns.clone()));
                if *expected != columns {
                    let first = format!("{example} has {expected}");
                    let second = format!("{stem} has {columns}");
                    return Err(DataError::DifferentColumns {
                        path: data.path.clone(),
                        first,
                        second,
                        example: example.clone(),
                    });
                }
                add_new(&mut data.columns, chosen.uses(&reader.header.columns));
            }
            add_new(&mut data.notes, reader.header.notes);
            data.buffer_bytes = data.buffer_bytes.max(reader.table.buffer_bytes());
            self.add(file, outcomes);
        }
        Ok(())
    }

    /// Reads each image or document as a file of its own, with the template's fixed text as its question.
    fn read_images(&mut self, source: &Source, options: &OpenOptions) -> Result<(), DataError> {
        let question = Template::fixed_text(&options.template);
        if question.trim().is_empty() {
            return Err(DataError::NoQuestions { path: self.data.path.clone(), images: source.files.len() });
        }
        let one = |file: &Input| {
            let name = file.path.strip_prefix(&source.root).unwrap_or(&file.path).display().to_string();
            let loader = Loader::new(&file.path, &source.root, options);
            let build = |(name, images): (String, Result<Vec<ImageBytes>, Fault>)| {
                images.and_then(|images| build_row(images, &name, &question)).map_err(|fault| {
                    let id = Some(name.clone());
                    let question = Some(question.clone());
                    fault.about(Skipped { id, images: vec![name], question, ..Skipped::default() })
                })
            };
            Vec::from_iter(load_rows(&file.path, name, &loader).into_iter().map(build))
        };
        for batch in source.files.chunks(batch_rows()) {
            for (file, rows) in batch.iter().zip(each(batch, one, || vec![failed()])) {
                self.add(file, (0..).zip(rows).map(|(number, built)| Outcome { number, line: None, built }).collect());
            }
            self.progress.inc(batch.len() as u64);
        }
        Ok(())
    }

    fn add(&mut self, file: &Input, outcomes: Vec<Outcome>) {
        let first = self.rows;
        let lines = outcomes.iter().filter_map(|o| Some((o.number, o.line?))).collect();
        let table = Some(file.kind).filter(|kind| *kind != Kind::Image);
        self.data.files.push(FileRows { first, path: file.path.clone(), table, lines });
        self.data.records.reserve(outcomes.len());
        for Outcome { number, built, .. } in outcomes {
            let row = first + number;
            self.rows = row + 1;
            match built.and_then(add_options_past_z) {
                Ok(Built { record, labels, notes, .. }) => {
                    self.labels.extend((!labels.texts.is_empty()).then_some((self.data.len(), labels)));
                    self.data.records.push(Record { row, ..record });
                    self.notes.add(notes);
                }
                Err(fault) => self.data.skip_row(row, fault),
            }
        }
    }
}

/// Adds the options that a question lists after Z, as 27, 28 and so on.
/// Refuses a row whose options cannot be told apart by their marks.
fn add_options_past_z(mut built: Built) -> Result<Built, Fault> {
    let Record { question, choices, .. } = &mut built.record;
    if choices.len() < 26 {
        return Ok(built);
    }
    if choices.len() == 26 {
        let after_z = question.lines().map(str::trim).skip_while(|line| after_letter(line, 25).is_none()).skip(1);
        choices.extend(after_z.zip(26..).map_while(|(line, at)| after_letter(line, at)).map(str::to_owned));
    }
    let is_other_mark = |(at, text): (usize, &String)| {
        text.trim().parse().is_ok_and(|mark: usize| (27..=choices.len()).contains(&mark) && mark != at + 1)
    };
    let has_double_letters = choices.len() == 26 && ["(AA)", "AA.", "AA)"].iter().any(|mark| question.contains(mark));
    if has_double_letters || choices.iter().enumerate().any(is_other_mark) {
        let reason = "options after Z must be numbered from 27, and no option may be such a number; give the answers \
                      with --choices";
        return Err(Fault::new(Fault::BAD_VALUE, reason).about(built.record.to_skipped()));
    }
    Ok(built)
}

pub(super) fn add_new<T: PartialEq>(to: &mut Vec<T>, mut items: Vec<T>) {
    items.retain(|item| !to.contains(item));
    to.extend(items);
}

/// The name and the images of each row that a file in a folder gives.
fn load_rows(path: &Path, name: String, loader: &Loader) -> Vec<(String, Result<Vec<ImageBytes>, Fault>)> {
    let absolute = std::path::absolute(path).map_err(|e| Fault::new(Fault::IMAGE_PATH, e.to_string()));
    match absolute.and_then(|absolute| loader.load_file(&absolute.display().to_string(), &name)) {
        Ok(LoadedFile::Document(document)) if document.is_split() => {
            document.split_pages().map(|(name, page)| (name, page.map(|page| vec![page]))).collect()
        }
        loaded => vec![(name, loaded.and_then(LoadedFile::into_images))],
    }
}

fn build_row(images: Vec<ImageBytes>, name: &str, question: &str) -> Result<Built, Fault> {
    let choices = quorum_core::answer::options::in_text(question);
    let question = place_pages(&place_images(question, 1, ImagePlacement::FirstIfNone)?, [images.len()]);
    let record = Record { id: Some(name.to_owned()), question, images, choices, ..Record::default() };
    Ok(Built { record, ..Built::default() })
}
