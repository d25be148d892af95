//! Remembers on disk what is slow to work out about a model's files, such as their digest.

use crate::feature_cache::{FeatureCache, Key};
use quorum_core::config::CacheSection;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

const MAX_MEGABYTES: u64 = 64;
/// A file that changes twice within one tick of its file system's clock keeps its times.
const TICK: Duration = Duration::from_millis(50);
/// The same where times are whole seconds.
const COARSE_TICK: Duration = Duration::from_secs(3);

/// Small values by key. The default remembers nothing.
#[derive(Debug, Clone, Default)]
pub struct Memo {
    cache: Option<Arc<FeatureCache>>,
    /// A part of every key, because another release may work a value out in another way.
    release: &'static str,
}

impl Memo {
    pub fn new(section: &CacheSection) -> Self {
        let max_bytes = section.max_mb.min(MAX_MEGABYTES) * 1_000_000;
        let root = section.root().filter(|_| max_bytes > 0);
        let cache = root.map(|root| Arc::new(FeatureCache::new(root.join("models"), max_bytes)));
        Self { cache, release: env!("CARGO_PKG_VERSION") }
    }

    /// For values that cannot be worked out again. All releases share them, under the keys of the first that had any.
    pub fn open_lasting(section: &CacheSection) -> Self {
        Self { release: "0.5.0", ..Self::new(section) }
    }

    /// `key` must spell out all that the value depends on.
    pub fn get<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        serde_json::from_slice(&self.cache.as_ref()?.read(&self.hash_key(key))?).ok()
    }

    pub fn put(&self, key: &str, value: &impl Serialize) {
        if let Some(cache) = &self.cache
            && let Ok(json) = serde_json::to_vec(value)
        {
            // The vision cache beside it warns if the directory cannot be written.
            let _ = cache.write(&self.hash_key(key), &json);
        }
    }

    /// Returns the remembered value, or computes it. `make_key` is called again afterwards, so that nothing is kept
    /// about a file that changed meanwhile.
    ///
    /// # Errors
    /// Those of `compute`, which are not remembered.
    pub fn recall<T: Serialize + DeserializeOwned, E>(
        &self,
        make_key: impl Fn() -> Option<String>,
        compute: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        let Some(key) = make_key() else { return compute() };
        if let Some(value) = self.get(&key) {
            return Ok(value);
        }
        let value = compute()?;
        if make_key().as_ref() == Some(&key) {
            self.put(&key, &value);
        }
        Ok(value)
    }

    fn hash_key(&self, key: &str) -> Key {
        blake3::hash(format!("{} {key}", self.release).as_bytes())
    }
}

/// Identifies a file's content without reading it. It includes the time of the inode's last change, which no program
/// can set back. `None` if the file is missing, or so new that another change might not show.
pub fn stamp_file(path: &Path) -> Option<String> {
    let path = path.canonicalize().ok()?;
    let file = path.metadata().ok()?;
    let changed = Duration::new(file.ctime().try_into().ok()?, file.ctime_nsec().try_into().ok()?);
    let tick = if changed.subsec_nanos() == 0 { COARSE_TICK } else { TICK };
    // Some mounts of object stores have no times.
    if changed.is_zero() || UNIX_EPOCH.checked_add(changed)?.elapsed().ok()? < tick {
        return None;
    }
    Some(format!("{path:?} {} {} {} {changed:?} {:?}", file.dev(), file.ino(), file.len(), file.modified().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::fs;

    #[test]
    fn only_lasting_values_outlive_a_release() {
        let dir = tempfile::tempdir().unwrap();
        let section = CacheSection { dir: dir.path().display().to_string(), max_mb: 1 };
        Memo { release: "0.5.0", ..Memo::new(&section) }.put("place", &7);
        assert_eq!(Memo::open_lasting(&section).get("place"), Some(7));
        assert_eq!(Memo::new(&section).get::<u8>("place"), None);
    }

    #[test]
    fn a_file_is_read_again_only_if_it_has_changed() {
        let dir = tempfile::tempdir().unwrap();
        let memo = Memo::new(&CacheSection { dir: dir.path().display().to_string(), max_mb: 1 });
        let path = dir.path().join("weights");
        let reads = Cell::new(0);
        let read = || {
            reads.set(reads.get() + 1);
            fs::read_to_string(&path)
        };
        for content in ["old", "new"] {
            fs::write(&path, content).unwrap();
            fs::File::open(&path).unwrap().set_modified(UNIX_EPOCH).unwrap();
            std::thread::sleep(COARSE_TICK);
            for _ in 0..2 {
                assert_eq!(memo.recall(|| stamp_file(&path), read).unwrap(), content);
            }
        }
        assert_eq!(reads.get(), 2);
    }
}
