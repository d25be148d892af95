//! Digests of a table's models and data, so that one replaced at the same path does not inherit the old results.

use super::plan::{evaluation, settings, training};
use super::spec::{Data, TableSpec};
use anyhow::Context;
use quorum_hub::{self as hub, Part};
use quorum_model::Checkpoint;
use quorum_preflight::prepare::unusual::describe_data;
use quorum_preflight::prepare::{hash_model, test_data, training_data};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Digest lines that are stored with a result's arguments.
#[derive(Default)]
pub(super) struct Inputs {
    /// By data set name: the lines for the data and for the start model.
    train: BTreeMap<String, [String; 2]>,
    test: BTreeMap<String, [String; 2]>,
}

impl Inputs {
    /// Reads everything once, so that what cannot be read is named before anything is trained, and prints the notes on
    /// the data. Also returns the files that were read.
    pub fn read(spec: &TableSpec) -> anyhow::Result<(Self, quorum_output::Inputs)> {
        let mut files = quorum_output::Inputs::default();
        let mut printed = BTreeSet::new();
        let mut inputs = Self::default();
        let mut models = BTreeMap::<String, String>::new();
        let mut lines = |data: &Data, trains: bool| -> anyhow::Result<[String; 2]> {
            let arguments = if trains { training(spec, data) } else { evaluation(spec, data) };
            let config = hub::fetched(settings(spec, &arguments)?, Part::Whole)?;
            anyhow::ensure!(config.data.schema.is_empty(), "a table does not work with data.schema; remove it");
            let mut questions = if trains { training_data(&config) } else { test_data(&config) }?;
            if trains && !config.data.train_labels.is_empty() {
                questions.attach_labels(Path::new(&config.data.train_labels)).context("data.train_labels")?;
            }
            for note in describe_data(trains.then_some(&questions), (!trains).then_some(&questions)) {
                // A file may be both trained and tested on.
                let note = note.split_once(": ").map_or(&*note, |(_key, note)| note);
                if printed.insert((questions.path().to_owned(), note.to_owned())) {
                    quorum_cluster::logging::notify(&format!("{}: {note}", data.name));
                }
            }
            files = std::mem::take(&mut files).config(&config);
            let path = &config.model.path;
            if !models.contains_key(path) {
                let checkpoint = Checkpoint::open(Path::new(path)).context("the start model")?;
                models.insert(path.clone(), hash_model(Path::new(path), &checkpoint, &BTreeMap::new())?);
            }
            Ok([format!("data {} {:.16}", data.name, questions.digest()), format!("start model {:.16}", models[path])])
        };
        for data in &spec.train {
            let read = lines(data, true).with_context(|| format!("[[train]] {}", data.name))?;
            inputs.train.insert(data.name.clone(), read);
        }
        for data in spec.evaluated() {
            let read = lines(data, false).with_context(|| format!("[[test]] {}", data.name))?;
            inputs.test.insert(data.name.clone(), read);
        }
        Ok((inputs, files))
    }

    pub fn train(&self, data: &Data) -> Vec<String> {
        self.train.get(&data.name).into_iter().flatten().cloned().collect()
    }

    pub fn test(&self, data: &Data) -> Vec<String> {
        self.test.get(&data.name).into_iter().flatten().cloned().collect()
    }
}
