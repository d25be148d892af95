//! A contrastive model with only the tokens that a run's captions use.
//! SigLIP 2's 256,000 token embeddings are half of its weights, and its tokenizer takes 400 MB, so workers get neither.

use super::{CONFIG, Checkpoint};
use crate::error::ModelError;
use crate::json::{parse_object, to_text};
use crate::layout::Layout;
use crate::weights::StoredWeights;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

/// A tokenizer's files, and the empty tokenizer that replaces them, since leases carry their captions as token ids.
const TOKENIZER: [&str; 6] = [
    "tokenizer.json",
    "tokenizer_config.json",
    "special_tokens_map.json",
    "added_tokens.json",
    "vocab.json",
    "merges.txt",
];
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
        let mut config = parse_object(CONFIG, files.get(CONFIG).map(Vec::as_slice).unwrap_or_default())?;
        let text = config.get_mut("text_config").and_then(|text| text.as_object_mut());
        let text = text.filter(|_| self.processor.is_contrastive() && self.pruned.is_none());
        let problem = "only the whole vocabulary of a contrastive model can be pruned";
        text.ok_or_else(|| ModelError::key(CONFIG, "text_config", problem))?
            .insert("vocab_size".into(), tokens.len().into());
        files.retain(|name, _| !TOKENIZER.contains(&name.as_str()));
        files.extend([(CONFIG.into(), to_text(&config).into()), (TOKENIZER[0].into(), NO_TOKENS.into())]);
        let table = self.config.spec().embedding.name.clone();
        let tokens = Arc::<[u32]>::from_iter(tokens);
        Ok(Self {
            processor: self.processor.pruned_to(tokens.clone()),
            dir: self.dir,
            notes: self.notes,
            pruned: Some(Pruned { whole: self.layout, table, tokens }),
            ..Self::build(files)?
        })
    }
}
