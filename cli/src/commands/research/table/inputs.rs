//! Digests of a table's models and data, so that one replaced at the same path does not inherit the old results.

use super::plan::{evaluation_arguments, resolve_config, training_arguments};
use super::spec::{Data, TableSpec};
use anyhow::Context;
use quorum_hub::{self as hub, Part};
use quorum_model::Checkpoint;
use quorum_output::Inputs;
use quorum_preflight::prepare::{hash_model, test_data, training_data};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Digest lines that are stored with a result's arguments.
#[derive(Default)]
pub(super) struct InputDigests {
    /// By data set name: the lines for the data and for the start model.
    train: BTreeMap<String, Vec<String>>,
    test: BTreeMap<String, Vec<String>>,
}

impl InputDigests {
    /// Reads everything once, so that what cannot be read is named before anything is trained, and prints the notes on
    /// the data. Also returns the files that were read.
    pub fn read(spec: &TableSpec) -> anyhow::Result<(Self, Inputs)> {
        let mut reader = DigestReader::default();
        let mut digests = Self::default();
        for data in &spec.train {
            let lines =
                reader.read(spec, data, DataUse::Training).with_context(|| format!("[[train]] {}", data.name))?;
            digests.train.insert(data.name.clone(), lines);
        }
        for data in spec.evaluation_sets() {
            let lines = reader.read(spec, data, DataUse::Test).with_context(|| format!("[[test]] {}", data.name))?;
            digests.test.insert(data.name.clone(), lines);
        }
        Ok((digests, reader.files))
    }

    pub fn train(&self, data: &Data) -> Vec<String> {
        self.train.get(&data.name).cloned().unwrap_or_default()
    }

    pub fn test(&self, data: &Data) -> Vec<String> {
        self.test.get(&data.name).cloned().unwrap_or_default()
    }
}

#[derive(Clone, Copy, PartialEq)]
enum DataUse {
    Training,
    Test,
}

/// Reads data sets without printing a note or hashing a model twice.
#[derive(Default)]
struct DigestReader {
    files: Inputs,
    /// The notes printed so far, each with the path of its data.
    printed_notes: BTreeSet<(PathBuf, String)>,
    /// The digest of each start model, by its path.
    model_digests: BTreeMap<String, String>,
}

impl DigestReader {
    /// Returns the digest lines of `data` and of its start model.
    fn read(&mut self, spec: &TableSpec, data: &Data, data_use: DataUse) -> anyhow::Result<Vec<String>> {
        let arguments = match data_use {
            DataUse::Training => training_arguments(spec, data),
            DataUse::Test => evaluation_arguments(spec, data),
        };
        let config = hub::fetched(resolve_config(spec, &arguments)?, Part::Whole)?;
        anyhow::ensure!(config.data.schema.is_empty(), "a table does not work with data.schema; remove it");

        let mut questions = match data_use {
            DataUse::Training => training_data(&config)?,
            DataUse::Test => test_data(&config)?,
        };
        if data_use == DataUse::Training && !config.data.train_labels.is_empty() {
            questions.attach_labels(Path::new(&config.data.train_labels)).context("data.train_labels")?;
        }
        for note in questions.account().iter().chain(questions.notes()) {
            // A file may be both trained and tested on, and its notes are printed once.
            if self.printed_notes.insert((questions.path().to_owned(), note.to_owned())) {
                quorum_cluster::logging::notify(&format!("{}: {note}", data.name));
            }
        }

        self.files = std::mem::take(&mut self.files).config(&config);
        let model_digest = self.hash_model_once(&config.model.path)?;
        Ok(vec![format!("data {} {:.16}", data.name, questions.digest()), format!("start model {model_digest:.16}")])
    }

    fn hash_model_once(&mut self, path: &str) -> anyhow::Result<&str> {
        if !self.model_digests.contains_key(path) {
            let checkpoint = Checkpoint::open(Path::new(path)).context("the start model")?;
            let digest = hash_model(Path::new(path), &checkpoint, &BTreeMap::new())?;
            self.model_digests.insert(path.to_owned(), digest);
        }
        Ok(&self.model_digests[path])
    }
}
