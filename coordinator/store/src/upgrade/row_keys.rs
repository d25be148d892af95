//! Identifies the rows of a run of 0.1.0 or before, which stored only one digest of all its data.

use super::PastRun;
use super::release::may_be_same_question;
use crate::ledger::ROW_KEYS;
use crate::opening::{PrepareError, open_to_look};
use crate::record::row_keys::{RowIndex, RowKey};
use crate::rundir::journal::{read_lines, write_lines};
use crate::rundir::{CONFIG, LEDGER, RunDirError, is_untouched, reviewed};
use crate::settings::LOADER;
use quorum_core::TaskKind;
use quorum_data::template::Template;
use quorum_data::{Dataset, Record, without_images};
use quorum_votes::known::KnownLabel;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

/// Where a review keeps what it found out, in the run directory.
const RECOVERED: &str = "review/rows.json";

/// The warning for a run whose rows are not exact.
pub const KNOWN_BY_NAME: &str = "warning: the data has changed or reads differently, and this older run knows most of its images only by their names";

/// The rows that a run had.
#[derive(Serialize, Deserialize)]
pub struct KnownRows {
    /// Whether their content is certain, and not only their names.
    pub is_exact: bool,
    pub keys: Vec<RowKey>,
}

#[derive(Serialize, Deserialize)]
struct Recovered {
    run_id: String,
    #[serde(flatten)]
    rows: KnownRows,
}

