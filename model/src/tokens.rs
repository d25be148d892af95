//! Tokenizer and the roles of its special tokens. Not the chat template, and no image expansion.

mod literal;
mod responses;
mod roles;

pub use responses::SpannedTokens;

use crate::config::ModelConfig;
use crate::error::ModelError;
use crate::json::not_the_file;
use literal::LiteralEncoder;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use tokenizers::{AddedToken, Tokenizer};

/// Text ↔ ids. Clones share the vocabulary.
#[derive(Clone)]
pub struct TextTokenizer {
    inner: Arc<Tokenizer>,
    stop: Vec<u32>,
    forbidden: Vec<u32>,
    /// Those of them that the side files or their names give a role.
    forbidden_by_role: Vec<u32>,
    /// `bos_token`, `eos_token`, … of tokenizer_config.json, as templates see them.
    named: serde_json::Map<String, Value>,
    /// Special tokens, by id.
    specials: Arc<Vec<(u32, AddedToken)>>,
    /// Made when the first text needs it.
    literal: Arc<OnceLock<LiteralEncoder>>,
    /// Rows of the model's embedding.
    vocab_size: usize,
    notes: Vec<String>,
}

impl std::fmt::Debug for TextTokenizer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TextTokenizer")
            .field("stop", &self.stop)
            .field("forbidden", &self.forbidden.len())
            .finish_non_exhaustive()
    }
}

impl TextTokenizer {
    /// Reads tokenizer.json and, where present, tokenizer_config.json, special_tokens_map.json and
    /// generation_config.json.
    ///
    /// # Errors
    /// A damaged file, a vocabulary larger than the model's (tokens added to it may be: they cannot be used), or no
    /// stop token.
    pub(crate) fn from_files(files: &BTreeMap<String, Vec<u8>>, config: &ModelConfig) -> Result<Self, ModelError> {
        let bytes = files.get("tokenizer.json").ok_or_else(|| ModelError::MissingFile {
            place: "checkpoint".to_owned(),
            file: "tokenizer.json".to_owned(),
            remedy: "write one with AutoTokenizer.from_pretrained(…).save_pretrained(…)".to_owned(),
        })?;
        let inner = read(bytes)?;
        let vocab_size = config.text.vocab_size;
        let largest = inner.get_vocab(false).into_values().max().unwrap_or(0);
        if largest as usize >= vocab_size {
            return Err(ModelError::Tokenizer(format!(
                "its id {largest} is outside vocab_size {vocab_size} of config.json; the files belong to different \
                 models"
            )));
        }
        let named = roles::named_tokens(files)?;
        let eos = named.get("eos_token").and_then(Value::as_str).and_then(|t| inner.token_to_id(t));
        let mut stop = Vec::new();
        let mut forbidden_by_role = Vec::new();
        if !config.family.is_contrastive() {
            stop = roles::stop_tokens(files, eos.filter(|&id| (id as usize) < vocab_size), vocab_size)?;
            forbidden_by_role = roles::forbidden_tokens(config, &inner, &named, &stop);
        }
        let mut specials: Vec<(u32, AddedToken)> =
            inner.get_added_tokens_decoder().into_iter().filter(|(_, t)| t.special).collect();
        specials.sort_by_key(|(id, _)| *id);
        // Until a template shows which special tokens are markup, none is sampled.
        let special_ids =
            specials.iter().map(|(id, _)| *id).filter(|id| (*id as usize) < vocab_size && !stop.contains(id));
        let forbidden = BTreeSet::from_iter(special_ids.chain(forbidden_by_role.iter().copied()));
        let notes = beyond(&inner, vocab_size);
        let inner = Arc::new(inner);
        let specials = Arc::new(specials);
        Ok(Self {
            inner,
            stop,
            forbidden: Vec::from_iter(forbidden),
            forbidden_by_role,
            named,
            specials,
            literal: Arc::default(),
            vocab_size,
            notes,
        })
    }

    /// What is worth knowing and stops nothing, one line each.
    pub(crate) fn notes(&self) -> &[String] {
        &self.notes
    }

    /// The ids, if the model has a row for each.
    fn checked(&self, ids: Vec<u32>) -> Result<Vec<u32>, ModelError> {
        match ids.iter().find(|&&id| id as usize >= self.vocab_size) {
            None => Ok(ids),
            Some(&id) => {
                let token = self.inner.id_to_token(id).unwrap_or_default();
                let rows = self.vocab_size;
                let problem =
                    format!("it holds {token:?}, token {id}, but the model has {rows} only; remove it from the text");
                Err(ModelError::Prompt(problem))
            }
        }
    }

    /// Ids of `text`. Special tokens written out in it become their ids, as in the reference; none are added.
    ///
    /// # Errors
    /// The tokenizer cannot represent the text.
    pub fn encode(&self, text: &str) -> Result<Vec<u32>, ModelError> {
        self.encode_with(text, false)
    }

