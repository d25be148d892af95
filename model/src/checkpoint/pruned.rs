//! A contrastive model with only the tokens that a run's captions use.
//! SigLIP 2's 256,000 token embeddings are half of its weights, and its tokenizer takes 400 MB, so workers get neither.

use super::{CONFIG, Checkpoint, TOKENIZER, TOKENIZER_FILES, edit_config};
use crate::error::ModelError;
use crate::layout::Layout;
use crate::weights::StoredWeights;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

/// The empty tokenizer that replaces the model's own, since leases carry their captions as token ids.
const NO_TOKENS: &str = r#"{"model": {"type": "BPE", "vocab": {}, "merges": []}}"#;

/// Where a pruned model's weights come from.
#[derive(Debug, Clone)]
pub(super) struct Pruned {
    whole: Arc<Layout>,
    table: String,
    /// Ids in the whole vocabulary, ascending.
    tokens: Arc<[u32]>,
}

impl Pruned {
    pub(super) fn stored(&self, dir: &Path) -> Result<StoredWeights, ModelError> {
        let mut stored = StoredWeights::open(dir, &self.whole, false)?;
        self.whole.get(&self.table).map_or(Ok(()), |table| stored.keep_rows(table, &self.tokens))?;
        Ok(stored)
    }
}

impl Checkpoint {
    /// The same contrastive model, with embeddings for these tokens alone.
    /// Its processor numbers them from 0, and refuses captions with others.
    ///
    /// # Errors
    /// The model is not contrastive, or there are no tokens.
    pub fn pruned_to(self, tokens: BTreeSet<u32>) -> Result<Self, ModelError> {
        let mut files = self.side_files;
        let can_prune = self.processor.is_contrastive() && self.pruned.is_none();
        edit_config(&mut files, |config| match config.get_mut("text_config") {
            Some(Value::Object(text)) if can_prune => {
                text.insert("vocab_size".into(), tokens.len().into());
                Ok(())
            }
            _ => {
                let problem = "only the whole vocabulary of a contrastive model can be pruned";
                Err(ModelError::key(CONFIG, "text_config", problem))
            }
        })?;
        files.retain(|name, _| !TOKENIZER_FILES.contains(&name.as_str()));
        files.insert(TOKENIZER.into(), NO_TOKENS.into());

        let table = self.config.spec().embedding.name.clone();
        let tokens = Arc::<[u32]>::from_iter(tokens);
        Ok(Self {
            processor: self.processor.pruned_to(tokens.clone()),
            dir: self.dir,
            inner_adapters: self.inner_adapters,
            notes: self.notes,
            pruned: Some(Pruned { whole: self.layout, table, tokens }),
            ..Self::build(files)?
        })
    }
}
