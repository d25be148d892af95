//! Maps safetensors files one after another, validates their headers, and finally reports missing tensors.
//! Does not check the values.

use super::SaveDtype;
use super::files::{damage, reject_duplicate_keys};
use super::names::{Meaning, meaning};
use super::raw::RawTensor;
use super::stored::{Found, StoredWeights};
use crate::error::ModelError;
use crate::json::not_the_file;
use memmap2::Mmap;
use safetensors::tensor::{Dtype, SafeTensors, TensorView};
use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;

/// Names a message lists.
const SHOWN: usize = 3;
/// The name under which the output matrix is stored when a tied model's files contain one.
const HEAD: &str = "lm_head.weight";

/// The layout's name and shape for a tensor with one of these names.
pub(super) type ShapeLookup<'f, 'l> = dyn Fn(&[String]) -> Option<(String, &'l [usize])> + 'f;

/// Files being mapped, with what was seen so far.
pub(super) struct Reader {
    stored: StoredWeights,
    unexpected: Vec<String>,
    /// All tensor names of the files.
    held: BTreeSet<String>,
}

impl Reader {
    pub fn new(location: &Path) -> Self {
        let stored = StoredWeights { location: location.to_path_buf(), ..StoredWeights::default() };
        Self { stored, unexpected: Vec::new(), held: BTreeSet::new() }
    }

    pub fn read<'l>(
        &mut self,
        path: &Path,
        meaning: impl Fn(&str) -> Meaning,
        shape: &ShapeLookup<'_, 'l>,
    ) -> Result<(), ModelError> {
        let file = File::open(path).map_err(|e| ModelError::io(path, "open", e))?;
        // SAFETY: the mapping is read-only. A writer that truncates the file meanwhile would end the process with
        // SIGBUS; our own writers replace files by rename and never change one in place.
        let bytes = unsafe { Mmap::map(&file) }.map_err(|e| ModelError::io(path, "map", e))?;
        if let Some(what) = not_the_file(bytes.get(..64.min(bytes.len())).unwrap_or_default()) {
            return Err(ModelError::weights(path, what));
        }
        let tensors =
            SafeTensors::deserialize(&bytes).map_err(|e| ModelError::weights(path, damage(&e, bytes.len())))?;
        reject_duplicate_keys(path, &bytes)?;
        // In the order of names, so that the same damage always gives the same error.
        let mut tensors: Vec<(&str, TensorView)> = tensors.iter().collect();
        tensors.sort_by_key(|(name, _)| *name);
        for (name, view) in tensors {
            self.held.insert(name.to_owned());
            let Meaning::Weight(names) = meaning(name) else { continue };
            match shape(&names) {
                Some((hub, expected)) => self.take(path, hub, expected, &view, &bytes)?,
                None => self.unexpected.push(name.to_owned()),
            }
        }
        self.stored.files.push((path.to_path_buf(), bytes));
        Ok(())
    }

    /// Whether every tensor an index names lies in some file: else a shard is another's, or was cut.
    pub fn holds_all_of(&self, named: &[String]) -> Result<(), ModelError> {
        let weight = |name: &&String| matches!(meaning(name), Meaning::Weight(_));
        let gone: Vec<&String> = named.iter().filter(weight).filter(|n| !self.held.contains(*n)).collect();
        if gone.is_empty() {
            return Ok(());
        }
        Err(ModelError::weights(
            &self.stored.location,
            format!("its index names {}, which no shard holds; copy all shards and the index again", list(&gone)),
        ))
    }

    /// Makes the output matrix the embedding where that is the only one of the two; otherwise it is a second copy.
    pub fn tie(&mut self, embedding: &str) {
        if let Some(head) = self.stored.found.remove(HEAD) {
            self.stored.found.entry(embedding.to_owned()).or_insert(head);
        }
    }

    /// What was found, however much of it.
    pub fn into_stored(self) -> StoredWeights {
        self.stored
    }

    fn take(
        &mut self,
        path: &Path,
        name: String,
        expected: &[usize],
        view: &TensorView,
        file: &[u8],
    ) -> Result<(), ModelError> {
        let error = |problem: String| Err(ModelError::weights(path, format!("tensor {name} {problem}")));
        if view.shape() != expected {
            return error(format!(
                "has shape {:?} but config.json gives {expected:?}; weights and config.json belong to different models",
                view.shape()
            ));
        }
        let dtype = match view.dtype() {
            Dtype::F32 => SaveDtype::F32,
            Dtype::F16 => SaveDtype::F16,
            Dtype::BF16 => SaveDtype::Bf16,
            other => return error(format!("has type {other:?}; only F32, F16 and BF16 are read")),
        };
        if let Some(earlier) = self.stored.found.get(&name) {
            let first = self.stored.files.get(earlier.file).map_or(file, |(_, map)| map).get(earlier.bytes.clone());
            let same = first.is_some_and(|bytes| {
                RawTensor::new(earlier.dtype, bytes).same_values(&RawTensor::new(dtype, view.data()))
            });
            return if same { Ok(()) } else { error("appears twice with different values; keep one copy".to_owned()) };
        }
        let start = view.data().as_ptr() as usize - file.as_ptr() as usize;
        let bytes = start..start + view.data().len();
        self.stored.found.insert(name, Found { file: self.stored.files.len(), bytes, dtype });
        Ok(())
    }

    /// # Errors
    /// Tensors are missing, or, where the file must be `exact`, there are others.
    pub fn finish(
        self,
        expected: impl Iterator<Item = String>,
        exact: bool,
        notes: Vec<String>,
    ) -> Result<StoredWeights, ModelError> {
        let Self { mut stored, mut unexpected, .. } = self;
        let mut missing: Vec<String> = expected.filter(|n| !stored.found.contains_key(n)).collect();
        missing.sort_unstable();
        unexpected.sort_unstable();
        if missing.is_empty() && (unexpected.is_empty() || !exact) {
            stored.notes = notes;
            if !unexpected.is_empty() {
                let names = list(&unexpected.iter().collect::<Vec<_>>());
                stored.notes.push(format!(
                    "{}: {names}: no part of this model, not read, not trained and not exported",
                    stored.location.display()
                ));
            }
            return Ok(stored);
        }
        let mut parts = Vec::new();
        for (what, names) in [("missing", &missing), ("unexpected", &unexpected)] {
            if !names.is_empty() {
                let more = if names.len() > SHOWN { ", …" } else { "" };
                let shown: Vec<&str> = names.iter().take(SHOWN).map(String::as_str).collect();
                parts.push(format!("{} {what} ({}{more})", names.len(), shown.join(", ")));
            }
        }
        let wrapped = WRAPPERS.iter().find(|(mark, _)| {
            !missing.is_empty()
                && unexpected.iter().any(|name| name.starts_with(mark) || name.contains(&format!(".{mark}")))
        });
        let cause = wrapped.map_or_else(
            || "weights and config.json belong to different models".to_owned(),
            |(mark, remedy)| format!("their names have `{mark}` from {remedy}"),
        );
        Err(ModelError::weights(&stored.location, format!("tensors {}; {cause}", parts.join(" and "))))
    }
}

/// What a wrapper adds to the names of a model's tensors, and how to save the model without it.
const WRAPPERS: [(&str, &str); 6] = [
    ("base_model.model.", "PEFT; save model.merge_and_unload() instead"),
    ("base_layer.", "PEFT; save model.merge_and_unload() instead"),
    ("_orig_mod.", "torch.compile; save model._orig_mod instead, or remove that part of the names"),
    ("_fsdp_wrapped_module.", "FSDP; save the unwrapped model instead, or remove that part of the names"),
    ("_checkpoint_wrapped_module.", "activation checkpointing; remove that part of the names"),
    ("module.", "DistributedDataParallel; save model.module instead, or remove that part of the names"),
];

/// `tensor a`, or `3 tensors (a, b, …)`.
fn list(names: &[&String]) -> String {
    match names {
        [one] => format!("tensor {one}"),
        _ => {
            let shown: Vec<&str> = names.iter().take(SHOWN).map(|n| n.as_str()).collect();
            format!("{} tensors ({}{})", names.len(), shown.join(", "), if names.len() > SHOWN { ", …" } else { "" })
        }
    }
}
