//! Validates the model's weights and hashes its files in one pass. A resumed run checks the hashes.

use super::PrepareError;
use quorum_core::config::RunConfig;
use quorum_core::digest::weight_size;
use quorum_corrections::model_hash::{Read, hash_model, hash_side_files};
use quorum_model::memo::Memo;
use quorum_model::{Checkpoint, FrozenSource, Partition};
use quorum_proto::v1::SideFile;
use quorum_votes::inputs::Frozen;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// (ledger meta key, hash) pairs.
pub type Hashes = Vec<(&'static str, String)>;

/// What a run needs to know about weights that were found intact.
pub(super) struct CheckedWeights {
    /// The size of a published version.
    pub trainable_bytes: u64,
    pub frozen: Option<Frozen>,
    pub hashes: Hashes,
    /// Empty unless the run trains.
    pub files: Vec<SideFile>,
}

/// Reads every value once to report damage early. Unless the run `trains`, all weights are frozen and their digest
/// replaces the file hashes. Files that an earlier command has read are then not read again.
pub(super) fn check_weights(
    config: &RunConfig,
    checkpoint: &Checkpoint,
    trains: bool,
) -> Result<CheckedWeights, PrepareError> {
    let layout = &checkpoint.layout;
    let precision = config.train.precision;
    let parts = match trains {
        true => Partition::from_config(&checkpoint.config, layout, &config.train)?,
        false => Partition { precision, ..Partition::all_frozen(layout.clone()) },
    };
    let stored = checkpoint.stored()?;
    for note in checkpoint.notes().iter().chain(stored.notes()) {
        tracing::warn!("{}: {note}", quorum_cluster::typed::reword("model.path"));
    }
    let source = Arc::new(FrozenSource::new(stored, &parts));
    let mut hashes = Hashes::new();
    let mut files = Vec::new();
    let frozen = if trains {
        let dir = Path::new(&config.model.path);
        let read = check_and_hash_files(checkpoint, &source)?;
        hashes.push(("model_files", hash_model(dir, checkpoint, &read)?));
        files = list_weight_files(dir, read)?;
        (source.total() > 0).then(|| Frozen { digest: source.digest(), source, stamp: None })
    } else {
        hashes.push(("side_files", hash_side_files(checkpoint).finalize().to_hex().to_string()));
        let stamp = source.stamp().filter(|_| config.cache.max_mb > 0);
        let check_and_hash = || source.stored().check(layout, |_, _| {}).map(|()| source.digest());
        let digest = Memo::new(&config.cache).recall(|| source.stamp(), check_and_hash)?;
        Some(Frozen { digest, source, stamp })
    };
    hashes.extend(frozen.iter().map(|f| ("frozen_sha256", f.digest.clone())));
    let trainable_bytes = (parts.trainable.total() * weight_size(precision)) as u64;
    Ok(CheckedWeights { trainable_bytes, frozen, hashes, files })
}

fn check_and_hash_files(checkpoint: &Checkpoint, source: &FrozenSource) -> Result<Read, PrepareError> {
    let mut hashers: BTreeMap<PathBuf, blake3::Hasher> = BTreeMap::new();
    source.stored().check(&checkpoint.layout, |path, part| {
        hashers.entry(path.to_path_buf()).or_default().update(part);
    })?;
    Ok(hashers.into_iter().map(|(path, one)| (path, one.finalize())).collect())
}

/// Describes the files that were `read`, and the index that names them if there is one.
fn list_weight_files(dir: &Path, mut read: Read) -> Result<Vec<SideFile>, PrepareError> {
    let index = dir.join("model.safetensors.index.json");
    if let Ok(bytes) = std::fs::read(&index) {
        read.insert(index, blake3::hash(&bytes));
    }

    let mut files = Vec::new();
    for (path, hash) in read {
        let metadata = path.metadata();
        let metadata = metadata.map_err(|e| PrepareError::Unfit(format!("model.path: {}: {e}", path.display())))?;
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        files.push(SideFile { name, hash: hash.to_hex().to_string(), bytes: metadata.len() });
    }
    Ok(files)
}
