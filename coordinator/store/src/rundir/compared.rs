//! The results of `quorum compare`.

pub use super::weights::Weights;

use super::error::{RunDirError, io_error};
use super::files::replace;
use quorum_votes::comparison::Tally;
use quorum_votes::outcome::Outcome;
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::Path;

/// The folder of a run directory that holds all comparisons.
pub const COMPARE: &str = "compare";
const RESULTS: &str = "results.json";

/// A comparison whose whole sample was judged.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Compared {
    /// Its folder below [`COMPARE`].
    pub folder: String,
    /// None for pseudo-labels.
    pub checkpoint: Option<Weights>,
    pub judge: String,
    pub seed: u64,
    pub tally: Tally,
    /// See [`Tally::gain_at`].
    pub look: u32,
    pub outcome: Outcome,
}

/// A run's finished comparisons, the newest last.
#[derive(Debug, Default)]
pub struct Comparisons(pub Vec<Compared>);

impl Comparisons {
    pub fn read(run_dir: &Path) -> Result<Self, RunDirError> {
        let path = run_dir.join(COMPARE).join(RESULTS);
        if !path.is_file() {
            return Ok(Self::default());
        }
        let all = fs::read(&path).and_then(|text| Ok(serde_json::from_slice(&text)?));
        all.map(Self).map_err(io_error(&path, "read"))
    }

    /// As [`Self::read`], for reports, which a damaged file must not prevent.
    pub fn shown(run_dir: &Path) -> Self {
        static WARNING: std::sync::Once = std::sync::Once::new();
        let warn = |error: &RunDirError| WARNING.call_once(|| tracing::warn!("comparisons are left out: {error}"));
        Self::read(run_dir).inspect_err(warn).unwrap_or_default()
    }

    pub fn write(&self, run_dir: &Path) -> Result<(), RunDirError> {
        replace(&run_dir.join(COMPARE), RESULTS, &format!("{:#}\n", serde_json::json!(self.0)))
    }

    /// The outcomes of one version, oldest first.
    pub fn find_outcomes(&self, weights_sha256: &str) -> Vec<Outcome> {
        let mut outcomes = Vec::new();
        for compared in &self.0 {
            if compared.checkpoint.as_ref().is_some_and(|weights| weights.weights_sha256 == weights_sha256) {
                let gain = compared.outcome.gain.unwrap_or_else(|| compared.tally.gain_at(compared.look));
                outcomes.push(Outcome { gain: Some(gain), ..compared.outcome.clone() });
            }
        }
        outcomes
    }
}
