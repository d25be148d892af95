//! Why a run cannot start, in the user's terms.

use crate::ledger::{Contradiction, LedgerError};
use crate::rundir::RunDirError;
use quorum_core::config::ConfigError;
use quorum_data::DataError;
use quorum_model::ModelError;

/// Why a run cannot start.
#[derive(Debug, thiserror::Error)]
pub enum PrepareError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("model.path: {0}")]
    Model(#[from] ModelError),
    #[error("{key}: {source}")]
    Data { key: &'static str, source: Box<DataError> },
    #[error(transparent)]
    Dir(#[from] RunDirError),
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    #[error(transparent)]
    Recovery(#[from] Contradiction),
    #[error("{0}")]
    Unfit(String),
    /// Errors in both the training and the test data.
    #[error("{0}\n{1}")]
    Both(Box<PrepareError>, Box<PrepareError>),
}

impl PrepareError {
    pub fn data(key: &'static str, source: DataError) -> Self {
        Self::Data { key, source: Box::new(source) }
    }
}
