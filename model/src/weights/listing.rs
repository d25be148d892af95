//! The tensors in a checkpoint's files, for a family that has no description of its parts.

use super::files::weight_files;
use super::names::{Meaning, meaning};
use crate::families::Family;
use safetensors::{Dtype, SafeTensors};
use std::collections::BTreeMap;
use std::path::Path;

/// Shapes by the family's hub names. `None` if the files cannot be read, in which case opening them reports the reason.
pub(crate) fn list_tensors(dir: &Path, family: &Family) -> Option<BTreeMap<String, Vec<usize>>> {
    let prefixes = [Some(family.decoder.prefix), family.vision_prefix(), Some("lm_head.")];
    let mut listed = BTreeMap::new();
    for path in weight_files(dir).ok()?.files {
        // SAFETY: read-only, as in `Reader::read`.
        let bytes = unsafe { memmap2::Mmap::map(&std::fs::File::open(path).ok()?) }.ok()?;
        // Neither indices nor the layers for speculative decoding are part of the policy.
        for (name, view) in SafeTensors::deserialize(&bytes)
            .ok()?
            .iter()
            .filter(|(n, v)| v.dtype() != Dtype::I64 && !n.starts_with("mtp."))
        {
            let Meaning::Weight(spellings) = meaning(name) else { continue };
            let usual = spellings.into_iter().find(|s| prefixes.iter().flatten().any(|prefix| s.starts_with(prefix)));
            listed.insert(usual.unwrap_or_else(|| name.to_owned()), view.shape().to_vec());
        }
    }
    Some(listed)
}