impl PastRun<'_> {
    /// The keys of the run's rows. If its ledger lacks them, they are recovered from the `present` data, from its own,
    /// and from the lines that it has written.
    ///
    /// # Errors
    /// Its ledger or its review is damaged.
    pub fn read_row_keys(
        &self,
        present: &Dataset,
        list_written: impl FnOnce() -> Vec<RowKey>,
    ) -> Result<KnownRows, PrepareError> {
        if let Some(keys) = self.history.json(&self.dir.join(LEDGER), ROW_KEYS)? {
            return Ok(KnownRows { is_exact: true, keys });
        }
        let kept: Vec<Recovered> = read_lines(&self.dir.join(RECOVERED), "a list of rows").unwrap_or_default();
        match kept.into_iter().find(|kept| kept.run_id == self.history.run_id()) {
            Some(kept) if kept.rows.is_exact => Ok(kept.rows),
            Some(kept) => Ok(self.verify(present).unwrap_or(kept.rows)),
            None => self.verify(present).map_or_else(|| self.search_own_data(present, list_written()), Ok),
        }
    }

    /// Stores recovered keys beside the review.
    ///
    /// # Errors
    /// The run directory cannot be written.
    pub fn keep_row_keys(&self, rows: &RowIndex, is_exact: bool) -> Result<(), RunDirError> {
        if self.history.meta.contains_key(ROW_KEYS) {
            return Ok(());
        }
        let rows = KnownRows { is_exact, keys: rows.keys().cloned().collect() };
        write_lines(&self.dir.join(RECOVERED), [Recovered { run_id: self.history.run_id().into(), rows }])
    }

    fn meta(&self, key: &str) -> &str {
        self.history.meta.get(key).map_or("", String::as_str)
    }

    fn answered_rows(&self) -> BTreeSet<u64> {
        self.history.evals.iter().filter(|row| row.purpose == TaskKind::Teach.name()).map(|row| row.row).collect()
    }

    /// The keys of `data`, if the digest proves that the run had these rows.
    fn verify(&self, data: &Dataset) -> Option<KnownRows> {
        let proven = |data: &Dataset| {
            (data.shown_digest() == self.meta("data_shown"))
                .then(|| KnownRows { is_exact: true, keys: RowKey::list(data) })
        };
        proven(data).or_else(|| {
            // The digest covers only the rows that the run could use.
            let answered = self.answered_rows();
            let mut used = data.clone();
            used.retain(|record| answered.contains(&record.row));
            if used.len() < data.len() { proven(&used) } else { None }
        })
    }

    /// The keys of the `listed` rows, if the digest proves that they had the images which have their names now.
    fn verify_namesakes(&self, listed: &BTreeMap<u64, RowKey>, data: &Dataset) -> Option<KnownRows> {
        let namesakes = find_namesakes(listed, data);
        let mut records = Vec::new();
        for key in listed.values() {
            let now = data.by_row(namesakes.get(&key.row)?.row)?;
            let question = now.question.replacen(&without_images(&now.question), &key.question, 1);
            records.push(Record { row: key.row, question, prefill: None, ..now.clone() });
        }
        let mut as_listed = data.clone();
        as_listed.replace_records(records);
        self.verify(&as_listed)
    }

    fn search_own_data(&self, present: &Dataset, written: Vec<RowKey>) -> Result<KnownRows, PrepareError> {
        let config = LOADER.load_resolved(&self.dir.join(CONFIG), &[]).unwrap_or_else(|_| self.config.clone());
        let own = open_to_look(&quorum_hub::bundled::located(config).data).ok();
        let data = own.as_ref().unwrap_or(present);
        let mut keys = self.listed_rows(written);
        if let Some(found) = self.verify(data).or_else(|| self.verify_namesakes(&keys, data)) {
            return Ok(found);
        }
        let is_whole = self.meta("train_rows") == self.answered_rows().len().to_string();
        let can_be_verified = !self.meta("data_shown").is_empty() && (is_whole || self.meta("set_aside") == "0");
        let decided = self.decided_rows(&keys)?;
        if can_be_verified {
            self.match_names(&mut keys, &decided, data, own.is_some());
        } else {
            let numbered = BTreeMap::from_iter(RowKey::list(data).into_iter().map(|key| (key.row, key)));
            if decided.iter().all(|(row, item)| numbered.get(row).is_some_and(|key| key.item == *item)) {
                keys.extend(numbered);
            }
        }
        for (row, item) in decided {
            keys.entry(row).and_modify(|key| key.item = item);
        }
        Ok(KnownRows { is_exact: false, keys: keys.into_values().collect() })
    }

    /// The rows with the names that the labels' file gives them, and an item that no content has.
    fn listed_rows(&self, written: Vec<RowKey>) -> BTreeMap<u64, RowKey> {
        let template = &self.config.data.template;
        let fixed = Template::parse(template, |_| true).is_fixed().then(|| Template::fixed_text(template));
        let fusion = self.history.fusion().filter(|fusion| fusion.questions.len() == 1);
        let question = fusion.and_then(|mut fusion| fusion.questions.pop()?.question).or(fixed).unwrap_or_default();
        let unknown = |row| RowKey {
            row,
            item: format!("{}-{row}", self.meta("run_id")),
            question: without_images(&question),
            ..RowKey::default()
        };
        let mut keys = BTreeMap::from_iter(self.answered_rows().into_iter().map(|row| (row, unknown(row))));
        for line in written {
            let Some(key) = keys.get_mut(&line.row) else { continue };
            key.id = line.id;
            key.image = line.image;
            if key.question.is_empty() {
                key.question = line.question;
            }
        }
        keys
    }

    /// The content of the rows that a person has labelled.
    fn decided_rows(&self, keys: &BTreeMap<u64, RowKey>) -> Result<BTreeMap<u64, String>, PrepareError> {
        let initial = reviewed::initial(self.dir, self.history)?;
        let copied: HashSet<&String> = initial.iter().map(|label| &label.item).collect();
        // A decision has its row's number at that time, and the journal may be older or younger than the ledger.
        let has_its_number = |label: &&KnownLabel| {
            let is_named_alike = keys.get(&label.row).is_some_and(|key| key.id.is_none() || key.id == label.id);
            is_named_alike && label.decided.is_none() && !copied.contains(&label.item)
        };
        let decisions = reviewed::decisions(self.dir)?;
        let labels = decisions.iter().filter(has_its_number).chain(&initial);
        Ok(labels.map(|label| (label.row, label.item.clone())).collect())
    }

    /// Takes a row for the image of its name, if there is evidence that the name still means the same image.
    fn match_names(
        &self,
        keys: &mut BTreeMap<u64, RowKey>,
        decided: &BTreeMap<u64, String>,
        data: &Dataset,
        is_own_path: bool,
    ) {
        let namesakes = find_namesakes(keys, data);
        let root = if data.path().is_dir() { data.path() } else { quorum_core::durable::parent(data.path()) };
        let is_untouched = |key: &RowKey| is_own_path && is_untouched(self.dir, &root.join(key.name()));
        // A row that is read with other words has another content, whatever its image is.
        let is_reworded = |row: &u64| namesakes.get(row).is_some_and(|now| now.question != keys[row].question);
        let witnesses = decided.iter().filter(|(row, _)| !is_reworded(row));
        let witnesses = witnesses.filter_map(|(row, item)| Some((namesakes.get(row)?, item)));
        let (confirming, contradicting): (Vec<_>, Vec<_>) = witnesses.partition(|(now, item)| now.item == **item);
        if contradicting.iter().any(|(now, _)| is_untouched(now)) {
            // The whole folder was exchanged, which leaves the times of its files alone.
            return;
        }
        let is_other_digest_explained = !confirming.is_empty() || keys.keys().any(is_reworded);
        let is_a_copy = is_other_digest_explained && contradicting.is_empty() && !namesakes.values().any(is_untouched);
        for key in keys.values_mut() {
            if let Some(now) = namesakes.get(&key.row).filter(|now| is_a_copy || is_untouched(now)) {
                *key = RowKey { row: key.row, id: key.id.take(), ..now.clone() };
            }
        }
    }
}

/// For each listed row, the row of `data` with its image's name and its question. If no row has both, the one that
/// alone has that name will do, if its question is another reading. A row without an image goes by its id.
fn find_namesakes(listed: &BTreeMap<u64, RowKey>, data: &Dataset) -> HashMap<u64, RowKey> {
    let name = |key: &RowKey| key.image.clone().or_else(|| key.id.clone());
    let mut by_name = HashMap::<_, Vec<RowKey>>::new();
    for key in RowKey::list(data) {
        by_name.entry(name(&key)).or_default().push(key);
    }
    let mut namesakes = HashMap::new();
    for key in listed.values() {
        let named = by_name.get(&name(key)).filter(|_| name(key).is_some()).map_or(&[][..], Vec::as_slice);
        let alone = named.first().filter(|now| named.len() == 1 && may_be_same_question(&key.question, &now.question));
        let found = named.iter().find(|now| now.question == key.question).or(alone);
        namesakes.extend(found.map(|now| (key.row, now.clone())));
    }
    namesakes
}