    /// The same, `framed` by the tokens that the tokenizer puts around every text, or not.
    pub(crate) fn encode_with(&self, text: &str, framed: bool) -> Result<Vec<u32>, ModelError> {
        let encoding = self.inner.encode(text, framed).map_err(|e| ModelError::Tokenizer(e.to_string()))?;
        self.checked(encoding.get_ids().to_vec())
    }

    /// The most tokens that `text` can have. `None` if only encoding shows whether the model has a row for each.
    pub(crate) fn bound_tokens(&self, text: &str) -> Option<usize> {
        // Each token stands for a byte or more, but for a leading space. Normalising may triple what is not ASCII.
        let other_bytes = if text.is_ascii() { 0 } else { text.bytes().filter(|byte| !byte.is_ascii()).count() };
        self.notes.is_empty().then_some(1 + text.len() + 2 * other_bytes)
    }

    /// How often `text` spells this token.
    pub(crate) fn count_spellings(&self, token: u32, text: &str) -> usize {
        self.inner.id_to_token(token).map_or(0, |spelling| text.matches(&spelling).count())
    }

    /// The bytes of `text` that each token of [`Self::encode`] stands for.
    pub(crate) fn token_ranges(&self, text: &str) -> Result<Vec<std::ops::Range<usize>>, ModelError> {
        let encoding = self.inner.encode(text, false).map_err(|e| ModelError::Tokenizer(e.to_string()))?;
        Ok(encoding.get_offsets().iter().map(|&(start, end)| start..end).collect())
    }

    /// Ids of a conversation that `render` turns into text.
    /// Special tokens spelled out in the messages stay ordinary text, apart from the assistant's markup. Those that
    /// `render` itself writes are special.
    ///
    /// # Errors
    /// `render` fails, or the tokenizer cannot represent the text.
    pub(crate) fn encode_conversation(
        &self,
        messages: &Value,
        render: impl Fn(&Value) -> Result<String, ModelError>,
    ) -> Result<Vec<u32>, ModelError> {
        let spellings: Vec<String> = self.specials.iter().map(|(_, t)| t.content.clone()).collect();
        let Some(shielded) = literal::shield(messages, &spellings, &self.list_control_spellings())? else {
            return self.encode(&render(messages)?);
        };
        self.checked(self.make_literal_encoder()?.encode(&render(&shielded)?)?)
    }

    fn make_literal_encoder(&self) -> Result<&LiteralEncoder, ModelError> {
        if let Some(encoder) = self.literal.get() {
            return Ok(encoder);
        }
        let made = LiteralEncoder::new(&self.inner, &self.specials)?;
        Ok(self.literal.get_or_init(|| made))
    }

    /// Text of `ids`; invalid UTF-8 becomes U+FFFD.
    ///
    /// # Errors
    /// The tokenizer's decoder fails.
    pub fn decode(&self, ids: &[u32], skip_special: bool) -> Result<String, ModelError> {
        self.inner.decode(ids, skip_special).map_err(|e| ModelError::Tokenizer(e.to_string()))
    }

    /// The id of a token written exactly so.
    pub fn id(&self, token: &str) -> Option<u32> {
        self.inner.token_to_id(token)
    }

    /// Ids that end a completion, the first being the one training data is ended with.
    pub fn stop(&self) -> &[u32] {
        &self.stop
    }

    /// Ids that are never sampled, ascending.
    pub fn forbidden(&self) -> &[u32] {
        &self.forbidden
    }

    pub(crate) fn named(&self) -> &serde_json::Map<String, Value> {
        &self.named
    }
}

/// One line on added tokens for which the model has no row, as after `add_special_tokens` without
/// `resize_token_embeddings`.
fn beyond(tokenizer: &Tokenizer, vocab_size: usize) -> Vec<String> {
    let added = tokenizer.get_added_tokens_decoder();
    let mut names: Vec<(u32, &str)> =
        added.iter().filter(|(id, _)| **id as usize >= vocab_size).map(|(id, t)| (*id, t.content.as_str())).collect();
    names.sort_unstable();
    let Some((_, first)) = names.first() else { return Vec::new() };
    let more = if names.len() > 1 { format!(" and {} more", names.len() - 1) } else { String::new() };
    vec![format!(
        "tokenizer: the model has no row for {first:?}{more} (vocab_size {vocab_size}): prompts that hold it are \
         refused"
    )]
}

/// Parses tokenizer.json; some damaged files make the parser panic, which becomes an error too.
fn read(bytes: &[u8]) -> Result<Tokenizer, ModelError> {
    let broken = |e: String| ModelError::Tokenizer(format!("tokenizer.json cannot be read: {e}; copy it again"));
    if let Some(what) = not_the_file(bytes) {
        return Err(ModelError::Tokenizer(format!("tokenizer.json cannot be read: {what}")));
    }
    let parsed = std::panic::catch_unwind(|| Tokenizer::from_bytes(bytes).map_err(|e| e.to_string()));
    let mut inner = parsed.map_err(|_| broken("it is inconsistent".to_owned()))?.map_err(broken)?;
    // Settings of some saved tokenizers that would cut or pad prompts in silence.
    inner.with_truncation(None).map_err(|e| broken(e.to_string()))?;
    inner.with_padding(None);
    Ok(inner)
}
