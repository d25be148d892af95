//! A model's answers as a file in the format of `quorum answer`: generated once, supplied by the user, or taken from
//! the pseudo-labels.

use super::files::list_oldest_first;
use crate::answers::rows::Row;
use crate::runs::json::read_json;
use crate::runs::work_dir::remove_work;
use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use quorum_core::vote::VoteRule;
use quorum_data::{IMAGE_PLACEHOLDER, Record};
use quorum_store::ledger::History;
use quorum_store::record::images::{joined, names};
use quorum_store::rundir::journal::{read_lines, write_lines};
use quorum_votes::teacher_answer::TeacherAnswer;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::path::Path;

const FORMAT: &str = "a line of `quorum answer --to FILE.jsonl`";
/// Vote and score columns, which free-form greedy answers lack.
const OMITTED_COLUMNS: [&str; 4] = ["vote", "agreement", "probability", "probabilities"];

/// The first pseudo-label of each training row that has one.
/// If the run `pools`, the teacher's raw answers do not count.
pub(super) fn read_pseudo_labels(history: &History, pools: bool) -> anyhow::Result<BTreeMap<u64, String>> {
    let mut labels = BTreeMap::new();
    for row in history.teacher_answers().filter(|row| row.version == 0) {
        let teacher_answer: TeacherAnswer = row.read()?;
        let is_final = !pools || teacher_answer.pool.is_some();
        if teacher_answer.is_trained_on()
            && is_final
            && let Some(winner) = teacher_answer.vote.winner()
        {
            labels.insert(row.row, winner.example.clone());
        }
    }
    Ok(labels)
}

/// Loads the answers in `file`. If it is missing, `answer` generates them in a work directory that is kept until they
/// are complete.
pub(super) fn load_or_generate(
    file: &Path,
    answer: impl FnOnce(&Path) -> anyhow::Result<Vec<Row>>,
) -> anyhow::Result<Vec<Row>> {
    if file.is_file() {
        return read_lines(file, FORMAT).context("remove the damaged file to answer again");
    }
    let work = file.with_extension("work");
    fs::create_dir_all(&work).with_context(|| format!("cannot make {}", work.display()))?;
    let rows = answer(&work).inspect_err(|_| {
        notify(&format!("the answers so far are kept in {}; the same command resumes", work.display()));
    })?;
    write(file, &rows)?;
    remove_work(&work);
    Ok(rows)
}

/// The questions and settings that the answers in a folder belong to.
#[derive(Serialize, Deserialize)]
pub(super) struct AskedQuestions {
    /// A digest of the start model and the settings.
    settings: String,
    /// The [`Record::content`] of each row.
    rows: BTreeMap<u64, String>,
}

impl AskedQuestions {
    const FILE: &str = "rows.json";

    pub fn new(settings: String, records: &[Record]) -> Self {
        Self { settings, rows: records.iter().map(|record| (record.row, record.content())).collect() }
    }

    pub fn save(&self, dir: &Path) -> anyhow::Result<()> {
        Ok(write_lines(&dir.join(Self::FILE), [self])?)
    }

    /// The responses to these rows that the folders in `root` have in their file `name`, by row.
    /// What cannot be read is answered again.
    pub fn find_earlier_answers(&self, root: &Path, name: &Path) -> HashMap<u64, Row> {
        let mut by_content = HashMap::new();
        for dir in list_oldest_first(root) {
            let Ok(earlier) = read_json::<Self>(&dir.join(Self::FILE)) else { continue };
            if earlier.settings != self.settings {
                continue;
            }
            for row in read_lines::<Row>(&dir.join(name), FORMAT).unwrap_or_default() {
                if row.response.is_some()
                    && let Some(content) = earlier.rows.get(&row.row)
                {
                    by_content.insert(content.clone(), row);
                }
            }
        }
        self.rows.iter().filter_map(|(row, content)| Some((*row, by_content.get(content)?.clone()))).collect()
    }
}

pub(super) fn write(file: &Path, rows: &[Row]) -> anyhow::Result<()> {
    let to_line = |row: &Row| {
        let mut line = serde_json::json!(row);
        if let Some(columns) = line.as_object_mut() {
            columns.retain(|name, _| !OMITTED_COLUMNS.contains(&name.as_str()));
        }
        line
    };
    Ok(write_lines(file, rows.iter().map(to_line))?)
}

/// The columns that describe a record of the data at `root`.
pub(super) fn make_input_row(record: &Record, root: &Path) -> Row {
    let image = joined(names(record, root).into_iter().flatten());
    let question = Some(record.question.trim_start_matches(IMAGE_PLACEHOLDER).trim().to_owned());
    Row { row: record.row, id: record.id.clone(), image, question, ..Row::default() }
}

/// A line of a run's `eval-before.jsonl`.
#[derive(Deserialize)]
struct TestedRow {
    row: u64,
    /// Whether it is right. No line of `quorum answer` has this key.
    #[serde(rename = "greedy")]
    _is_right: bool,
    greedy_answer: Option<String>,
    question: Option<String>,
    response: Option<String>,
}

/// Reads a file of `quorum answer`, or the results of a test. Those name no images, so they get the records'.
fn read_given(file: &Path, records: &[Record], root: &Path) -> anyhow::Result<Vec<Row>> {
    let Ok(tested) = read_lines::<TestedRow>(file, FORMAT) else { return Ok(read_lines(file, FORMAT)?) };
    let by_row = HashMap::<u64, &Record>::from_iter(records.iter().map(|record| (record.row, record)));
    let to_row = |tested: TestedRow| {
        let record = by_row.get(&tested.row)?;
        // A long question is stored without its beginning.
        let is_asked = |question: &String| record.question.ends_with(question.trim_start_matches('…'));
        let response = tested.response.or_else(|| tested.greedy_answer.clone()).unwrap_or_default();
        let row = Row { response: Some(response), answer: tested.greedy_answer, ..make_input_row(record, root) };
        tested.question.as_ref().is_none_or(is_asked).then_some(row)
    };
    Ok(tested.into_iter().filter_map(to_row).collect())
}

/// Loads the user's file and checks that it answers these records. Which model answered cannot be checked.
pub(super) fn load_given(file: &Path, records: &[Record], root: &Path, rule: &VoteRule) -> anyhow::Result<Vec<Row>> {
    let rows = read_given(file, records, root)?;
    let by_row: HashMap<u64, &Row> = rows.iter().map(|row| (row.row, row)).collect();
    let file = file.display();
    for ours in records.iter().map(|record| make_input_row(record, root)) {
        let is_same_question =
            |theirs: &&Row| (&theirs.id, &theirs.image, &theirs.question) == (&ours.id, &ours.image, &ours.question);
        ensure!(
            by_row.get(&ours.row).is_some_and(is_same_question),
            "{file} has no row {} with the id, image and question that it has in {}; give answers to the same data, \
             or leave the option out",
            ours.row,
            root.display()
        );
    }

    // Responses without an extracted answer would all count as wrong and inflate the trained model's gain.
    let lacks_readable_answer =
        |row: &&Row| row.answer.is_none() && row.response.as_ref().is_some_and(|text| rule.answer(text).is_some());
    ensure!(
        rule.by_program() || 2 * rows.iter().filter(lacks_readable_answer).count() <= rows.len(),
        "most responses in {file} have no answer, though this run's rules find one; answer with the run's settings, \
         such as --short-answers"
    );
    Ok(rows)
}
