//! The plan of a vision tower, and the order of its attention windows.

use crate::error::EngineError;
use crate::plan::VisionPlan;
use crate::plan::finder::Finder;
use quorum_model::spec::VisionSpec;
use quorum_model::{ModelConfig, VisionConfig};

/// The vision tower, if the model has one.
pub fn tower(f: &mut Finder, c: &ModelConfig) -> Result<Option<VisionPlan>, EngineError> {
    let Some(v) = &c.vision else { return Ok(None) };
    check(v, if c.family.is_contrastive() { v.out_hidden_size } else { c.text.hidden_size })?;
    let VisionSpec { encoder, projector, deepstack, .. } = v.spec();
    Ok(Some(VisionPlan {
        config: v.clone(),
        patch: f.linear(&encoder.patch)?,
        class_token: encoder.class_token.map(|row| f.tensor(&row)).transpose()?,
        positions: encoder.positions.map(|table| f.tensor(&table)).transpose()?,
        rope_theta: encoder.rope_theta,
        blocks: f.blocks(&encoder.layers)?,
        projector: f.projector(&projector)?,
        deepstack: deepstack
            .iter()
            .map(|(at, steps)| f.projector(steps).map(|p| (*at, p)))
            .collect::<Result<_, _>>()?,
    }))
}

/// Merge units (row, column) of a frame of `h` × `w` units in the order of the tower's rows, those of an attention
/// window together; windows at the right and lower edge may be smaller.
pub fn windows(v: &VisionConfig, h: usize, w: usize) -> Vec<Vec<(usize, usize)>> {
    if v.window_size == 0 {
        return vec![raster(h, w).collect()];
    }
    let side = v.window_size / v.spatial_merge_size / v.patch_size;
    let window = |(wi, wj): (usize, usize)| {
        let top = wi * side;
        let left = wj * side;
        raster(side.min(h - top), side.min(w - left)).map(|(i, j)| (top + i, left + j)).collect()
    };
    raster(h.div_ceil(side), w.div_ceil(side)).map(window).collect()
}

/// (row, column) of every cell of a grid in raster order.
fn raster(h: usize, w: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..h).flat_map(move |i| (0..w).map(move |j| (i, j)))
}

/// Shapes that the kernels need.
fn check(v: &VisionConfig, hidden: usize) -> Result<(), EngineError> {
    let shape = |m: String| Err(EngineError::Shape(m));
    if v.num_heads == 0
        || !v.hidden_size.is_multiple_of(v.num_heads)
        || !(v.hidden_size / v.num_heads).is_multiple_of(4)
    {
        return shape(format!(
            "vision hidden_size {} with {} heads: the head size must be a multiple of 4",
            v.hidden_size, v.num_heads
        ));
    }
    if v.spatial_merge_size == 0 || v.patch_size == 0 {
        return shape("vision spatial_merge_size and patch_size must be positive".into());
    }
    if v.out_hidden_size != hidden {
        return shape(format!(
            "vision out_hidden_size {} is not the decoder's hidden_size {hidden}",
            v.out_hidden_size
        ));
    }
    if v.tower.windows && v.window_size / v.spatial_merge_size / v.patch_size == 0 {
        return shape(format!("vision window_size {} holds no merged patch", v.window_size));
    }
    if let Some(block) = v.deepstack_blocks.iter().find(|&&b| b >= v.depth) {
        return shape(format!("deepstack_visual_indexes names block {block}; there are only {}", v.depth));
    }
    Ok(())
}
