//! What a run stores to know a voter again. Its settings are those of the run's configuration.

use super::StoredRun;
use crate::model_hash::{hash_model, hash_model_with};
use quorum_core::config::CacheSection;
use quorum_core::fusion::voter::Voter;
use quorum_model::Checkpoint;
use quorum_model::memo::Memo;
use quorum_store::ledger::VOTER_KEYS;
use quorum_store::opening::PrepareError;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// What a local model's ballots depend on, beside the run's settings. Empty for other voters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoterKey {
    /// The digest of its files.
    pub weights: Option<String>,
    /// The digest of the other voters' proposals, if it chose among them.
    pub proposals: Option<String>,
}

/// A model on this machine.
pub struct ModelFiles {
    pub dir: PathBuf,
    pub digest: String,
}

impl ModelFiles {
    /// Reads all of the model's files once.
    ///
    /// # Errors
    /// They cannot be read.
    pub fn hash(dir: &Path, checkpoint: &Checkpoint) -> Result<Self, PrepareError> {
        Ok(Self { dir: dir.into(), digest: hash_model(dir, checkpoint, &Default::default())? })
    }

    /// The same, without reading weights that an earlier command has hashed.
    ///
    /// # Errors
    /// They cannot be read.
    pub fn hash_cached(dir: &Path, checkpoint: &Checkpoint, cache: &CacheSection) -> Result<Self, PrepareError> {
        let digest = hash_model_with(dir, checkpoint, &Default::default(), &Memo::new(cache))?;
        Ok(Self { dir: dir.into(), digest })
    }
}

impl StoredRun {
    /// Its voters in ballot order, or its teacher alone.
    pub(crate) fn voters(&self) -> Vec<Voter> {
        Voter::all(&self.config).unwrap_or_default()
    }

    /// The key of one of its voters, if the run has stored it.
    pub fn voter_key(&self, index: usize) -> Option<VoterKey> {
        if let Ok(Some(keys)) = self.json::<Vec<VoterKey>>(VOTER_KEYS) {
            return keys.into_iter().nth(index);
        }
        // Every training run has the digest of its start model.
        let start = self.history.meta.get("model_files").filter(|_| index == 0)?;
        Some(VoterKey { weights: Some(start.clone()), proposals: None })
    }

    /// The index of its voter that had the weights which `source` has now.
    pub fn find_model(&self, source: &str, model: &ModelFiles) -> Option<usize> {
        let is_untouched = || {
            let mut files = model.dir.read_dir().into_iter().flatten().flatten();
            self.is_untouched(&model.dir) && files.all(|file| self.is_untouched(&file.path()))
        };
        self.voters().iter().enumerate().position(|(index, voter)| match self.voter_key(index) {
            Some(key) => key.weights.as_ref() == Some(&model.digest),
            None => voter.source == source && is_untouched(),
        })
    }

    /// The index of its voter from `source`, whatever its weights were.
    pub fn find_voter(&self, source: &str) -> Option<usize> {
        self.voters().iter().position(|voter| voter.source == source)
    }

    pub fn had_voter(&self, source: &str) -> bool {
        self.find_voter(source).is_some()
    }
}
