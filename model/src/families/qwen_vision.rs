//! The vision tower that the Qwen-VL families share: its keys in config.json, and its parts.
//! Each family's [`Tower`] describes the differences.

use super::vision::{MAX_MERGE, MAX_PATCH, activation};
use super::{Activation, Tower, TowerDefaults, VisionDesign};
use crate::config::{MAX_LAYERS, MAX_WIDTH, TextConfig, VisionConfig};
use crate::error::ModelError;
use crate::json::Object;
use crate::spec::{Attention, Encoder, ImageLayout, Layer, Linear, Step, Tensor, VisionSpec};

pub(super) const DESIGN: VisionDesign = VisionDesign {
    name: "qwen_vl",
    read,
    describe,
    tokens: &[
        ("image_token_id", 151_655),
        ("video_token_id", 151_656),
        ("vision_start_token_id", 151_652),
        ("vision_end_token_id", 151_653),
    ],
    decoder_module: "model.language_model.",
    content_as_parts: false,
};

fn describe(v: &VisionConfig) -> VisionSpec {
    let width = v.hidden_size;
    let rows = v.num_position_embeddings;
    let layer = |at: String| Layer {
        norms: ["norm1", "norm2"].map(|name| v.norm(&format!("{at}.{name}"), width)),
        attention: Attention::bidirectional(
            v.linear(&format!("{at}.attn.qkv"), 3 * width, width),
            v.linear(&format!("{at}.attn.proj"), width, width),
            v.num_heads,
        ),
        mlp: v.mlp(&at),
        scales: None,
    };
    let kernel = [width, v.in_channels, v.temporal_patch_size, v.patch_size, v.patch_size];
    let deep = |(j, &block)| (block, merger(v, &format!("deepstack_merger_list.{j}"), false));
    VisionSpec {
        images: ImageLayout::Dynamic,
        encoder: Encoder {
            patch: Linear::new(&v.module("patch_embed.proj"), &kernel, v.tower.patch_bias),
            class_token: None,
            positions: (rows > 0).then(|| Tensor::weight(&v.module("pos_embed"), &[rows, width])),
            rope_theta: Some(v.rope_theta),
            layers: (0..v.depth).map(|i| layer(format!("blocks.{i}"))).collect(),
        },
        projector: merger(v, "merger", true),
        deepstack: v.deepstack_blocks.iter().enumerate().map(deep).collect(),
    }
}

/// A norm, before or after the shuffle, and a two-layer MLP.
fn merger(v: &VisionConfig, at: &str, norm_first: bool) -> Vec<Step> {
    let (norm, [first, second]) = v.tower.merger;
    let merged = v.merged_size();
    let norm = |width| Step::Norm(v.norm(&format!("{at}.{norm}"), width));
    let linear = |name, n_out| Step::Linear(v.linear(&format!("{at}.{name}"), n_out, merged));
    let [a, b] = if norm_first { [norm(v.hidden_size), Step::Shuffle] } else { [Step::Shuffle, norm(merged)] };
    vec![a, b, linear(first, merged), Step::Act(Activation::Gelu), linear(second, v.out_hidden_size)]
}

/// Widths whose keys differ between the towers.
struct Widths {
    hidden: usize,
    intermediate: usize,
    out: usize,
}

/// Reads `vision_config`; keys it does not have are the defaults of transformers.
fn read(_: &Object, c: &Object, tower: &'static Tower, text: &TextConfig) -> Result<VisionConfig, ModelError> {
    let d = &tower.defaults;
    // `in_chans` of published files is read by no module.
    let in_channels = c.size_or("in_channels", 16, d.in_channels)?;
    let rope_theta = match c.object("rope_parameters", "vision_config.rope_parameters.")? {
        Some(p) if p.get("rope_theta").is_some() => p.positive("rope_theta")?,
        _ => 10_000.0,
    };
    let widths = widths(c, tower)?;
    let depth = c.size_or(either(c, "depth", "num_hidden_layers"), MAX_LAYERS, d.depth)?;
    let (window_size, full_attention_blocks) = match tower.windows {
        true => (
            c.size_or("window_size", 1 << 20, d.window_size)?,
            list_or(c, "fullatt_block_indexes", d.full_attention_blocks)?,
        ),
        false => (0, (0..depth).collect()),
    };
    let num_position_embeddings = match tower.learned_positions {
        true => c.size_or("num_position_embeddings", MAX_WIDTH, d.num_position_embeddings)?,
        false => 0,
    };
    let deepstack_blocks = match tower.deepstack {
        true => list_or(c, "deepstack_visual_indexes", d.deepstack_blocks)?,
        false => Vec::new(),
    };
    let vision = VisionConfig {
        tower,
        activation: activation(c, tower)?,
        depth,
        hidden_size: widths.hidden,
        intermediate_size: widths.intermediate,
        num_heads: c.size_or(either(c, "num_heads", "num_attention_heads"), MAX_WIDTH, d.num_heads)?,
        in_channels,
        out_hidden_size: widths.out,
        patch_size: c.size_or("patch_size", MAX_PATCH, d.patch_size)?,
        temporal_patch_size: c.size_or("temporal_patch_size", MAX_MERGE, d.temporal_patch_size)?,
        spatial_merge_size: c.size_or("spatial_merge_size", MAX_MERGE, d.spatial_merge_size)?,
        window_size,
        full_attention_blocks,
        deepstack_blocks,
        num_position_embeddings,
        // Fixed in the published modules, not a key of the file.
        norm_eps: 1e-6,
        rope_theta,
    };
    check(c, &vision, text)?;
    Ok(vision)
}

