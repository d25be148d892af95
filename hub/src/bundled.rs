//! The models and data that the presets name, embedded in the executable and unpacked into the cache where there is no
//! checkout.

mod speckled;

use quorum_core::config::{CacheSection, RunConfig};
use quorum_core::durable;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::{fs, io};

macro_rules! embedded {
    ($($path:literal,)*) => { &[$(($path, include_bytes!(concat!("../../", $path)))),*] };
}

/// Files that are unpacked together. Stored runs name a bundle's folder, so a released bundle must not change.
struct Bundle {
    /// The folder of its model.
    model: &'static str,
    /// Paths in the repository, and contents.
    files: &'static [(&'static str, &'static [u8])],
    folder: OnceLock<String>,
}

static DIGITS: Bundle = Bundle {
    model: "assets/model",
    files: embedded![
        "assets/data/README.md",
        "assets/data/test.parquet",
        "assets/data/unlabelled.labels.jsonl",
        "assets/data/unlabelled.parquet",
        "assets/data/validation.parquet",
        "assets/data/warmup.parquet",
        "assets/model/chat_template.json",
        "assets/model/config.json",
        "assets/model/generation_config.json",
        "assets/model/merges.txt",
        "assets/model/model.safetensors",
        "assets/model/preprocessor_config.json",
        "assets/model/tokenizer.json",
        "assets/model/tokenizer_config.json",
        "assets/model/vocab.json",
    ],
    folder: OnceLock::new(),
};

static MINIATURE: Bundle = Bundle {
    model: "assets/miniature-model",
    files: embedded![
        "assets/miniature-model/chat_template.json",
        "assets/miniature-model/config.json",
        "assets/miniature-model/generation_config.json",
        "assets/miniature-model/merges.txt",
        "assets/miniature-model/model.safetensors",
        "assets/miniature-model/preprocessor_config.json",
        "assets/miniature-model/tokenizer.json",
        "assets/miniature-model/tokenizer_config.json",
        "assets/miniature-model/vocab.json",
    ],
    folder: OnceLock::new(),
};

/// A model or a file that a configuration can name.
struct Asset {
    bundle: &'static Bundle,
    /// Its path in the bundle's folder.
    name: &'static str,
}

/// Points the paths that name a bundled asset at an intact copy.
/// If none can be written, it warns and opening them fails later.
pub fn located(mut config: RunConfig) -> RunConfig {
    let data = &mut config.data;
    for path in [&mut config.model.path, &mut data.train, &mut data.train_labels, &mut data.test] {
        let Some(asset) = find_asset(path) else { continue };
        let Some(copy) = provide(&asset, &config.cache) else { break };
        *path = copy.display().to_string();
    }
    config
}

/// Warns about user-given paths that [`located`] replaces, because the user may have meant their own files.
pub fn warn_of_substitutes(config: &RunConfig, is_given: impl Fn(&str) -> bool) {
    let data = &config.data;
    for path in [&config.model.path, &data.train, &data.train_labels, &data.test] {
        let is_replaced = find_asset(path).is_some_and(|asset| asset.name == path);
        // The speckled sets are in no checkout, so there is nothing else that the user could mean.
        if is_replaced && is_given(path) && !speckled::SETS.contains(&path.as_str()) {
            tracing::warn!("{path} is not in this folder; using the one that is bundled with Quorum");
        }
    }
}

/// The asset that `path` names: by its checkout path if that does not exist, or inside an unpacked folder, which may be
/// damaged or gone.
fn find_asset(path: &str) -> Option<Asset> {
    let asset = list_assets().into_iter().find(|asset| path.ends_with(asset.name))?;
    let is_bundled = match path.strip_suffix(asset.name)? {
        "" => Path::new(path).symlink_metadata().is_err(),
        folder => Path::new(folder).ends_with(asset.bundle.folder()),
    };
    is_bundled.then_some(asset)
}

fn list_assets() -> Vec<Asset> {
    let mut assets = Vec::new();
    for bundle in [&DIGITS, &MINIATURE] {
        assets.push(Asset { bundle, name: bundle.model });
        assets.extend(bundle.files.iter().map(|(name, _)| Asset { bundle, name }));
    }
    assets.extend(speckled::SETS.map(|name| Asset { bundle: &DIGITS, name }));
    assets
}

/// Returns the path of an intact copy: in the cache, or else among the temporary files.
fn provide(asset: &Asset, cache: &CacheSection) -> Option<PathBuf> {
    let write_into = |parent: &Path| -> io::Result<PathBuf> {
        let root = asset.bundle.unpack(parent)?;
        if speckled::SETS.contains(&asset.name) {
            speckled::derive(&root, asset.name)?;
        }
        Ok(root.join(asset.name))
    };
    let cached = cache.root().and_then(|root| write_into(&root).ok());
    let found = cached.map_or_else(|| write_into(&private_temp_dir()?), Ok);
    if let Err(error) = &found {
        let temp = std::env::temp_dir();
        tracing::warn!(
            "cannot unpack the bundled model and data into the cache or {}: {error}; set cache.dir or TMPDIR to a \
             writable folder",
            temp.display()
        );
    }
    found.ok()
}

pub(crate) fn private_temp_dir() -> io::Result<PathBuf> {
    let user = quorum_cluster::os::user_id();
    let dir = std::env::temp_dir().join(format!("quorum-cache-{user}"));
    fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
    if dir.symlink_metadata()?.uid() != user {
        return Err(io::Error::other(format!("{} belongs to another user", dir.display())));
    }
    Ok(dir)
}

impl Bundle {
    /// The name of the unpacked folder. It is a hash of the contents, so that a release with other assets leaves those
    /// of older runs alone.
    fn folder(&self) -> &str {
        self.folder.get_or_init(|| {
            let mut hasher = blake3::Hasher::new();
            for (path, bytes) in self.files {
                hasher.update(path.as_bytes()).update(bytes);
            }
            format!("bundled-{:.16}", hasher.finalize().to_hex().as_str())
        })
    }

    /// Writes the files that are missing or differ.
    fn unpack(&self, cache: &Path) -> io::Result<PathBuf> {
        let root = std::path::absolute(cache)?.join(self.folder());
        for (name, bytes) in self.files {
            let path = root.join(name);
            if !fs::read(&path).is_ok_and(|found| found == *bytes) {
                fs::create_dir_all(path.parent().unwrap_or(&root))?;
                // The temporary file must not be in the model's folder, whose files another process may be counting.
                let temporary = durable::temporary_beside(&root.join("file"))?;
                replace_unsynced(&temporary, &path, bytes)?;
            }
        }
        // One more file, such as a chat template, would make it another model.
        let model = root.join(self.model);
        let model_files = self.files.iter().filter(|(name, _)| name.starts_with(self.model));
        if fs::read_dir(&model)?.count() != model_files.count() {
            return Err(io::Error::other(format!("{} holds files that are not the model's", model.display())));
        }
        Ok(root)
    }
}

/// Replaces a file atomically. It needs no sync, because every use compares it and fixes what a power cut has damaged.
fn replace_unsynced(temporary: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let replaced = fs::write(temporary, bytes).and_then(|()| fs::rename(temporary, path));
    if replaced.is_err() {
        let _ = fs::remove_file(temporary);
    }
    replaced
}
