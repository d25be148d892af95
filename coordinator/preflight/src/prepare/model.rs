//! Validates the model's weights and hashes its files in one pass. A resumed run checks the hashes.

use super::error::PrepareError;
use quorum_core::config::RunConfig;
use quorum_core::digest::weight_size;
use quorum_labels::inputs::Frozen;
use quorum_model::{Checkpoint, FrozenSource, Partition};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// (ledger meta key, hash) pairs.
pub type Hashes = Vec<(&'static str, String)>;

/// Hashes of files that were read already.
pub type Read = BTreeMap<PathBuf, blake3::Hash>;

/// What a run needs to know about weights that were found intact.
pub(super) struct CheckedWeights {
    /// The size of a published version.
    pub trainable_bytes: u64,
    pub frozen: Option<Frozen>,
    pub hashes: Hashes,
}

/// Reads every value once to report damage early. Unless the run `trains`, all weights are frozen and their digest
/// replaces the file hashes.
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
    let mut hashers: BTreeMap<PathBuf, blake3::Hasher> = BTreeMap::new();
    stored.check(layout, |path, part| {
        if trains {
            hashers.entry(path.to_path_buf()).or_default().update(part);
        }
    })?;
    let read = hashers.into_iter().map(|(path, one)| (path, one.finalize())).collect();
    let mut hashes = vec![match trains {
        true => ("model_files", hash_model(Path::new(&config.model.path), checkpoint, &read)?),
        false => ("side_files", hash_side_files(checkpoint).finalize().to_hex().to_string()),
    }];
    let source = FrozenSource::new(stored, &parts);
    let frozen = (source.total() > 0).then(|| Frozen { digest: source.digest(), source: Arc::new(source) });
    hashes.extend(frozen.iter().map(|f| ("frozen_sha256", f.digest.clone())));
    let trainable_bytes = (parts.trainable.total() * weight_size(precision)) as u64;
    Ok(CheckedWeights { trainable_bytes, frozen, hashes })
}

fn hash_side_files(checkpoint: &Checkpoint) -> blake3::Hasher {
    let mut hasher = blake3::Hasher::new();
    for (name, bytes) in checkpoint.side_files() {
        hasher.update(name.as_bytes()).update(&[0]).update(blake3::hash(bytes).as_bytes());
    }
    hasher
}

/// One hash over names and contents of the model's files, weights included; files of `read` are not read again.
pub fn hash_model(dir: &Path, checkpoint: &Checkpoint, read: &Read) -> Result<String, PrepareError> {
    let unreadable =
        |path: &Path, e: std::io::Error| PrepareError::Unfit(format!("model.path: {}: {e}", path.display()));
    let mut hasher = hash_side_files(checkpoint);
    let entries = std::fs::read_dir(dir).map_err(|e| unreadable(dir, e))?;
    let mut weights: Vec<PathBuf> =
        entries.flatten().map(|e| e.path()).filter(|p| p.extension().is_some_and(|e| e == "safetensors")).collect();
    weights.sort();
    if weights.is_empty() {
        return Err(PrepareError::Unfit(format!(
            "model.path: {} holds no *.safetensors; copy the weights there",
            dir.display()
        )));
    }
    for path in weights {
        let hash = match read.get(&path) {
            Some(known) => *known,
            None => {
                let mut one = blake3::Hasher::new();
                let file = std::fs::File::open(&path).map_err(|e| unreadable(&path, e))?;
                one.update_reader(file).map_err(|e| unreadable(&path, e))?.finalize()
            }
        };
        hasher.update(path.file_name().unwrap_or_default().as_encoded_bytes()).update(&[0]).update(hash.as_bytes());
    }
    Ok(hasher.finalize().to_hex().to_string())
}
