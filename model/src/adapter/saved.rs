//! Reads an adapter that [`save_adapter`](super::save_adapter) has written, and merges it into its base model.

use super::{CONFIG, WEIGHTS, add, module, name_in_python};
use crate::checkpoint::Checkpoint;
use crate::error::ModelError;
use crate::layout::Entry;
use safetensors::tensor::TensorView;
use safetensors::{Dtype, SafeTensors};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

#[derive(Debug, Deserialize)]
pub struct SavedAdapter {
    /// Where its user finds the model that it belongs to.
    #[serde(rename = "base_model_name_or_path")]
    pub base: String,
    #[serde(rename = "r")]
    rank: usize,
    #[serde(rename = "lora_alpha")]
    alpha: f32,
    #[serde(default)]
    use_rslora: bool,
    #[serde(skip)]
    file: PathBuf,
}

/// The tensors that have not been used yet, by their names in the Python model.
type Tensors<'a> = BTreeMap<String, TensorView<'a>>;

impl SavedAdapter {
    pub fn is_in(dir: &Path) -> bool {
        dir.join(CONFIG).is_file()
    }

    /// # Errors
    /// Its configuration is missing or damaged.
    pub fn open(dir: &Path) -> Result<Self, ModelError> {
        let path = dir.join(CONFIG);
        let parsed = std::fs::read(&path).and_then(|json| Ok(serde_json::from_slice(&json)?));
        let adapter: Self = parsed.map_err(|error| ModelError::io(&path, "read", error))?;
        if adapter.use_rslora {
            return Err(ModelError::key(
                CONFIG,
                "use_rslora",
                "is set, which Quorum never does; merge this adapter with PEFT",
            ));
        }
        Ok(Self { file: dir.join(WEIGHTS), ..adapter })
    }

    /// The weights of `base` with this adapter, bitwise as [`merged`](super::merged) gives them for its run.
    ///
    /// # Errors
    /// A file is damaged, or a tensor belongs to no part of `base`.
    pub fn merge_into(&self, base: &Checkpoint) -> Result<Vec<f32>, ModelError> {
        let bytes = std::fs::read(&self.file).map_err(|error| ModelError::io(&self.file, "read", error))?;
        let stored = SafeTensors::deserialize(&bytes).map_err(|e| ModelError::weights(&self.file, e.to_string()))?;
        let shorten = |name: String| name.trim_start_matches("base_model.model.").to_owned();
        let mut tensors = Tensors::from_iter(stored.tensors().into_iter().map(|(name, view)| (shorten(name), view)));

        let mut weights = base.load_weights()?;
        for entry in base.layout.entries() {
            let values = &mut weights[entry.range.clone()];
            if let Some(whole) = take(&mut tensors, &name_in_python(&entry.name), &entry.shape) {
                values.copy_from_slice(&whole);
            } else if let Some([a, b]) = self.take_pair(&mut tensors, base, entry) {
                add(values, self.rank, self.alpha / self.rank as f32, &a, &b);
            }
        }
        match tensors.keys().next() {
            Some(name) => Err(ModelError::weights(&self.file, format!("{name} fits no part of {}", self.base))),
            None => Ok(weights),
        }
    }

    /// The matrices A and B of a weight, if it has both.
    fn take_pair(&self, tensors: &mut Tensors, base: &Checkpoint, entry: &Entry) -> Option<[Vec<f32>; 2]> {
        let [outputs, inputs] = entry.shape[..] else { return None };
        let name = module(base, entry.name.strip_suffix(".weight")?);
        let b = format!("{name}.lora_B.weight");
        if self.rank == 0 || !tensors.contains_key(&b) {
            return None;
        }
        let a = take(tensors, &format!("{name}.lora_A.weight"), &[self.rank, inputs])?;
        Some([a, take(tensors, &b, &[outputs, self.rank])?])
    }
}

/// Removes a tensor of this name and shape, and returns its values.
fn take(tensors: &mut Tensors, name: &str, shape: &[usize]) -> Option<Vec<f32>> {
    tensors.get(name).filter(|tensor| tensor.shape() == shape && tensor.dtype() == Dtype::F32)?;
    let tensor = tensors.remove(name)?;
    let (values, _) = tensor.data().as_chunks();
    Some(values.iter().copied().map(f32::from_le_bytes).collect())
}
