//! The answers of a checkpoint's newest `quorum compare`, with their rows, from which the changed answers are listed.

use super::compared::{COMPARE, Weights};
use super::error::{RunDirError, io_error};
use super::files::{replace, replace_with};
use quorum_data::dataset::{AcceptedRows, AcceptedWriter};
use quorum_data::{Dataset, OpenOptions};
use quorum_votes::changes::RowAnswer;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::fs;
use std::path::Path;

const PREFIX: &str = "answers-";

#[derive(Debug, Serialize, Deserialize)]
pub struct ComparedAnswers {
    /// Where the rows' images are.
    pub data: String,
    /// The digest of the rows. It names them in their file, so that other rows are never taken for them.
    pub rows_digest: String,
    pub start: Vec<RowAnswer>,
    pub trained: Vec<RowAnswer>,
}

/// The name of a checkpoint's two files, without their extensions.
fn name_files(step: u64, weights_sha256: &str) -> String {
    format!("{PREFIX}{step}-{weights_sha256:.16}")
}

impl ComparedAnswers {
    /// # Errors
    /// A file cannot be written.
    pub fn save(&self, run_dir: &Path, weights: &Weights, rows: &Dataset) -> Result<(), RunDirError> {
        let dir = run_dir.join(COMPARE);
        let name = name_files(weights.step, &weights.weights_sha256);
        replace_with(&dir, &format!("{name}.zip"), |file| {
            let mut writer = AcceptedWriter::new(file);
            writer.add_split(&self.rows_digest, rows, &HashMap::new())?;
            writer.finish().map(drop)
        })?;
        replace(&dir, &format!("{name}.json"), &serde_json::json!(self).to_string())
    }

    /// The steps that were compared, each with the beginning of its weights' digest.
    pub(crate) fn list_steps(run_dir: &Path) -> Vec<(u64, String)> {
        let read_name = |name: &str| {
            let (step, digest) = name.strip_prefix(PREFIX)?.strip_suffix(".json")?.split_once('-')?;
            Some((step.parse().ok()?, digest.to_owned()))
        };
        let files = fs::read_dir(run_dir.join(COMPARE)).into_iter().flatten().flatten();
        files.filter_map(|file| read_name(file.file_name().to_str()?)).collect()
    }

    /// The answers, and their rows unless those are lost.
    pub(crate) fn load(
        run_dir: &Path,
        step: u64,
        weights_sha256: &str,
        options: &OpenOptions,
    ) -> Result<(Self, Option<AcceptedRows>), RunDirError> {
        let file = run_dir.join(COMPARE).join(name_files(step, weights_sha256)).with_extension("json");
        let parsed = fs::read(&file).and_then(|json| Ok(serde_json::from_slice(&json)?));
        let answers: Self = parsed.map_err(io_error(&file, "read"))?;
        let rows =
            AcceptedRows::open(&file.with_extension("zip"), &answers.rows_digest, answers.data.as_ref(), options);
        Ok((answers, rows.ok()))
    }
}
