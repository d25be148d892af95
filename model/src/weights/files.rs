//! Which safetensors files make up a checkpoint directory, and what is wrong with a damaged one.

use crate::error::ModelError;
use crate::hints;
use crate::json::parse_object;
use safetensors::tensor::SafeTensorError;
use serde::de::{Deserialize, Deserializer, IgnoredAny, MapAccess, Visitor};
use std::collections::{BTreeSet, HashSet};
use std::path::{Path, PathBuf};

const SINGLE: &str = "model.safetensors";
const INDEX: &str = "model.safetensors.index.json";
/// Bytes an index may have; that of a 72B model has 80 kB.
const MAX_INDEX: u64 = 64 << 20;
/// Shards a model may have; the largest have some hundreds.
const MAX_SHARDS: usize = 100_000;

/// The files a checkpoint's weights are read from.
pub(super) struct WeightFiles {
    /// Each once, in name order.
    pub files: Vec<PathBuf>,
    /// Tensors the index names; empty without an index.
    pub named: Vec<String>,
    /// One line on safetensors files that lie beside them.
    pub unread: Vec<String>,
}

/// The safetensors files of a checkpoint directory.
///
/// # Errors
/// There are none, or the set is not whole.
pub(super) fn weight_files(dir: &Path) -> Result<WeightFiles, ModelError> {
    let single = dir.join(SINGLE);
    let index = dir.join(INDEX);
    let (files, named) = if single.is_file() {
        (vec![single], Vec::new())
    } else if index.is_file() {
        shards(dir, &index)?
    } else {
        let remedy = hints::without_weights(dir);
        return Err(ModelError::MissingFile { place: dir.display().to_string(), file: SINGLE.to_owned(), remedy });
    };
    let others: Vec<String> = hints::names(dir)
        .into_iter()
        .filter(|n| n.ends_with(".safetensors") && !files.contains(&dir.join(n)))
        .collect();
    let unread = if others.is_empty() {
        Vec::new()
    } else {
        let from = if files.len() == 1 { SINGLE } else { INDEX };
        vec![format!("{}: {}: not read, because {from} does not name it", dir.display(), others.join(", "))]
    };
    Ok(WeightFiles { files, named, unread })
}

/// The files and tensors an index names.
fn shards(dir: &Path, index: &Path) -> Result<(Vec<PathBuf>, Vec<String>), ModelError> {
    let read = |e| ModelError::io(index, "read", e);
    if std::fs::metadata(index).map_err(read)?.len() > MAX_INDEX {
        return Err(read(std::io::Error::other(format!("it has more than {MAX_INDEX} bytes; copy it again"))));
    }
    let bytes = std::fs::read(index).map_err(read)?;
    let label = index.display().to_string();
    let map = parse_object(&label, &bytes)?;
    let weight_map = map.get("weight_map").and_then(|m| m.as_object());
    let weight_map = weight_map
        .ok_or_else(|| ModelError::key(&label, "weight_map", "is missing or not an object; copy the index again"))?;
    let mut files = BTreeSet::new();
    for (tensor, file) in weight_map {
        let name = file.as_str().filter(|f| is_plain_file_name(f));
        let name = name.ok_or_else(|| {
            ModelError::key(
                &label,
                format!("weight_map.{tensor}"),
                "must be the name of a .safetensors file in the same directory",
            )
        })?;
        files.insert(name);
    }
    if files.is_empty() {
        return Err(ModelError::key(&label, "weight_map", "names no tensor; copy the index again"));
    }
    let absent: Vec<&str> = files.iter().copied().filter(|name| !dir.join(name).is_file()).collect();
    if let Some(first) = absent.first() {
        let others = if absent.len() > 1 { format!(" and {} more", absent.len() - 1) } else { String::new() };
        let remedy = format!("{INDEX} names it{others}, so copy all {} shards", files.len());
        return Err(ModelError::MissingFile { place: dir.display().to_string(), file: (*first).to_owned(), remedy });
    }
    if let Some(gone) = unnamed(&files) {
        let problem =
            format!("names no tensor of {gone}, a part of the same model; copy the index and all shards again");
        return Err(ModelError::key(&label, "weight_map", problem));
    }
    Ok((files.into_iter().map(|name| dir.join(name)).collect(), weight_map.keys().cloned().collect()))
}

