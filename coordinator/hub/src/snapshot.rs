//! One commit of a repository in the hub's cache: its list of files, and fetching some of them.
//!
//! Files are fetched one by one. The client's `snapshot_download` is silent until it has asked about every file, deadlocks on two identical Xet files,
//! and discards a whole batch when one file fails.

use super::progress::{Arrived, OfFile};
use futures::{StreamExt, TryStreamExt, stream};
use hf_hub::repository::RepoTreeEntry;
use hf_hub::{HFError, HFRepository, RepoType};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashSet};
use std::fs;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

/// Files that are fetched at once.
const AT_ONCE: usize = 8;

#[derive(Serialize, Deserialize)]
struct Listed {
    /// Equal for files with the same content.
    oid: String,
    size: u64,
}

pub(super) struct Snapshot<T: RepoType> {
    repository: HFRepository<T>,
    /// The repository's directory in the cache.
    root: PathBuf,
    revision: String,
    commit: String,
    offline: bool,
    /// Empty if it is offline and another program filled the cache.
    listing: BTreeMap<String, Listed>,
    arrived: Arc<Arrived>,
}

impl<T: RepoType> Snapshot<T> {
    /// `commit` is what the hub says `revision` is; without it, only the cache is used.
    pub async fn open(
        repository: HFRepository<T>,
        root: PathBuf,
        revision: &str,
        commit: Option<String>,
        arrived: Arc<Arrived>,
    ) -> Result<Self, HFError> {
        let (offline, revision) = (commit.is_none(), revision.to_owned());
        let commit = commit.or_else(|| fs::read_to_string(root.join("refs").join(&revision)).ok());
        let commit = commit.as_deref().unwrap_or(&revision).trim().to_owned();
        // Kept so that a partial download is recognised offline.
        let kept = root.join(".quorum").join(&commit);
        let listing = fs::read(&kept).ok().and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default();
        let mut snapshot = Self { repository, root, revision, commit, offline, listing, arrived };
        if offline && !snapshot.dir().is_dir() {
            return Err(HFError::LocalEntryNotFound { path: snapshot.revision });
        }
        if !offline && snapshot.listing.is_empty() {
            snapshot.list().await?;
            // A read-only cache still serves.
            let _ = write(&kept, &serde_json::json!(snapshot.listing).to_string());
        }
        Ok(snapshot)
    }

    async fn list(&mut self) -> Result<(), HFError> {
        let mut entries = std::pin::pin!(self.repository.list_tree().revision(&self.commit).recursive(true).send()?);
        while let Some(entry) = entries.try_next().await? {
            self.arrived.seen().files += 1;
            if let RepoTreeEntry::File { path, oid, size, .. } = entry
                && Path::new(&path).components().all(|part| matches!(part, Component::Normal(_)))
            {
                self.listing.insert(path, Listed { oid, size });
            }
        }
        Ok(())
    }

    pub fn dir(&self) -> PathBuf {
        self.root.join("snapshots").join(&self.commit)
    }

    pub fn files(&self) -> Vec<String> {
        self.listing.keys().cloned().collect()
    }

    /// Fetches the wanted files that the cache lacks.
    pub async fn fetch(&self, wanted: impl Fn(&str) -> bool) -> Result<(), HFError> {
        let (dir, mut contents) = (self.dir(), HashSet::new());
        let missing = self.listing.iter().filter(|(name, _)| wanted(name) && !dir.join(name).exists());
        // Copies come last, when they only need a link: identical files share a lock.
        let (originals, copies): (Vec<_>, Vec<_>) = missing.partition(|&(_, file)| contents.insert(&file.oid));
        let bytes: u64 = originals.iter().chain(&copies).map(|(_, file)| file.size).sum();
        *self.arrived.seen().total.get_or_insert(0) += bytes;
        for files in [originals, copies] {
            stream::iter(files).map(Ok).try_for_each_concurrent(AT_ONCE, |(name, file)| self.one(name, file)).await?;
        }
        Ok(())
    }

    async fn one(&self, name: &str, file: &Listed) -> Result<(), HFError> {
        let download = self.repository.download_file().filename(name).revision(&self.commit);
        let progress = Arc::new(OfFile(self.arrived.clone(), name.to_owned()));
        let path = download.local_files_only(self.offline).progress(progress).send().await?;
        // The client stores the body of a failed request as if it were the file.
        let size = path.metadata()?.len();
        if size != file.size {
            fs::remove_file(path.canonicalize()?)?;
            return Err(HFError::Other(format!(
                "{name} arrived with {size} bytes instead of {}; try again",
                file.size
            )));
        }
        self.arrived.seen().finish(name, size);
        Ok(())
    }

    /// Points the revision at this commit, now that its files are there.
    pub fn finish(self) -> Result<PathBuf, HFError> {
        let reference = self.root.join("refs").join(&self.revision);
        if self.revision != self.commit && !fs::read_to_string(&reference).is_ok_and(|old| old.trim() == self.commit) {
            write(&reference, &self.commit)?;
        }
        Ok(self.dir())
    }
}

fn write(path: &Path, text: &str) -> std::io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::write(path, text)
}
