//! The model and data that the presets name, embedded in the executable and unpacked into the cache where there is no
//! checkout.

use quorum_core::config::{CacheSection, RunConfig};
use quorum_core::durable;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::{fs, io};

const MODEL: &str = "assets/model";

macro_rules! embedded {
    ($($path:literal,)*) => { &[$(($path, include_bytes!(concat!("../../../", $path)))),*] };
}

/// Paths in the repository, and contents.
static FILES: &[(&str, &[u8])] = embedded![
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
];

/// Name of the unpacked folder. It is a hash of the contents, so that a release with other assets leaves those of older
/// runs alone.
static FOLDER: LazyLock<String> = LazyLock::new(|| {
    let mut hasher = blake3::Hasher::new();
    for (path, bytes) in FILES {
        hasher.update(path.as_bytes()).update(bytes);
    }
    format!("bundled-{:.16}", hasher.finalize().to_hex().as_str())
});

/// Points the paths that name a bundled asset at an intact copy.
/// If none can be written, it warns and opening them fails later.
pub fn located(mut config: RunConfig) -> RunConfig {
    let data = &mut config.data;
    let mut root = None;
    for path in [&mut config.model.path, &mut data.train, &mut data.train_labels, &mut data.test] {
        if let Some(asset) = asset(path)
            && let Some(root) = root.get_or_insert_with(|| unpacked(&config.cache))
        {
            *path = root.join(asset).display().to_string();
        }
    }
    config
}

/// Warns about user-given paths that [`located`] replaces, because the user may have meant their own files.
pub fn warn_of_substitutes(config: &RunConfig, is_given: impl Fn(&str) -> bool) {
    let data = &config.data;
    for path in [&config.model.path, &data.train, &data.train_labels, &data.test] {
        if asset(path) == Some(path) && is_given(path) {
            tracing::warn!("{path} is not in this folder; using the one that is bundled with Quorum");
        }
    }
}

/// The asset that `path` names: by its checkout path if that does not exist, or inside an unpacked folder, which may be
/// damaged or gone.
fn asset(path: &str) -> Option<&'static str> {
    let asset = FILES.iter().map(|(name, _)| *name).chain([MODEL]).find(|name| path.ends_with(name))?;
    let is_bundled = match path.strip_suffix(asset)? {
        "" => Path::new(path).symlink_metadata().is_err(),
        folder => Path::new(folder).ends_with(&*FOLDER),
    };
    is_bundled.then_some(asset)
}

/// A folder with all assets: in the cache, or else among the temporary files.
fn unpacked(cache: &CacheSection) -> Option<PathBuf> {
    let cached = cache.root().and_then(|root| unpack(&root).ok());
    let found = cached.map_or_else(|| unpack(&private_temp_dir()?), Ok);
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
    // SAFETY: geteuid(2) takes no arguments and cannot fail.
    let user = unsafe { libc::geteuid() };
    let dir = std::env::temp_dir().join(format!("quorum-cache-{user}"));
    fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
    if dir.symlink_metadata()?.uid() != user {
        return Err(io::Error::other(format!("{} belongs to another user", dir.display())));
    }
    Ok(dir)
}

/// Writes the files that are missing or differ.
fn unpack(cache: &Path) -> io::Result<PathBuf> {
    let root = std::path::absolute(cache)?.join(&*FOLDER);
    for (name, bytes) in FILES {
        let path = root.join(name);
        if !fs::read(&path).is_ok_and(|found| found == *bytes) {
            fs::create_dir_all(path.parent().unwrap_or(&root))?;
            // The temporary file must not be in the model's folder, whose files another process may be counting.
            let temporary = durable::temporary_beside(&root.join("file"))?;
            replace_unsynced(&temporary, &path, bytes)?;
        }
    }
    // One more file, such as a chat template, would make it another model.
    let model = root.join(MODEL);
    if fs::read_dir(&model)?.count() != FILES.iter().filter(|(name, _)| name.starts_with(MODEL)).count() {
        return Err(io::Error::other(format!("{} holds files that are not the model's", model.display())));
    }
    Ok(root)
}

/// Replaces a file atomically. It needs no sync, because every use compares it and mends what a power cut has damaged.
fn replace_unsynced(temporary: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let replaced = fs::write(temporary, bytes).and_then(|()| fs::rename(temporary, path));
    if replaced.is_err() {
        let _ = fs::remove_file(temporary);
    }
    replaced
}
