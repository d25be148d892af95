//! A disk cache of a vision tower's outputs, shared by the processes of a machine.
//! Whatever goes wrong with it is a miss, never an error.
//!
//! An entry is a file named by its key: a checksum of key and values, then the values as little-endian f32. Nothing is
//! synced or renamed, as a torn entry fails its checksum. Writers take turns by a lock on the file `size`, which holds
//! the bytes in use.
//!
//! Entries are named by a hash of the tower's weights, the processor settings, the pixels and the backend. An entry of
//! SmolVLM-256M takes 150 KB, and the least recently used are dropped. Every augmentation is a new image.

use quorum_core::config::CacheSection;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::PathBuf;
use std::sync::Once;
use std::time::{Duration, Instant, SystemTime};

/// The hash of everything that an entry depends on.
pub type Key = blake3::Hash;

/// A file takes whole blocks of this many bytes.
const BLOCK: u64 = 4096;
/// How long a writer waits for its turn before it leaves its entry out.
const LOCK_TIMEOUT: Duration = Duration::from_millis(250);

/// A directory of entries with a size limit. The least recently used go first.
#[derive(Debug)]
pub struct FeatureCache {
    dir: PathBuf,
    max_bytes: u64,
    warned: Once,
}

impl FeatureCache {
    /// In `dir`, which is made with the first entry.
    pub fn new(dir: PathBuf, max_bytes: u64) -> Self {
        Self { dir, max_bytes, warned: Once::new() }
    }

    /// As configured; `None` if it is off, or if no directory is named and the user has no home.
    pub fn configured(section: &CacheSection) -> Option<Self> {
        let root = section.root()?;
        (section.max_mb > 0).then(|| Self::new(root.join("vision"), section.max_mb.saturating_mul(1_000_000)))
    }

    /// The `len` values of `key`, if they are there and whole.
    pub fn get(&self, key: &Key, len: usize) -> Option<Vec<f32>> {
        let bytes = self.read(key).filter(|bytes| bytes.len() == len * size_of::<f32>())?;
        Some(bytes.as_chunks().0.iter().map(|&x| f32::from_le_bytes(x)).collect())
    }

    pub(crate) fn read(&self, key: &Key) -> Option<Vec<u8>> {
        let file = File::open(self.path(key)).ok()?;
        let mut bytes = Vec::new();
        (&file).take(self.max_bytes).read_to_end(&mut bytes).ok()?;
        let (checksum, values) = bytes.split_at_checked(blake3::OUT_LEN)?;
        if blake3::keyed_hash(key.as_bytes(), values) != *checksum {
            return None;
        }
        // A read-only cache still serves.
        let _ = file.set_modified(SystemTime::now());
        Some(values.to_vec())
    }

    /// Keeps `values` if it can, and warns the first time that it cannot.
    pub fn put(&self, key: &Key, values: &[f32]) {
        let bytes: Vec<u8> = values.iter().flat_map(|x| x.to_le_bytes()).collect();
        if let Err(error) = self.write(key, &bytes) {
            let dir = self.dir.display();
            self.warned.call_once(|| {
                tracing::warn!(
                    "cannot write the cache {dir}: {error}; images go through the vision tower each time, so set \
                     cache.dir"
                );
            });
        }
    }

    fn path(&self, key: &Key) -> PathBuf {
        self.dir.join(format!("{key}.f32"))
    }

    pub(crate) fn write(&self, key: &Key, values: &[u8]) -> io::Result<()> {
        let entry = [blake3::keyed_hash(key.as_bytes(), values).as_bytes(), values].concat();
        let size = (entry.len() as u64).next_multiple_of(BLOCK);
        let Some(budget) = self.max_bytes.checked_sub(size) else { return Ok(()) };
        let Some(counter) = self.lock()? else { return Ok(()) };
        // The number and its complement: a damaged counter is made again from the files.
        let mut both = [[0; 8]; 2];
        let read = counter.read_exact_at(both.as_flattened_mut(), 0).map(|()| both.map(u64::from_le_bytes));
        let used = match read {
            Ok([used, complement]) if used == !complement && used <= budget => used,
            // A tenth more than is needed, so that the directory is seldom listed.
            _ => self.evict(budget - budget / 10)?,
        };
        // Counted first: a kill leaves the counter too high, which the next eviction corrects.
        counter.write_all_at([used + size, !(used + size)].map(u64::to_le_bytes).as_flattened(), 0)?;
        fs::write(self.path(key), entry)
    }

