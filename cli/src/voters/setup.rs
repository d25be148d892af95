//! Where and on which workers the voters answer.

use crate::options::RunOptions;
use std::path::PathBuf;

/// The directories and worker settings for the voters' runs.
pub(crate) struct VotingSetup {
    /// Directory for unfinished work.
    pub work: PathBuf,
    /// The parent run's directory, where members look for the coordinator's address.
    pub parent_dir: PathBuf,
    /// Whether training follows, and so needs the workers after the last voter.
    pub trains: bool,
    pub options: RunOptions,
}
