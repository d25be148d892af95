//! The decoder's part of config.json.

use super::rope::Rope;
use super::{MAX_LAYERS, MAX_WIDTH, delta, windows};
use crate::config::TextConfig;
use crate::error::ModelError;
use crate::families::{Bias, Decoder, HeadDim};
use crate::json::Object;

/// Reads the decoder's keys from the root of a flat config or from `text_config`.
pub(super) fn read(c: &Object, decoder: &Decoder) -> Result<TextConfig, ModelError> {
    refuse_variants(c, decoder)?;
    let d = &decoder.defaults;
    let hidden_size = c.size_or("hidden_size", MAX_WIDTH, d.hidden_size)?;
    let num_heads = c.size_or("num_attention_heads", MAX_WIDTH, d.num_heads)?;
    let num_layers = c.size_or("num_hidden_layers", MAX_LAYERS, d.num_layers)?;
    // `null` stands for as many as heads.
    let kv_default = if c.has("num_key_value_heads") { None } else { d.num_kv_heads };
    let num_kv_heads = c.size_opt("num_key_value_heads", MAX_WIDTH)?.or(kv_default).unwrap_or(num_heads);
    let head_dim = head_dim(c, decoder, hidden_size, num_heads)?;
    if !num_heads.is_multiple_of(num_kv_heads) {
        return Err(c.error(
            "num_key_value_heads",
            format!("is {num_kv_heads}; it must divide num_attention_heads {num_heads}"),
        ));
    }
    let max_positions = c.size_or("max_position_embeddings", 1 << 30, d.max_positions)?;
    let rope = Rope::read(c, decoder, head_dim, max_positions)?;
    windows::refuse(c, decoder, num_layers, max_positions)?;
    let attention_bias = decoder.bias == Bias::ByKey && c.boolean("attention_bias")?.unwrap_or(false);
    Ok(TextConfig {
        hidden_size,
        intermediate_size: c.size_or("intermediate_size", MAX_WIDTH, d.intermediate_size)?,
        num_layers,
        num_heads,
        num_kv_heads,
        head_dim,
        vocab_size: c.size_or("vocab_size", MAX_WIDTH, d.vocab_size)?,
        rms_norm_eps: epsilon(c, d.rms_norm_eps)?,
        rope_theta: rope.theta,
        mrope_section: rope.section,
        mrope_interleaved: rope.interleaved,
        rope_scaling: rope.scaling,
        max_positions,
        qkv_bias: attention_bias || decoder.bias == Bias::Qkv,
        o_bias: attention_bias,
        qk_norm: decoder.qk_norm,
        rotary_share: rope.share,
        delta: decoder.hybrid.then(|| delta::read(c, num_layers)).transpose()?,
    })
}

/// Options of these families that would change the arithmetic and that we do not have.
fn refuse_variants(c: &Object, decoder: &Decoder) -> Result<(), ModelError> {
    // Two names of one function.
    if let Some(other) = c.string("hidden_act")?.filter(|act| !["silu", "swish"].contains(act)) {
        return Err(c.error("hidden_act", format!("is {other:?}; these families use \"silu\"")));
    }
    for &key in decoder.refused {
        if c.boolean(key)? == Some(true) {
            return Err(c.error(key, "is true, which is not supported; use a checkpoint without it"));
        }
    }
    if c.boolean("is_causal")? == Some(false) {
        return Err(c.error(
            "is_causal",
            "is false: tokens would see those behind them; only models that write from left to right are supported",
        ));
    }
    Ok(())
}

fn head_dim(c: &Object, decoder: &Decoder, hidden_size: usize, num_heads: usize) -> Result<usize, ModelError> {
    let given = c.size_opt("head_dim", MAX_WIDTH)?;
    let quotient = || match hidden_size.is_multiple_of(num_heads) {
        true => Ok(hidden_size / num_heads),
        false => {
            Err(c.error("num_attention_heads", format!("is {num_heads}; it must divide hidden_size {hidden_size}")))
        }
    };
    let head_dim = match decoder.head_dim {
        HeadDim::Default(size) => given.unwrap_or(size),
        HeadDim::Free => given.map_or_else(quotient, Ok)?,
        HeadDim::Quotient => {
            let own = quotient()?;
            if let Some(other) = given.filter(|&d| d != own) {
                return Err(c.error(
                    "head_dim",
                    format!("is {other}; this family needs hidden_size / num_attention_heads = {own}"),
                ));
            }
            own
        }
    };
    if !head_dim.is_multiple_of(2) {
        let key = if given.is_some() { "head_dim" } else { "num_attention_heads" };
        return Err(c.error(key, format!("gives the odd head size {head_dim}; rotary positions need an even one")));
    }
    if num_heads.saturating_mul(head_dim) > MAX_WIDTH {
        return Err(
            c.error("head_dim", format!("is {head_dim}: {num_heads} such heads are more than {MAX_WIDTH} wide"))
        );
    }
    Ok(head_dim)
}

fn epsilon(c: &Object, default: f64) -> Result<f32, ModelError> {
    let eps = if c.has("rms_norm_eps") { c.positive("rms_norm_eps")? } else { default };
    if eps > 1.0 || (eps as f32) == 0.0 {
        return Err(c.error("rms_norm_eps", format!("is {eps}; it must be a small positive number, such as 1e-6")));
    }
    Ok(eps as f32)
}
