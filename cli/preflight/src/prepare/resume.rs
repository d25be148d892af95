//! Checks that a resumed run has the same model, data and result-affecting settings.

use crate::prepare::fit::{fit, fit_positions};
use crate::prepare::inputs::open_inputs;
use crate::prepare::label_limit::IMPLIED_LIMIT;
use crate::prepare::model::Hashes;
use crate::prepare::pixels::REQUESTED_PIXELS;
use crate::prepare::{PrepareError, RunRequest, file_of};
use quorum_core::config::{self, RunConfig};
use quorum_data::Dataset;
use quorum_store::ledger::{History, Ledger, LedgerError, SAMPLE_ONLY};
use quorum_store::opening::AcceptedData;
use quorum_store::rundir::{CONFIG, LEDGER, RunDirError, replace};
use quorum_store::settings::LOADER;
use quorum_store::upgrade;
use quorum_votes::inputs::RunInputs;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use toml::{Table, Value};

/// The ledger's key for the name of the preset that a run began with; empty if it had none.
pub(super) const PRESET: &str = "preset";

/// A run's initial settings and hashes, from its ledger.
#[derive(Debug, Clone)]
pub struct Stored {
    pub run_id: String,
    path: PathBuf,
    config: String,
    /// Committed steps.
    steps: u64,
    meta: BTreeMap<String, String>,
}

impl Stored {
    /// The same run, as it will be once its ledger has this configuration.
    ///
    /// # Errors
    /// The configuration cannot be written as TOML.
    pub fn with_config(self, config: &RunConfig) -> Result<Self, PrepareError> {
        Ok(Self { config: config::to_toml(config)?, ..self })
    }

    /// `None` also if other rules have read the data, which is then checked and hashed anew.
    pub(super) fn read_accepted_rows(&self, config: &RunConfig) -> Option<AcceptedData> {
        if upgrade::has_other_data_rules(&self.meta) {
            return None;
        }
        AcceptedData::read(&self.path, &self.run_id, &config.data)
    }

    /// Fails with what has changed, unless the data has exactly the `accepted` rows.
    pub(super) fn verify_rows(
        &self,
        accepted: &AcceptedData,
        train: &Dataset,
        test: Option<&Dataset>,
    ) -> Result<(), PrepareError> {
        let Some((key, changes)) = accepted.find_changes(train, test) else { return Ok(()) };
        if self.is_sample_only() {
            return Err(self.refuse_mixing(&format!("other data ({changes})")));
        }
        Err(PrepareError::Unfit(format!(
            "the content of {key} changed since run {} began: {changes}. Put the old files back, or start a new run",
            self.path.display()
        )))
    }

    /// Whether the run began with exactly this model and data.
    pub(super) fn has_digests(&self, hashes: &Hashes) -> bool {
        hashes.iter().all(|(key, hash)| self.meta.get(*key).is_none_or(|then| then == hash))
    }

    pub(super) fn has_meta(&self, key: &str) -> bool {
        self.meta.contains_key(key)
    }

    fn is_sample_only(&self) -> bool {
        self.has_meta(SAMPLE_ONLY)
    }

    /// Refuses to mix the responses of a sample-only run with others.
    fn refuse_mixing(&self, what: &str) -> PrepareError {
        let dir = quorum_core::shell::path(&self.path);
        PrepareError::Unfit(format!(
            "{dir} holds unfinished work with {what}; repeat the original command to finish it, or remove that \
             directory to start over"
        ))
    }
}

/// As [`stored`], for resuming the run with or without a learner.
pub(super) fn stored_as(sample_only: bool, dir: &Path) -> Result<Stored, PrepareError> {
    let mut stored = stored(dir)?;
    if sample_only {
        stored.meta.insert(SAMPLE_ONLY.into(), true.to_string());
    } else if stored.is_sample_only() {
        let dir = dir.display();
        return Err(PrepareError::Unfit(format!("{dir} is not a training run; repeat the command that started it")));
    }
    Ok(stored)
}

/// Reads a run's initial settings and hashes from its ledger.
pub fn stored(dir: &Path) -> Result<Stored, PrepareError> {
    let path = dir.join(LEDGER);
    if !path.is_file() {
        return Err(RunDirError::NoRun { path: dir.to_path_buf(), missing: LEDGER }.into());
    }
    let cut_off = || {
        let quoted_dir = quorum_core::shell::path(dir);
        PrepareError::Unfit(format!(
            "run directory {quoted_dir} was interrupted before its run began; start it with `--out {quoted_dir}`"
        ))
    };
    let History { meta, steps, .. } = match Ledger::inspect(&path) {
        Err(LedgerError::Foreign { .. }) if !Ledger::begun(&path)? => return Err(cut_off()),
        history => history?,
    };
    let (Some(run_id), Some(config)) = (meta.get("run_id").cloned(), meta.get("config").cloned()) else {
        return Err(cut_off());
    };
    Ok(Stored { run_id, config, steps: steps.len() as u64, path: dir.to_path_buf(), meta })
}

