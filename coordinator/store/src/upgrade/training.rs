//! Shows and resumes a training run of an earlier release, whose data may read differently now.

use super::release::{FileTimes, has_other_training_rules, is_of_earlier_release, mark_release};
use super::{PastRun, match_labelled_rows};
use crate::ledger::{Browser, History, Ledger, ROW_KEYS, Write};
use crate::opening::PrepareError;
use crate::record::row_keys::{RowIndex, RowKey};
use crate::rundir::{LEDGER, RunDir};
use crate::settings::LOADER;
use quorum_core::config::sources;
use quorum_core::text::count;
use quorum_core::{Task, TaskKind, shell};
use quorum_data::{Dataset, Record};
use quorum_votes::inputs::RunInputs;
use std::collections::BTreeMap;
use std::path::Path;

/// The present rows that a run had, under the numbers that they had.
pub struct MatchedRows {
    pub data: Dataset,
    pub note: String,
}

/// Finds the rows of a run in `inputs`, whose digest is not the run's. `None` if no release explains that.
pub fn match_trained_rows(dir: &Path, history: &History, inputs: &RunInputs) -> Option<MatchedRows> {
    if !FileTimes::new(dir, &history.meta).may_read_differently(&inputs.config.data.train) {
        return None;
    }
    let rows: usize = history.meta.get("train_rows")?.parse().ok()?;
    let numbers = match history.json(&dir.join(LEDGER), ROW_KEYS).ok()? {
        Some(keys) => match_by_keys(&PastRun { dir, history, config: &inputs.config }, &RowIndex::new(keys), inputs),
        None if rows == inputs.train_len() => match_by_order(dir, history, inputs),
        None => return None,
    };
    let renumber = |(then, now): (&u64, &u64)| Some(Record { row: *then, ..inputs.prompt_record(*now)?.clone() });
    let records = Vec::from_iter(numbers.iter().filter_map(renumber));
    if records.is_empty() {
        return None;
    }

    let mut note =
        "the data reads differently than in the release that made this run, or has changed, so the questions \
                    may have other words than the model saw"
            .to_owned();
    if history.meta.contains_key(ROW_KEYS) && records.len() < rows {
        note += &format!("; {} cannot be shown", count((rows - records.len()) as u64, "row"));
    }
    let mut data = inputs.train().clone();
    data.edit_input_rows(|rows| rows.replace_records(records));
    Some(MatchedRows { data, note })
}

/// The present number of each input row that the run has a key of.
fn match_by_keys(run: &PastRun, rows: &RowIndex, inputs: &RunInputs) -> BTreeMap<u64, u64> {
    let mut present = RowIndex::new(RowKey::list(inputs.train()));
    for alias in match_labelled_rows(run, rows, &inputs.config, inputs.train()) {
        present.add_alias(&alias.then.item, alias.now.row);
    }
    let cells_per_row = inputs.schema().map_or(1, |schema| schema.questions.len() as u64);
    rows.keys().filter_map(|key| Some((key.row / cells_per_row, present.find(key)?.row / cells_per_row))).collect()
}

/// The present number of each row that was answered. With as many rows as then, each task draws the same one.
fn match_by_order(dir: &Path, history: &History, inputs: &RunInputs) -> BTreeMap<u64, u64> {
    let mut answered = list_teacher_tasks(history);
    for (step, slot, row) in Browser::new(&dir.join(LEDGER)).visits(0).unwrap_or_default() {
        answered.push((Task { purpose: TaskKind::Train, step, slot }, row));
    }
    answered.into_iter().filter_map(|(task, row)| Some((row, inputs.record(task).ok()?.row))).collect()
}

/// Each task that the teacher answered, with the number that its row had.
fn list_teacher_tasks(history: &History) -> Vec<(Task, u64)> {
    let answers = history.evals.iter().filter(|row| row.purpose == TaskKind::Teach.name());
    answers.map(|row| (Task { purpose: TaskKind::Teach, step: row.version, slot: row.slot }, row.row)).collect()
}

