//! Identifies the rows of an older run, which stored only one digest of all its data.

use super::{RowIndex, RowKey, StoredRun};
use crate::error::PrepareError;
use crate::labels_table::Table;
use crate::paths::file_beside;
use crate::viewing::looked_at;
use quorum_core::TaskKind;
use quorum_data::template::Template;
use quorum_data::{Dataset, without_images};
use quorum_store::ledger::ROW_KEYS;
use quorum_store::rundir::journal::{read_lines, write_lines};
use quorum_store::rundir::{CONFIG, reviewed};
use quorum_store::upgrade::LOADER;
use quorum_votes::known::KnownLabel;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

/// Where a review keeps what it found out, in the run directory.
const RECOVERED: &str = "review/rows.json";

#[derive(Serialize, Deserialize)]
struct Recovered {
    run_id: String,
    is_exact: bool,
    keys: Vec<RowKey>,
}

impl StoredRun {
    pub(super) fn recover_rows(&mut self, present: &Dataset) -> Result<(), PrepareError> {
        let kept: Vec<Recovered> = read_lines(&self.dir.join(RECOVERED), "a list of rows").unwrap_or_default();
        let found = match kept.into_iter().find(|kept| kept.run_id == self.meta("run_id")) {
            Some(kept) if kept.is_exact => kept,
            Some(kept) => self.verify(present).unwrap_or(kept),
            None => self.verify(present).map_or_else(|| self.search_own_data(present), Ok)?,
        };
        self.is_exact = found.is_exact;
        self.rows = RowIndex::new(found.keys);
        Ok(())
    }

    /// Stores the rows of an older run, so that later changes to its data cost only the rows that they touch.
    ///
    /// # Errors
    /// The run directory cannot be written.
    pub fn keep_recovered_rows(&self) -> Result<(), PrepareError> {
        if self.history.meta.contains_key(ROW_KEYS) {
            return Ok(());
        }
        let found = self.recovered(self.rows.keys().cloned().collect(), self.is_exact);
        Ok(write_lines(&self.dir.join(RECOVERED), [found])?)
    }

    fn recovered(&self, keys: Vec<RowKey>, is_exact: bool) -> Recovered {
        Recovered { run_id: self.meta("run_id").into(), is_exact, keys }
    }

    fn meta(&self, key: &str) -> &str {
        self.history.meta.get(key).map_or("", String::as_str)
    }

    fn answered_rows(&self) -> BTreeSet<u64> {
        self.history.evals.iter().filter(|row| row.purpose == TaskKind::Teach.name()).map(|row| row.row).collect()
    }

    /// The keys of `data`, if the digest proves that the run had these rows.
    fn verify(&self, data: &Dataset) -> Option<Recovered> {
        let proven = |data: &Dataset| {
            (data.shown_digest() == self.meta("data_shown")).then(|| self.recovered(RowKey::list(data), true))
        };
        proven(data).or_else(|| {
            // The digest covers only the rows that the run could use.
            let answered = self.answered_rows();
            let mut used = data.clone();
            used.retain(|record| answered.contains(&record.row));
            if used.len() < data.len() { proven(&used) } else { None }
        })
    }

    fn search_own_data(&self, present: &Dataset) -> Result<Recovered, PrepareError> {
        let config = LOADER.load_resolved(&self.dir.join(CONFIG), &[]).unwrap_or_else(|_| self.config.clone());
        let (inputs, _) = looked_at(config, None)?;
        if let Some(found) = self.verify(inputs.train()) {
            return Ok(found);
        }
        let data = if inputs.train().is_empty() { present } else { inputs.train() };
        let is_whole = self.meta("train_rows") == self.answered_rows().len().to_string();
        let can_be_verified = !self.meta("data_shown").is_empty() && (is_whole || self.meta("set_aside") == "0");
        let mut keys = self.listed_rows();
        let decided = self.decided_rows(&keys)?;
        if can_be_verified {
            self.match_names(&mut keys, &decided, data, !inputs.train().is_empty());
        } else {
            let numbered = BTreeMap::from_iter(RowKey::list(data).into_iter().map(|key| (key.row, key)));
            if decided.iter().all(|(row, item)| numbered.get(row).is_some_and(|key| key.item == *item)) {
                keys.extend(numbered);
            }
        }
        for (row, item) in decided {
            keys.entry(row).and_modify(|key| key.item = item);
        }
        Ok(self.recovered(keys.into_values().collect(), false))
    }

    /// The rows with the names that the labels' file gives them, and an item that no content has.
    fn listed_rows(&self) -> BTreeMap<u64, RowKey> {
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
        let Some(table) = file_beside(&self.dir).and_then(|file| Table::read(&file, None).ok()) else { return keys };
        for line in 0..table.len() {
            let Some(key) = table.row_number(line).and_then(|row| keys.get_mut(&row)) else { continue };
            key.id = table.get(line, "id");
            key.image = table.get(line, "image");
            if key.question.is_empty() {
                key.question = without_images(&table.get(line, "question").unwrap_or_default());
            }
        }
        keys
    }

    /// The content of the rows that a person has labelled.
    fn decided_rows(&self, keys: &BTreeMap<u64, RowKey>) -> Result<BTreeMap<u64, String>, PrepareError> {
        let initial = reviewed::initial(&self.dir, &self.history)?;
        let copied: HashSet<&String> = initial.iter().map(|label| &label.item).collect();
        // A decision has its row's number at that time, and the journal may be older or younger than the ledger.
        let has_its_number = |label: &&KnownLabel| {
            let is_named_alike = keys.get(&label.row).is_some_and(|key| key.id.is_none() || key.id == label.id);
            is_named_alike && label.decided.is_none() && !copied.contains(&label.item)
        };
        let decisions = reviewed::decisions(&self.dir)?;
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
        let name = |key: &RowKey| Some((key.image.clone()?, key.question.clone()));
        let by_name: HashMap<_, _> =
            RowKey::list(data).into_iter().filter_map(|key| Some((name(&key)?, key))).collect();
        let namesake = |key: &RowKey| by_name.get(&name(key)?);
        let root = if data.path().is_dir() { data.path() } else { quorum_core::durable::parent(data.path()) };
        let is_untouched = |key: &RowKey| is_own_path && self.is_untouched(&root.join(key.name()));
        let witnesses = decided.iter().filter_map(|(row, item)| Some((namesake(keys.get(row)?)?, item)));
        let (confirming, contradicting): (Vec<_>, Vec<_>) = witnesses.partition(|(now, item)| now.item == **item);
        if contradicting.iter().any(|(now, _)| is_untouched(now)) {
            // The whole folder was exchanged, which leaves the times of its files alone.
            return;
        }
        let is_a_copy = !confirming.is_empty() && contradicting.is_empty() && !by_name.values().any(is_untouched);
        for key in keys.values_mut() {
            if let Some(now) = namesake(key).filter(|now| is_a_copy || is_untouched(now)) {
                *key = RowKey { row: key.row, id: key.id.take(), ..now.clone() };
            }
        }
    }
}