/// Returns a warning if the ledger is older than the rest of its directory, e.g. if copied without its write-ahead log.
///
/// # Errors
/// There are checkpoints of later steps, which resuming would delete.
pub fn behind(stored: &Stored) -> Result<Option<String>, PrepareError> {
    let dir = &stored.path;
    let steps = stored.steps;
    let names = std::fs::read_dir(dir.join("checkpoints")).into_iter().flatten().flatten();
    // The open step's checkpoint is written before the step commits.
    let is_later = |name: &String| name.strip_prefix("step-").and_then(|n| n.parse().ok()) > Some(steps + 1);
    let mut later: Vec<String> =
        names.filter_map(|entry| entry.file_name().into_string().ok()).filter(is_later).collect();
    later.sort();
    let older = format!("the ledger of {} is older than the rest of the run: it ends at step {steps}", dir.display());
    if !later.is_empty() {
        return Err(PrepareError::Unfit(format!(
            "{older}, and checkpoints/ has {}. Put the newest {LEDGER} back together with its {LEDGER}-wal, or move \
             these checkpoints away to do their steps again",
            later.join(", ")
        )));
    }
    let shown = std::fs::read_to_string(dir.join("metrics.jsonl")).map_or(0, |text| text.lines().count() as u64);
    Ok((shown > steps).then(|| format!("{older}, metrics.jsonl at step {shown}; the steps between are done again")))
}

/// Rewrites the configuration file from the ledger's copy.
pub(crate) fn restore_configuration(dir: &Path) -> Result<(), PrepareError> {
    Ok(replace(dir, CONFIG, &stored(dir)?.config)?)
}

/// Makes the checks of a resumed training run without writing anything, and returns the configuration to resume with.
///
/// # Errors
/// The settings, the model or the data are not those of the run.
pub fn check(stored: &Stored, request: &RunRequest, config: RunConfig) -> Result<RunConfig, PrepareError> {
    refuse_unusable_settings(stored, request, &config)?;
    let config = same_configuration(stored, config)?;
    let opened = open_inputs(config.clone(), Some(stored), None, request)?;
    same_content(stored, &opened.inputs, &opened.hashes)?;
    Ok(config)
}

/// Refuses settings that only the start of a run reads, if the request names other values than the run began with.
/// The digest does not show them.
pub(super) fn refuse_unusable_settings(
    stored: &Stored,
    request: &RunRequest,
    now: &RunConfig,
) -> Result<(), PrepareError> {
    let then = LOADER.parse_resolved(&stored.config, "the ledger")?;
    // The same command may be repeated in a folder that has moved.
    let has_moved = |source: &String| {
        let file = Path::new(file_of(source));
        file.is_absolute() && !file.exists()
    };
    let known_labels = &then.teacher.known_labels;
    let preset = LOADER.examine(request.config.as_deref(), &request.set).recipe.unwrap_or_default();
    let differences = [
        ("preset", stored.meta.get(PRESET).is_some_and(|then| then != preset)),
        ("teacher.known_labels", now.teacher.known_labels != *known_labels && !known_labels.iter().any(has_moved)),
        ("teacher.run", now.teacher.run != then.teacher.run && !has_moved(&then.teacher.run)),
    ];
    let is_given = |key: &str| request.set.iter().any(|setting| setting.split('=').next().map(str::trim) == Some(key));
    match differences.into_iter().find(|(key, differs)| *differs && is_given(key)) {
        Some((key, _)) => Err(PrepareError::Unfit(format!(
            "run {} was started with another value of {key}, and keeps it. Resume it without this setting, or start a \
             new run",
            stored.path.display()
        ))),
        None => Ok(()),
    }
}

