//! The hash by which a run knows a model's files again.

use quorum_model::Checkpoint;
use quorum_model::memo::{Memo, stamp_file};
use quorum_store::opening::PrepareError;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Hashes of files that were read already.
pub type Read = BTreeMap<PathBuf, blake3::Hash>;

/// Hashes all of the model's files but its weights.
pub fn hash_side_files(checkpoint: &Checkpoint) -> blake3::Hasher {
    let mut hasher = blake3::Hasher::new();
    for (name, bytes) in checkpoint.side_files() {
        hasher.update(name.as_bytes()).update(&[0]).update(blake3::hash(bytes).as_bytes());
    }
    hasher
}

/// One hash over names and contents of the model's files, weights included; files of `read` are not read again.
pub fn hash_model(dir: &Path, checkpoint: &Checkpoint, read: &Read) -> Result<String, PrepareError> {
    hash_model_with(dir, checkpoint, read, &Memo::default())
}

pub(crate) fn hash_model_with(
    dir: &Path,
    checkpoint: &Checkpoint,
    read: &Read,
    memo: &Memo,
) -> Result<String, PrepareError> {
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
            None => memo.recall(|| stamp_file(&path), || hash_file(&path)).map_err(|e| unreadable(&path, e))?.into(),
        };
        hasher.update(path.file_name().unwrap_or_default().as_encoded_bytes()).update(&[0]).update(hash.as_bytes());
    }
    Ok(hasher.finalize().to_hex().to_string())
}

fn hash_file(path: &Path) -> std::io::Result<[u8; blake3::OUT_LEN]> {
    Ok(blake3::Hasher::new().update_reader(std::fs::File::open(path)?)?.finalize().into())
}