/// Whether a newer release may be why the data has another digest than the ledger's under `key`. Data at another place
/// counts only if the run's own has moved.
pub fn explains_other_digest(dir: &Path, meta: &BTreeMap<String, String>, inputs: &RunInputs, key: &str) -> bool {
    let Some(then) = meta.get("config").and_then(|text| LOADER.parse_resolved(text, "the ledger").ok()) else {
        return false;
    };
    let now = &inputs.config.data;
    let (own, given, data) = match key {
        "data_train" => (&then.data.train, &now.train, Some(inputs.train())),
        "data_test" => (&then.data.test, &now.test, inputs.test()),
        _ => return false,
    };
    let times = FileTimes::new(dir, meta);
    let images = data.into_iter().flat_map(Dataset::records).flat_map(|record| &record.images);
    // A file that is moved or deleted changes only the time of its folder.
    let image_paths = images.filter_map(|image| image.original().file()).flat_map(|file| file.ancestors().take(2));
    let labels = Some(Path::new(&now.train_labels)).filter(|file| file.exists());
    let is_other_file = |path: &&Path| *path != quorum_core::durable::parent(dir);
    (own == given || sources::find_missing(own).is_some())
        && times.may_read_differently(given)
        && image_paths.chain(labels).filter(is_other_file).all(|path| times.may_be_unchanged(path))
}

/// Makes an unfinished run of an earlier release one of today's, and says so in `notes`. If the `hashes` of its data
/// or its rules for training differ, it goes back to its newest checkpoint, because later steps cannot be repeated.
/// Returns whether it was such a run.
///
/// # Errors
/// The ledger cannot be written, or the teacher's answers no longer fit their rows.
pub async fn adopt_unfinished_run(
    dir: &RunDir,
    inputs: &RunInputs,
    hashes: &[(&'static str, String)],
    notes: &mut Vec<String>,
) -> Result<bool, PrepareError> {
    let history = Ledger::inspect(&dir.ledger())?;
    if !is_of_earlier_release(&history.meta) || history.committed() >= inputs.config.run.steps {
        return Ok(false);
    }
    let mut note = "warning: an earlier release began this run, and it goes on under today's rules for reading data \
                    and answers"
        .to_owned();
    let mut writes = vec![mark_release()];
    let has_other_data = hashes.iter().any(|(key, hash)| history.meta.get(*key).is_some_and(|then| then != hash));
    let checkpoint = history.checkpoints().first().map_or(0, |row| row.steps);
    // Earlier releases did not take the tokens of a response from the chat template.
    if has_other_data || inputs.config.learns_responses() {
        check_teacher_rows(dir.path(), &history, inputs)?;
        note += &format!("; its data reads differently now, so it returns to step {checkpoint}");
        writes.extend(forget_groups_since(checkpoint, &history, inputs));
        let facts = [
            ("data_shown", inputs.shown_digest()),
            ("train_rows", inputs.train_len().to_string()),
            ("test_rows", inputs.questions().to_string()),
        ];
        writes.extend(hashes.iter().cloned().chain(facts).map(|(key, value)| Write::Meta { key, value }));
    } else if has_other_training_rules(&history.meta) {
        note += &format!("; its steps cannot be repeated, so it returns to step {checkpoint}");
        writes.extend(forget_groups_since(checkpoint, &history, inputs));
        // A later teacher's slots may be about other rows now. The first one's follow the first epoch.
        writes.extend((checkpoint > 0).then_some(Write::ForgetTeacher { version: checkpoint }));
    }
    let (ledger, _) = Ledger::open(&dir.ledger())?;
    ledger.commit(writes).await?;
    notes.push(note);
    Ok(true)
}

/// Also the groups of the first step go, which answer the prompts as they were.
fn forget_groups_since(step: u64, history: &History, inputs: &RunInputs) -> Vec<Write> {
    let slots = Vec::from_iter(0..inputs.config.rollout.prompts_per_step + inputs.refill());
    let open_steps = history.open_groups.iter().map(|(step, _)| *step);
    let last = open_steps.max().unwrap_or(step);
    (step..=last).map(|step| Write::Forget { step, slots: slots.clone() }).collect()
}

/// The teacher's answers cannot be given again, and would train other rows.
fn check_teacher_rows(dir: &Path, history: &History, inputs: &RunInputs) -> Result<(), PrepareError> {
    let keys = RowIndex::new(history.json(&dir.join(LEDGER), ROW_KEYS)?.unwrap_or_default());
    let is_in_place = |(task, row): &(Task, u64)| {
        let has_its_images =
            |record: &Record| keys.by_row(*row).is_none_or(|key| key.image_hash == record.image_hash());
        inputs.record(*task).is_ok_and(|record| record.row == *row && has_its_images(record))
    };
    if list_teacher_tasks(history).iter().all(is_in_place) {
        return Ok(());
    }
    Err(PrepareError::Unfit(format!(
        "the data of run {} has other rows now than its teacher answered. If you have changed it, put the old files \
         back; otherwise finish the run with the release that began it, or export its model and train that",
        shell::path(dir)
    )))
}