/// The configuration to resume with: as given, or fitted to the data as at the start.
/// Fails with the relevant keys that differ.
pub(crate) fn same_configuration(stored: &Stored, mut now: RunConfig) -> Result<RunConfig, PrepareError> {
    let mut then = LOADER.parse_resolved(&stored.config, "the ledger")?;
    // A run keeps what it took from its chat template.
    now.vote.open_thought = then.vote.open_thought;
    // The start model's votes cannot be taken later.
    now.sentinel.drift &= then.sentinel.drift;
    if stored.is_sample_only() {
        then.train.lora.clone_from(&now.train.lora);
    }
    if stored.meta.get(REQUESTED_PIXELS) == Some(&now.data.max_pixels.to_string()) {
        now.data.max_pixels = then.data.max_pixels;
        if now.data.max_tiles == 0 && then.data.max_pixels == 0 {
            now.data.max_tiles = then.data.max_tiles;
        }
    }
    let positions = stored.meta.get("positions").and_then(|n| n.parse().ok()).unwrap_or(usize::MAX);
    let requested_limit = fit_positions(now.clone(), positions).0.rollout.max_new_tokens;
    if stored.meta.get(IMPLIED_LIMIT) == Some(&requested_limit.to_string()) {
        now.rollout.max_new_tokens = then.rollout.max_new_tokens;
    }
    let digest = config::digest(&then);
    if digest == config::digest(&now) {
        return Ok(now);
    }
    let questions = stored.meta.get("train_rows").and_then(|n| n.parse().ok()).unwrap_or(0);
    let now = fit(fit_positions(now, positions).0, questions).0;
    if digest == config::digest(&now) {
        return Ok(now);
    }
    let changes = list_changes(&then, &now)?;
    let described = Vec::from_iter(changes.iter().map(SettingChange::describe)).join(", ");
    if stored.is_sample_only() {
        return Err(stored.refuse_mixing(&format!("other settings: {described}")));
    }
    let ranks = changes.iter().any(|change| change.key == "learner.ranks");
    let why = if ranks { "; with learner.reduction = \"fast\" rounding depends on the number of ranks" } else { "" };
    let had = then.run.steps;
    let requested = now.run.steps;
    let way = match changes.iter().any(|change| change.key == "run.steps") {
        true if requested > had => {
            format!(
                ". Give it more steps with `quorum extend {} --steps {requested}`",
                quorum_core::shell::path(&stored.path)
            )
        }
        true => ". Steps can be added to a run, not taken away".to_owned(),
        false => String::new(),
    };
    Err(PrepareError::Unfit(format!(
        "run {} was started with another configuration; different: {described}{why}{way}. Resume it without these \
         settings, or start a new run",
        stored.path.display()
    )))
}

/// A key whose value differs from the one that the run was started with.
struct SettingChange {
    key: String,
    before: Option<Value>,
    now: Value,
}

impl SettingChange {
    fn describe(&self) -> String {
        let before = self.before.as_ref().map_or_else(|| "unset".to_owned(), Value::to_string);
        format!("{} (was {before}, is {})", self.key, self.now)
    }
}

/// The changes that alone change the digest.
fn list_changes(then: &RunConfig, now: &RunConfig) -> Result<Vec<SettingChange>, PrepareError> {
    let old = flat(&config::to_table(then)?);
    let new = flat(&config::to_table(now)?);
    let digest = config::digest(then);
    let mut changes = Vec::new();
    for (key, value) in &new {
        let before = old.get(key);
        if before == Some(value) {
            continue;
        }
        let mut changed = config::to_table(then)?;
        config::put(&mut changed, key, value.clone());
        let matters = Value::Table(changed).try_into::<RunConfig>().is_ok_and(|c| config::digest(&c) != digest);
        if matters {
            changes.push(SettingChange { key: key.clone(), before: before.cloned(), now: value.clone() });
        }
    }
    Ok(changes)
}

fn flat(table: &Table) -> BTreeMap<String, Value> {
    let mut out = BTreeMap::new();
    for (key, value) in table {
        match value {
            Value::Table(inner) => out.extend(flat(inner).into_iter().map(|(k, v)| (format!("{key}.{k}"), v))),
            value => drop(out.insert(key.clone(), value.clone())),
        }
    }
    out
}

