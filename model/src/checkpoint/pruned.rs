//! A contrastive model with only the tokens that a run's captions use.
//! SigLIP 2's 256,000 token embeddings are half of its weights, and its tokenizer takes 400 MB, so workers get neither.

use super::{CONFIG, Checkpoint, TOKENIZER, TOKENIZER_FILES, edit_config};
use crate::config::ModelConfig;
use crate::error::ModelError;
use crate::layout::Layout;
use crate::memo::Memo;
use crate::weights::StoredWeights;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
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

fn replace_tokenizer(files: &BTreeMap<String, Vec<u8>>) -> BTreeMap<String, Vec<u8>> {
    let others = files.iter().filter(|(name, _)| !TOKENIZER_FILES.contains(&name.as_str()));
    let mut files = BTreeMap::from_iter(others.map(|(name, bytes)| (name.clone(), bytes.clone())));
    files.insert(TOKENIZER.into(), NO_TOKENS.into());
    files
}

impl Checkpoint {
    pub(super) fn build_for_captions(side_files: BTreeMap<String, Vec<u8>>, memo: Memo) -> Result<Self, ModelError> {
        let mut model = Self::build(replace_tokenizer(&side_files))?;
        model.processor.remember_captions(memo, model.config.clone(), side_files.clone())?;
        Ok(Self { side_files, ..model })
    }

    /// Opens the weights of a model that was made from side files. `tokens` are those that it was pruned to, if any.
    ///
    /// # Errors
    /// The directory has no such weights.
    pub fn open_weights_in(&self, dir: &Path, tokens: &[u32]) -> Result<StoredWeights, ModelError> {
        if tokens.is_empty() {
            return StoredWeights::open(dir, &self.layout, self.config.tie_word_embeddings);
        }
        let path = dir.join(CONFIG);
        let config = ModelConfig::from_json(&std::fs::read(&path).map_err(|e| ModelError::io(&path, "read", e))?)?;
        if tokens.iter().any(|&token| token as usize >= config.text.vocab_size) {
            return Err(ModelError::key(CONFIG, "vocab_size", "is too small for the captions' tokens"));
        }
        let whole = Arc::new(Layout::from_config(&config));
        Pruned { whole, table: config.spec().embedding.name.clone(), tokens: tokens.into() }.stored(dir)
    }

    /// The same contrastive model, with embeddings for these tokens alone.
    /// Its processor numbers them from 0, and refuses captions with others.
    ///
    /// # Errors
    /// The model is not contrastive, or there are no tokens.
    pub fn pruned_to(self, tokens: BTreeSet<u32>) -> Result<Self, ModelError> {
        let mut files = replace_tokenizer(&self.side_files);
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
