//! Finds the rows of the data that the lines of a file of answers are about.

use quorum_data::dataset::Field;
use quorum_data::{Dataset, Record, without_images};
use quorum_store::record::images::{joined, names};
use std::collections::HashMap;

/// The names of the columns that identify a row. A line has these fields first, then those of its answer.
pub const KEYS: [&[&str]; 4] =
    [&["id"], &["image", "file_name", "filename", "file", "path", "image_path"], &["question"], &["row"]];
const ID: usize = 0;
const IMAGE: usize = 1;
const QUESTION: usize = 2;
const ROW: usize = 3;

/// The name of the key, and the records that have a line.
pub type Matched<'a, const N: usize> = (&'static str, Vec<(&'a Record, &'a [Field; N])>);

fn base_name(path: &str) -> String {
    path.rsplit(['/', '\\']).next().unwrap_or(path).to_owned()
}

/// Matches records to lines by the first key that is unambiguous on both sides. Also returns the key's name.
///
/// # Errors
/// No key matches any line without ambiguity.
pub fn matched<'a, const N: usize>(lines: &'a [[Field; N]], data: &'a Dataset) -> Result<Matched<'a, N>, String> {
    let image = |record: &Record| joined(names(record, data.path()).into_iter().flatten());
    let text = |line: &[Field; N], column: usize| line[column].text.clone();
    let with = |image: Option<String>, question: Option<String>| {
        Some(format!("{}\n{}", image.unwrap_or_default(), without_images(&question?)))
    };
    type Key<'k, Line> = (&'static str, &'k dyn Fn(&Record) -> Option<String>, &'k dyn Fn(&Line) -> Option<String>);
    let keys: [Key<[Field; N]>; 5] = [
        ("image", &image, &|line| Some(text(line, IMAGE)?.replace('\\', "/"))),
        ("id", &|record| record.id.clone(), &|line| text(line, ID)),
        ("image and question", &|r| with(image(r), Some(r.question.clone())), &|line| {
            with(text(line, IMAGE), text(line, QUESTION))
        }),
        ("the image's file name", &|record| Some(base_name(&image(record)?)), &|line| {
            Some(base_name(&text(line, IMAGE).or(text(line, ID))?))
        }),
        ("row", &|record| Some(record.row.to_string()), &|line| text(line, ROW)),
    ];
    let mut refusal = None;
    for (name, of_record, of_line) in keys {
        let mut by_key: HashMap<String, Vec<&[Field; N]>> = HashMap::new();
        for (key, line) in lines.iter().filter_map(|line| Some((of_line(line)?, line))) {
            by_key.entry(key).or_default().push(line);
        }
        let found =
            Vec::from_iter(data.records().iter().filter_map(|record| Some((record, by_key.get(&of_record(record)?)?))));
        let mut keys = HashMap::new();
        // Identical records may share a line, and lines with identical answers may share a record.
        let ambiguous = found.iter().find(|(record, same)| {
            let first = *keys.entry(of_record(record)).or_insert(*record);
            (&first.question, &first.images) != (&record.question, &record.images)
                || same.iter().any(|line| line[KEYS.len()..] != same[0][KEYS.len()..])
        });
        let contradicted = found.iter().find(|(record, same)| {
            let both = image(record).zip(text(same[0], IMAGE));
            both.is_some_and(|(ours, theirs)| base_name(&ours) != base_name(&theirs))
        });
        match (ambiguous, contradicted) {
            (None, None) if !found.is_empty() => {
                return Ok((name, found.into_iter().map(|(record, same)| (record, same[0])).collect()));
            }
            (Some((record, _)), _) => {
                refusal = refusal
                    .or(Some(format!("by {name}, its answer to row {} is ambiguous; give each row an id", record.row)))
            }
            (_, Some((record, _))) => {
                refusal =
                    refusal.or(Some(format!("by {name}, its answer to row {} is about another image", record.row)))
            }
            (None, None) => {}
        }
    }
    Err(refusal.unwrap_or_else(|| "none of its lines is about a row of the data; it needs a column `image`, `id` or `row` with the data's values".into()))
}