/// Fails if model or data changed since the run began.
pub(crate) fn same_content(stored: &Stored, inputs: &RunInputs, hashes: &Hashes) -> Result<(), PrepareError> {
    for (key, hash) in hashes {
        let name = match *key {
            "model_files" | "side_files" | "frozen_sha256" => "model.path",
            "data_train" => "data.train",
            "held_out" => "the held-out rows",
            _ => "data.test",
        };
        if let Some(then) = stored.meta.get(*key).filter(|then| *then != hash) {
            if !stored.is_sample_only() && upgrade::explains_other_digest(&stored.path, &stored.meta, inputs, key) {
                continue;
            }
            if *key == "fonts" {
                return Err(PrepareError::Unfit(format!(
                    "the fonts that stand in for those missing from data.train changed since run {} began, from \
                     [{then}] to [{hash}]; install the old ones again, or start a new run",
                    stored.path.display()
                )));
            }
            if stored.is_sample_only() {
                return Err(stored.refuse_mixing(if name == "model.path" { "another model" } else { "other data" }));
            }
            return Err(PrepareError::Unfit(format!(
                "the content of {name} changed since run {} began; put the old files back, or start a new run",
                stored.path.display()
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::config::Reduction;
    use quorum_store::ledger::Write;
    use quorum_store::ledger::moments::watch;
    use std::sync::{Arc, Mutex};

    #[test]
    fn differing_keys_are_named_and_places_are_not() {
        let mut then = RunConfig::default();
        then.run.steps = 100;
        let mut now = then.clone();
        now.run.steps = 7;
        now.vote.band_low = 0.1;
        now.run.dir = "elsewhere".into();
        now.cluster.listen = "127.0.0.1:0".into();
        let keys = Vec::from_iter(list_changes(&then, &now).unwrap().iter().map(SettingChange::describe));
        assert_eq!(keys.len(), 2, "{keys:?}");
        assert!(keys.iter().any(|k| k.starts_with("run.steps (was 100, is 7)")), "{keys:?}");
        assert!(keys.contains(&"vote.band_low (was 0.0, is 0.1)".to_owned()), "{keys:?}");
    }

    #[test]
    fn a_configuration_is_restored_as_every_durable_file_is_written() {
        let tmp = tempfile::tempdir().unwrap();
        let dir = tmp.path().to_path_buf();
        let meta = [("run_id", "r"), ("config", "[run]\n")];
        let meta = meta.map(|(key, value)| Write::Meta { key, value: value.into() });
        Ledger::create(&dir.join(LEDGER), &meta).unwrap();
        let seen = Arc::new(Mutex::new(Vec::new()));
        let moments = seen.clone();
        let there = dir.clone();
        let look = move || moments.lock().unwrap().push(std::fs::read_to_string(there.join(CONFIG)).ok());
        watch(look, || restore_configuration(&dir)).unwrap();
        // The file has a temporary name until it is durable.
        assert_eq!(*seen.lock().unwrap(), [None, Some("[run]\n".to_owned())]);
    }

    #[test]
    fn a_fast_group_keeps_its_size_and_a_fixed_one_may_change_it() {
        let of = |ranks, reduction| {
            let mut c = RunConfig::default();
            c.learner.ranks = ranks;
            c.learner.reduction = reduction;
            c
        };
        let check = |then: &RunConfig, now: RunConfig| {
            let config = config::to_toml(then).unwrap();
            let stored = Stored { steps: 0, run_id: "r".into(), path: "p".into(), config, meta: BTreeMap::new() };
            same_configuration(&stored, now).map_err(|e| e.to_string())
        };
        let e = check(&of(2, Reduction::Fast), of(4, Reduction::Fast)).unwrap_err();
        assert!(e.contains("learner.ranks (was 2, is 4)") && e.contains("depends on the number of ranks"), "{e}");
        check(&of(2, Reduction::Fixed), of(4, Reduction::Fixed)).unwrap();
        check(&of(1, Reduction::Fast), of(4, Reduction::Fixed)).unwrap();
    }

    #[test]
    fn a_run_goes_on_under_the_command_that_began_it() {
        let requested = RunConfig::default();
        let stored = |then: &RunConfig| Stored {
            steps: 0,
            run_id: "r".into(),
            path: "p".into(),
            config: config::to_toml(then).unwrap(),
            meta: [("train_rows", "30"), ("positions", "1024")].map(|(k, v)| (k.to_owned(), v.to_owned())).into(),
        };
        let fitted = fit(fit_positions(requested.clone(), 1024).0, 30).0;
        assert_eq!(same_configuration(&stored(&fitted), requested.clone()).unwrap(), fitted);
        assert_eq!(same_configuration(&stored(&fitted), fitted.clone()).unwrap(), fitted);
        // A run that repeats questions within a step keeps doing so.
        let mut older = requested.clone();
        older.run.steps = 7;
        older.run.epochs = 0.0;
        assert_eq!(same_configuration(&stored(&older), older.clone()).unwrap(), older);
        let steps = |n: u64| {
            let mut other = older.clone();
            other.run.steps = n;
            same_configuration(&stored(&older), other).unwrap_err().to_string()
        };
        assert!(steps(9).contains("`quorum extend p --steps 9`"), "{}", steps(9));
        assert!(steps(5).contains("not taken away") && !steps(5).contains("extend"), "{}", steps(5));
        let mut other = requested;
        other.rollout.group_size = 4;
        let e = same_configuration(&stored(&fitted), other).unwrap_err().to_string();
        assert!(e.contains("different: rollout.group_size (was 10, is 4)."), "{e}");
    }
}
