//! Reads several places as one data set, and names the sets that its rows belong to.
//!
//! Each source may have its own format and columns, and rows are numbered through all of them. A run reports its
//! accuracy on each test set. If every source has a `data_source` column, its values name the sets, and can divide one
//! file into up to 32. Otherwise the sets are named by their paths.

use super::open::add_new;
use super::{Dataset, FileRows, OpenOptions, Skipped};
use crate::error::DataError;
use crate::fault::{MAX_SKIPPED_ROWS_STORED, SkippedRow};
use crate::record::Record;
use std::collections::BTreeSet;
use std::path::Path;

/// More names than this are no sets that anybody would follow in a chart.
const MAX_SETS: usize = 32;

impl Dataset {
    /// Each place may have its own format and columns. Rows count on from one to the next.
    pub(super) fn open_several(list: &Path, places: &[String], options: &OpenOptions) -> Result<Self, DataError> {
        if !options.schema.is_empty() {
            let reason = "it reads one data set, and no list of them; put the files into one folder".to_owned();
            return Err(DataError::Schema { reason });
        }
        let parts = places.iter().map(|place| Self::open_one(Path::new(place), options));
        let parts: Vec<Self> = parts.collect::<Result<_, _>>()?;

        // The data's own names are kept if they tell the places apart.
        let name_counts: usize = parts.iter().map(|part| list_sets(&part.records).len()).sum();
        let names = list_sets(parts.iter().flat_map(|part| &part.records));
        let keeps_names = names.len() == name_counts && names.len() <= MAX_SETS && !names.contains(&None);

        let mut all = Self { options: Box::new(options.clone()), ..Self::absent(list) };
        for (mut part, name) in parts.into_iter().zip(name_places(places)) {
            for record in part.records.iter_mut().filter(|_| !keeps_names) {
                record.set = Some(name.clone());
            }
            all.append(part, &name);
        }
        Ok(all)
    }

    /// Clears the rows' sets unless there are a few, and every row has one.
    pub(super) fn keep_useful_sets(&mut self) {
        let sets = list_sets(&self.records);
        if !(2..=MAX_SETS).contains(&sets.len()) || sets.contains(&None) {
            self.records.iter_mut().for_each(|record| record.set = None);
        }
    }

    fn append(&mut self, part: Self, name: &str) {
        let offset = self.row_count;
        self.row_count += part.row_count;
        self.records.extend(part.records.into_iter().map(|record| Record { row: offset + record.row, ..record }));
        self.files.extend(part.files.into_iter().map(|file| FileRows { first: offset + file.first, ..file }));
        self.skipped.extend(part.skipped.into_iter().map(|row| Skipped { row: offset + row.row, ..row }));
        self.skipped_rows.extend(part.skipped_rows.into_iter().map(|row| SkippedRow { row: offset + row.row, ..row }));
        self.skipped_rows.truncate(MAX_SKIPPED_ROWS_STORED);
        for (kind, count) in part.by_kind {
            *self.by_kind.entry(kind).or_default() += count;
        }

        let notes = part.file_counts.iter().map(ToString::to_string).chain(part.notes);
        self.notes.extend(notes.map(|note| format!("{name}: {note}")));
        add_new(&mut self.columns, part.columns);
        self.replaced_column = self.replaced_column.take().or(part.replaced_column);
        self.outside_image = self.outside_image.take().or(part.outside_image);
        self.buffer_bytes = self.buffer_bytes.max(part.buffer_bytes);
    }
}

fn list_sets<'a>(records: impl IntoIterator<Item = &'a Record>) -> BTreeSet<Option<&'a str>> {
    records.into_iter().map(|record| record.set.as_deref()).collect()
}

/// The shortest endings of the places' paths that tell all of them apart.
fn name_places(places: &[String]) -> Vec<String> {
    let paths = Vec::from_iter(places.iter().map(|place| list_components(place)));
    let deepest = paths.iter().map(Vec::len).max().unwrap_or(0);
    for depth in 1..=deepest {
        let names = Vec::from_iter(paths.iter().map(|path| path[path.len().saturating_sub(depth)..].join("/")));
        if BTreeSet::from_iter(&names).len() == names.len() {
            return names;
        }
    }
    (1..=places.len()).map(|number| format!("set {number}")).collect()
}

/// A data set in the hub's cache goes by its repository, and not by the hash of its revision.
fn list_components(place: &str) -> Vec<String> {
    let cached = place.split_once("/datasets--").and_then(|(_, rest)| rest.split_once("/snapshots/"));
    let place = match cached {
        Some((repository, rest)) => {
            repository.replace("--", "/") + rest.trim_start_matches(|c| !matches!(c, '/' | '#'))
        }
        None => place.to_owned(),
    };
    place.split('/').filter(|part| !part.is_empty()).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_get_short_names_that_differ() {
        let name = |places: [&str; 2]| name_places(&places.map(str::to_owned));
        assert_eq!(name(["/d/a.jsonl", "/d/b#test"]), ["a.jsonl", "b#test"]);
        assert_eq!(name(["/d/sums/test.parquet", "/d/maps/test.parquet"]), ["sums/test.parquet", "maps/test.parquet"]);
        assert_eq!(name(["/c/datasets--me--sums/snapshots/0a#test", "/d/b"]), ["sums#test", "b"]);
        assert_eq!(name(["a", "a"]), ["set 1", "set 2"]);
    }

    #[test]
    fn rows_count_on_and_keep_their_place_and_set() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            std::fs::write(dir.path().join(name), text).unwrap();
            dir.path().join(name).display().to_string()
        };
        let open = |places: [&String; 2]| {
            let list = serde_json::json!(places).to_string();
            Dataset::open(Path::new(&list), &OpenOptions::default()).unwrap()
        };
        let describe = |data: &Dataset| {
            Vec::from_iter(
                data.records().iter().map(|row| format!("{} {} {}", row.row, row.question, row.set.as_ref().unwrap())),
            )
        };
        let first = write("a.jsonl", "{\"problem\": \"p\", \"data_source\": \"north\"}\n{\"problem\": \"\"}\n");
        let second = write("b.csv", "question,data_source\n,south\nq,south\n");
        let data = open([&first, &second]);
        assert_eq!(describe(&data), ["0 p north", "3 q south"]);
        assert_eq!(Vec::from_iter(data.skipped().iter().map(|row| row.row)), [1, 2]);
        assert!(data.describe_row(3, "x").contains("b.csv"));

        let same = write("c.csv", "question,data_source\nr,north\n");
        assert_eq!(describe(&open([&first, &same])), ["0 p a.jsonl", "2 r c.csv"]);
    }
}
