//! Sliding windows, which the engine does not have: a model is read where its windows can never hide a token, and
//! refused by name elsewhere.

use crate::error::ModelError;
use crate::families::Decoder;
use crate::json::{Object, Value};

/// Tokens a window has if windows are switched on without a size.
const SLIDING_WINDOW: usize = 4096;

/// Refuses a decoder in which a token could fall out of a window: some layer slides, and its window is shorter than the
/// model's positions.
pub(super) fn refuse(c: &Object, decoder: &Decoder, num_layers: usize, max_positions: usize) -> Result<(), ModelError> {
    // Decoders without sliding windows ignore the file's window settings.
    if !decoder.sliding_windows {
        return Ok(());
    }
    let window = match c.boolean("use_sliding_window")?.unwrap_or(false) {
        false => None,
        true if c.has("sliding_window") => c.size_opt("sliding_window", usize::MAX)?,
        true => Some(SLIDING_WINDOW),
    };
    let key = match sliding(c, decoder, num_layers, window.is_some())? {
        None => return Ok(()),
        Some(key) => key,
    };
    match window {
        Some(window) if window >= max_positions => Ok(()),
        Some(window) => Err(c.error(
            key,
            format!(
                "lets layers attend within a sliding window of {window} tokens, which is not supported; if no prompt \
                 with its answer is longer, set max_position_embeddings (now {max_positions}) to {window}, else use a \
                 checkpoint with full attention"
            ),
        )),
        None => Err(c.error(
            key,
            "names sliding layers, but use_sliding_window and sliding_window give them no window; use a checkpoint \
             with full attention",
        )),
    }
}

/// The key by which some layer slides.
fn sliding(c: &Object, decoder: &Decoder, num_layers: usize, window: bool) -> Result<Option<&'static str>, ModelError> {
    let Some(types) = c.get("layer_types") else {
        let default = decoder.defaults.max_window_layers;
        // The first ones attend in full; 0 is none of them.
        let full = match c.get("max_window_layers") {
            None => default,
            Some(value) => value
                .as_u64()
                .and_then(|n| usize::try_from(n).ok())
                .ok_or_else(|| c.error("max_window_layers", "must be a whole number"))?,
        };
        return Ok((window && full < num_layers).then_some("use_sliding_window"));
    };
    let list = types.as_array().filter(|list| list.len() >= num_layers).ok_or_else(|| {
        c.error("layer_types", format!("must be a list with a kind of attention for each of {num_layers} layers"))
    })?;
    let kind = |t: &Value| t.as_str().map(str::to_owned).unwrap_or_else(|| t.to_string());
    let mut used = list.iter().take(num_layers).map(kind);
    if let Some(other) = used.clone().find(|k| !["full_attention", "sliding_attention"].contains(&k.as_str())) {
        let problem = format!("names {other:?}; only \"full_attention\" is supported, use a checkpoint of that kind");
        return Err(c.error("layer_types", problem));
    }
    Ok(used.any(|k| k == "sliding_attention").then_some("layer_types"))
}