    /// The counter, locked until it is dropped; `None` if another writer holds it for too long.
    fn lock(&self) -> io::Result<Option<File>> {
        // Owner-only, because the entries reveal the content of the user's images.
        DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
        let file = File::options().read(true).write(true).create(true).truncate(false).open(self.dir.join("size"))?;
        let began = Instant::now();
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(Some(file)),
                Err(TryLockError::Error(error)) => return Err(error),
                Err(TryLockError::WouldBlock) if began.elapsed() > LOCK_TIMEOUT => return Ok(None),
                Err(TryLockError::WouldBlock) => std::thread::sleep(Duration::from_micros(200)),
            }
        }
    }

    /// Removes entries, and no other file, until at most `keep` bytes are left. Returns how many are.
    fn evict(&self, keep: u64) -> io::Result<u64> {
        let entry = |file: fs::DirEntry| {
            let key = Key::from_hex(file.file_name().to_str()?.strip_suffix(".f32")?).ok()?;
            let about = file.metadata().ok().filter(fs::Metadata::is_file)?;
            Some((about.modified().ok()?, about.len().next_multiple_of(BLOCK), key))
        };
        let mut entries: Vec<_> = fs::read_dir(&self.dir)?.flatten().filter_map(entry).collect();
        entries.sort_unstable_by_key(|&(used, ..)| std::cmp::Reverse(used));
        let mut left: u64 = entries.iter().map(|(_, size, _)| size).sum();
        while let Some((_, size, key)) = entries.pop_if(|_| left > keep) {
            fs::remove_file(self.path(&key))?;
            left -= size;
        }
        Ok(left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(i: u8) -> Key {
        blake3::hash(&[i])
    }

    #[test]
    fn the_least_recently_used_go_first_and_other_files_stay() {
        let dir = tempfile::tempdir().unwrap();
        let cache = FeatureCache::new(dir.path().into(), 4 * BLOCK);
        fs::write(dir.path().join("mine.f32"), "kept").unwrap();
        for i in 0..4 {
            cache.put(&key(i), &[f32::from(i)]);
            let written = SystemTime::UNIX_EPOCH + Duration::from_secs(i.into());
            File::open(cache.path(&key(i))).unwrap().set_modified(written).unwrap();
        }
        assert_eq!(cache.get(&key(0), 1), Some(vec![0.0]));
        fs::write(dir.path().join("size"), [0; 16]).unwrap();
        cache.put(&key(4), &[4.0]);
        assert_eq!(Vec::from_iter((0..5).filter(|&i| cache.get(&key(i), 1).is_some())), [0, 3, 4]);
        assert!(dir.path().join("mine.f32").exists());
    }

    #[test]
    fn writers_together_keep_the_configured_limit() {
        let dir = tempfile::tempdir().unwrap();
        let section = CacheSection { dir: dir.path().display().to_string(), max_mb: 1 };
        std::thread::scope(|scope| {
            for writer in 0..4 {
                let cache = FeatureCache::configured(&section).unwrap();
                scope.spawn(move || (0..20).for_each(|i| cache.put(&key(20 * writer + i), &[1.0; 10_000])));
            }
        });
        let files = fs::read_dir(dir.path().join("vision")).unwrap();
        let bytes: u64 = files.map(|file| file.unwrap().metadata().unwrap().len()).sum();
        assert!((800_000..=1_000_000).contains(&bytes), "{bytes}");
        assert!(FeatureCache::configured(&CacheSection { max_mb: 0, ..section }).is_none());
    }

    #[test]
    fn a_writer_that_hangs_holds_nobody_up() {
        let dir = tempfile::tempdir().unwrap();
        let cache = FeatureCache::new(dir.path().into(), 4 * BLOCK);
        cache.put(&key(0), &[1.0]);
        let _held = cache.lock().unwrap().unwrap();
        cache.put(&key(1), &[1.0]);
        assert_eq!([0, 1].map(|i| cache.get(&key(i), 1).is_some()), [true, false]);
    }
}
