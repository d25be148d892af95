//! Reads and checks `config.json`: flat (hub), nested with `rope_scaling` (transformers 4.5x) and nested with
//! `rope_parameters` (5.x).

mod delta;
mod quantized;
mod rope;
mod text;
mod windows;

use super::ModelConfig;
use crate::error::ModelError;
use crate::families::{Family, contrastive};
use crate::json::{Object, parse_object};
use serde_json::Map;

const FILE: &str = "config.json";
const IMAGE_TOKEN: &str = "image_token_id";
/// Bounds on untrusted sizes: generous for any real model, small enough that products of two cannot overflow.
pub(crate) const MAX_WIDTH: usize = 1 << 22;
pub(crate) const MAX_LAYERS: usize = 1 << 10;
/// Elements of all tensors together: far above any real model, far below what overflows.
const MAX_ELEMENTS: u128 = 1 << 42;

impl ModelConfig {
    /// Reads the text of a `config.json`, flat or nested.
    ///
    /// # Errors
    /// Names the key and what it should be: unsupported family, activation or rope, sizes that do not divide, ids
    /// outside the vocabulary.
    pub fn from_json(json: impl AsRef<[u8]>) -> Result<Self, ModelError> {
        let map = parse_object(FILE, json.as_ref())?;
        let root = Object::new(FILE, "", &map);
        let family = family(&root)?;
        quantized::refuse(&root)?;
        let nested = root.object("text_config", "text_config.")?;
        let body = nested.unwrap_or(root);
        quantized::refuse(&body)?;
        let text = match family.tower.as_ref().filter(|_| family.is_contrastive()) {
            Some(tower) => contrastive::read_text(&body, tower)?,
            None => text::read(&body, &family.decoder)?,
        };
        let empty = Map::new();
        let vision = match &family.tower {
            None => None,
            Some(known) => {
                let given = root.object("vision_config", "vision_config.")?;
                let tower = given.unwrap_or(Object::new(FILE, "vision_config.", &empty));
                Some((known.design.read)(&root, &tower, known, &text)?)
            }
        };
        let tokens = family.tower.as_ref().map_or(&[][..], |tower| tower.design.tokens);
        let token = |key: &str| match tokens.iter().find(|(known, _)| *known == key) {
            None => Ok(None),
            Some(&known) => token(&root, known, text.vocab_size),
        };
        // transformers 4.5x writes it into text_config alone.
        let is_tied = |c: &Object| Ok::<_, ModelError>(c.boolean("tie_word_embeddings")?.unwrap_or(false));
        let tied = match family.has_own_processor() {
            true => root.boolean("tie_word_embeddings")?.unwrap_or(true),
            false => !family.is_contrastive() && (is_tied(&root)? || is_tied(&body)?),
        };
        let config = Self {
            family,
            image_token_id: token(IMAGE_TOKEN)?,
            video_token_id: token("video_token_id")?,
            vision_start_token_id: token("vision_start_token_id")?,
            vision_end_token_id: token("vision_end_token_id")?,
            tie_word_embeddings: tied,
            listed: None,
            projector_rank: root.size_opt(super::PROJECTOR_RANK, MAX_WIDTH)?,
            text,
            vision,
        };
        let total = elements(&config);
        if total > MAX_ELEMENTS {
            return Err(root.error(
                "hidden_size",
                format!(
                    "and the other sizes give {total} parameters, more than any real model; take config.json from the \
                     checkpoint's source"
                ),
            ));
        }
        Ok(config)
    }
}

/// Elements of all tensors of a model, without overflow.
fn elements(config: &ModelConfig) -> u128 {
    let product = |shape: &[usize]| shape.iter().fold(1u128, |n, &side| n.saturating_mul(side as u128));
    config.spec().tensors().fold(0, |sum, tensor| sum.saturating_add(product(&tensor.shape)))
}

/// Reads a special token id of a vision-language model.
/// If the key is absent and its default is outside the vocabulary, the model has no such token.
fn token(root: &Object, (key, default): (&str, u32), vocab_size: usize) -> Result<Option<u32>, ModelError> {
    match root.token(key)? {
        Some(id) if id as usize >= vocab_size => {
            Err(root.error(key, format!("is {id}, outside the vocabulary of {vocab_size} tokens")))
        }
        Some(id) => Ok(Some(id)),
        None if (default as usize) < vocab_size => Ok(Some(default)),
        None if key == IMAGE_TOKEN => Err(root.missing(key)),
        None => Ok(None),
    }
}

fn family(root: &Object) -> Result<&'static Family, ModelError> {
    let given = root.string("model_type")?.ok_or_else(|| root.missing("model_type"))?;
    if given == "siglip2" {
        let problem = "is \"siglip2\", the NaFlex variant, which is not supported; use one of a fixed size, such as \
                       google/siglip2-base-patch16-224";
        return Err(root.error("model_type", problem));
    }
    Family::find(given).ok_or_else(|| {
        let problem = format!("is {given:?}, which is not supported; use a checkpoint of one of {}", Family::names());
        root.error("model_type", problem)
    })
}