/// A key, or the other name transformers takes for it where only that is written.
fn either<'a>(c: &Object, key: &'a str, other: &'a str) -> &'a str {
    if !c.has(key) && c.has(other) { other } else { key }
}

fn list_or(c: &Object, key: &str, default: &[usize]) -> Result<Vec<usize>, ModelError> {
    match c.list(key)? {
        Some(list) => Ok(list),
        None if c.has(key) => Err(c.missing(key)),
        None => Ok(default.to_vec()),
    }
}

/// Qwen2-VL calls the tower's width `embed_dim` and the decoder's `hidden_size`.
fn widths(c: &Object, tower: &Tower) -> Result<Widths, ModelError> {
    let d: &TowerDefaults = &tower.defaults;
    if !tower.embed_dim {
        return Ok(Widths {
            hidden: c.size_or("hidden_size", MAX_WIDTH, d.width)?,
            intermediate: c.size_or("intermediate_size", MAX_WIDTH, d.intermediate_size)?,
            out: c.size_or("out_hidden_size", MAX_WIDTH, d.out_hidden_size)?,
        });
    }
    let hidden = c.size_or("embed_dim", MAX_WIDTH, d.width)?;
    let ratio = match c.get("mlp_ratio") {
        Some(_) => c.positive("mlp_ratio")?,
        None => 4.0,
    };
    // As the reference: int(embed_dim * mlp_ratio).
    let intermediate = (hidden as f64 * ratio) as usize;
    if !(1..=MAX_WIDTH).contains(&intermediate) {
        return Err(c.error("mlp_ratio", format!("is {ratio}; embed_dim × mlp_ratio must be from 1 to {MAX_WIDTH}")));
    }
    Ok(Widths { hidden, intermediate, out: c.size_or("hidden_size", MAX_WIDTH, d.out_hidden_size)? })
}

/// Checks what all towers have in common, then what some have.
fn check(c: &Object, v: &VisionConfig, text: &TextConfig) -> Result<(), ModelError> {
    v.check_encoder(c, "num_heads", "in_channels")?;
    if v.out_hidden_size != text.hidden_size {
        let key = if v.tower.embed_dim { "hidden_size" } else { "out_hidden_size" };
        let given = if c.has(key) { "" } else { " by default" };
        let problem =
            format!("is {}{given}; it must equal the text hidden_size {}", v.out_hidden_size, text.hidden_size);
        return Err(c.error(key, problem));
    }
    if v.merged_size() > MAX_WIDTH {
        return Err(c.error(
            "spatial_merge_size",
            format!("is {}; merged cells would be {} wide", v.spatial_merge_size, v.merged_size()),
        ));
    }
    if v.tower.windows {
        check_windows(c, v)?;
    }
    check_positions_and_deepstack(c, v, text)
}

fn check_windows(c: &Object, v: &VisionConfig) -> Result<(), ModelError> {
    let merged = v.patch_size * v.spatial_merge_size;
    if v.window_size < merged || !v.window_size.is_multiple_of(merged) {
        return Err(c.error(
            "window_size",
            format!("is {}; it must be a multiple of patch_size × spatial_merge_size = {merged}", v.window_size),
        ));
    }
    if let Some(block) = v.full_attention_blocks.iter().find(|&&b| b >= v.depth) {
        return Err(c.error("fullatt_block_indexes", format!("names block {block}; there are only {}", v.depth)));
    }
    Ok(())
}

fn check_positions_and_deepstack(c: &Object, v: &VisionConfig, text: &TextConfig) -> Result<(), ModelError> {
    let side = v.position_grid();
    if side * side != v.num_position_embeddings {
        return Err(c.error(
            "num_position_embeddings",
            format!("is {}; it must be a square number", v.num_position_embeddings),
        ));
    }
    let blocks = &v.deepstack_blocks;
    if let Some(block) = blocks.iter().find(|&&b| b >= v.depth) {
        return Err(c.error("deepstack_visual_indexes", format!("names block {block}; there are only {}", v.depth)));
    }
    if blocks.iter().enumerate().any(|(i, b)| blocks[..i].contains(b)) || !blocks.is_sorted() {
        return Err(c.error("deepstack_visual_indexes", format!("is {blocks:?}; each block once, ascending")));
    }
    if blocks.len() > text.num_layers {
        return Err(c.error(
            "deepstack_visual_indexes",
            format!("has {} blocks, but only {} decoder layers can take their features", blocks.len(), text.num_layers),
        ));
    }
    Ok(())
}
