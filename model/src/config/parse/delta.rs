//! The Gated DeltaNet layers of a hybrid decoder in config.json.

use super::MAX_LAYERS;
use crate::config::DeltaConfig;
use crate::error::ModelError;
use crate::json::Object;

/// Of the number of heads and of their size.
const MAX_HEAD: usize = 1 << 11;
const LINEAR: &str = "linear_attention";
const FULL: &str = "full_attention";

pub(super) fn read(c: &Object, num_layers: usize) -> Result<DeltaConfig, ModelError> {
    let key_heads = c.size_or("linear_num_key_heads", MAX_HEAD, 16)?;
    let value_heads = c.size_or("linear_num_value_heads", MAX_HEAD, 32)?;
    if !value_heads.is_multiple_of(key_heads) {
        return Err(c.error(
            "linear_num_key_heads",
            format!("is {key_heads}; it must divide linear_num_value_heads {value_heads}"),
        ));
    }
    Ok(DeltaConfig {
        layers: layers(c, num_layers)?,
        key_heads,
        value_heads,
        key_dim: c.size_or("linear_key_head_dim", MAX_HEAD, 128)?,
        value_dim: c.size_or("linear_value_head_dim", MAX_HEAD, 128)?,
        kernel: c.size_or("linear_conv_kernel_dim", 64, 4)?,
    })
}

fn layers(c: &Object, n: usize) -> Result<Vec<usize>, ModelError> {
    let Some(types) = c.get("layer_types") else {
        let every = c.size_or("full_attention_interval", MAX_LAYERS, 4)?;
        return Ok((0..n).filter(|i| !(i + 1).is_multiple_of(every)).collect());
    };
    match types.as_array().filter(|list| list.len() >= n && list.iter().all(|kind| kind == LINEAR || kind == FULL)) {
        Some(list) => Ok((0..n).filter(|&i| list[i] == LINEAR).collect()),
        None => Err(c.error("layer_types", format!("must list {LINEAR:?} or {FULL:?} for each of {n} layers"))),
    }
}