/// A shard that the numbers in the other names promise (`model-00002-of-00003.safetensors`) and that is not among them.
fn unnamed(files: &BTreeSet<&str>) -> Option<String> {
    files.iter().find_map(|name| {
        let (start, end) = name.strip_suffix(".safetensors")?.rsplit_once("-of-")?;
        let (stem, number) = start.rsplit_once('-')?;
        let width = number.len();
        let total = end.parse::<usize>().ok().filter(|&n| n <= MAX_SHARDS)?;
        number.parse::<usize>().ok()?;
        let shard = |i: usize| format!("{stem}-{i:0width$}-of-{end}.safetensors");
        (1..=total).map(shard).find(|expected| !files.contains(expected.as_str()))
    })
}

fn is_plain_file_name(name: &str) -> bool {
    name.ends_with(".safetensors") && !name.contains(['/', '\\', '\0'])
}

/// What a failed header check means, and what to do.
pub(super) fn damage(error: &SafeTensorError, len: usize) -> String {
    let cause = match error {
        SafeTensorError::HeaderTooSmall => format!("is truncated: {len} bytes"),
        SafeTensorError::HeaderTooLarge | SafeTensorError::InvalidHeaderLength => {
            format!("declares a header longer than its {len} bytes or than 100 MB")
        }
        SafeTensorError::InvalidHeader(_) | SafeTensorError::InvalidHeaderDeserialization(_) => {
            "has a header that is not safetensors JSON".to_owned()
        }
        SafeTensorError::MetadataIncompleteBuffer => {
            format!("is truncated or too long: its {len} bytes differ from what the header declares")
        }
        SafeTensorError::InvalidOffset(name) => format!("has overlapping or disordered data offsets at tensor {name}"),
        SafeTensorError::TensorInvalidInfo => "declares a data length that differs from shape × type".to_owned(),
        SafeTensorError::ValidationOverflow => "declares a shape too large to exist".to_owned(),
        other => format!("is damaged ({other})"),
    };
    format!("{cause}; copy the file again")
}

/// The safetensors reader keeps the last of two equal keys; we refuse both.
pub(super) fn reject_duplicate_keys(path: &Path, bytes: &[u8]) -> Result<(), ModelError> {
    let problem = || ModelError::weights(path, "has a header that is not safetensors JSON; copy the file again");
    let length = bytes
        .first_chunk::<8>()
        .map(|b| u64::from_le_bytes(*b))
        .and_then(|n| usize::try_from(n).ok())
        .ok_or_else(problem)?;
    let header = length.checked_add(8).and_then(|end| bytes.get(8..end)).ok_or_else(problem)?;
    let unique = serde_json::from_slice::<UniqueKeys>(header);
    unique.map(|_| ()).map_err(|e| ModelError::weights(path, format!("{e}; keep one copy")))
}

/// Deserialises from an object whose keys are all different, and keeps nothing.
struct UniqueKeys;

impl<'de> Deserialize<'de> for UniqueKeys {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Keys;
        impl<'de> Visitor<'de> for Keys {
            type Value = UniqueKeys;
            fn expecting(&self, f: &mut std::fmt::Formatter) -> std::fmt::Result {
                f.write_str("an object")
            }
            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<UniqueKeys, A::Error> {
                let mut seen = HashSet::new();
                while let Some((key, _)) = map.next_entry::<String, IgnoredAny>()? {
                    if let Some(twice) = seen.replace(key) {
                        return Err(serde::de::Error::custom(format!("tensor {twice} appears twice in the header")));
                    }
                }
                Ok(UniqueKeys)
            }
        }
        deserializer.deserialize_map(Keys)
    }
}
