//! The location of every tensor of a model in the flat parameters, resolved once and checked against the shapes.

use super::tower;
use crate::error::EngineError;
use crate::plan::contrast::Contrast;
use crate::plan::finder::{Finder, Sizes};
use crate::plan::frozen_tower::{FrozenTower, FullPrecisionTower};
use crate::plan::{Adapter, Block, Linear, Matrix, Norm, Param, VisionPlan};
use quorum_model::{ModelConfig, Partition, TextConfig};
use std::sync::Arc;

/// A model as ranges and shapes; it owns no weights.
#[derive(Debug, Clone)]
pub struct Plan {
    pub config: ModelConfig,
    pub vision: Option<VisionPlan>,
    /// Set, once the weights are loaded, if nothing of the tower is trained.
    pub frozen_tower: Option<Arc<FrozenTower>>,
    /// For the images that must not be computed in 8 bits, if the loader was asked to keep it.
    pub full_precision_tower: Option<Arc<FullPrecisionTower>>,
    /// Adds scale · B·A·x to each image token x, after the tower and its cache.
    pub projector_adapter: Option<Adapter>,
    /// Token embedding \[vocab, hidden\].
    pub embed: Param,
    pub blocks: Vec<Block>,
    pub norm: Norm,
    /// The embedding itself when it is tied.
    pub head: Linear,
    /// Of a contrastive model.
    pub contrast: Option<Contrast>,
    pub sizes: Sizes,
}

impl Plan {
    /// Finds every tensor of `config` in the frozen and trainable layouts.
    pub fn new(config: &ModelConfig, parts: &Partition) -> Result<Self, EngineError> {
        let mut f = Finder::new(parts);
        let t = &config.text;
        check_text(t)?;
        let vision = tower::tower(&mut f, config)?;
        if vision.as_ref().is_some_and(|v| v.deepstack.len() > t.num_layers) {
            return Err(EngineError::Shape("more deepstack projectors than decoder layers".into()));
        }
        let spec = config.spec();
        let embed = f.tensor(&spec.embedding)?;
        let blocks = f.blocks(&spec.layers)?;
        let norm = f.norm(&spec.norm)?;
        let head = f.linear(&spec.head)?;
        let projector_adapter = f.projector_adapter();
        let contrast = spec.contrast.map(|described| Contrast::new(&mut f, &described)).transpose()?;
        if contrast.is_some() && parts.trainable.total() > 0 {
            return Err(EngineError::Shape("a contrastive model cannot be trained; give it as --voter".into()));
        }
        let config = config.clone();
        let sizes = f.sizes();
        Ok(Self {
            config,
            vision,
            frozen_tower: None,
            full_precision_tower: None,
            projector_adapter,
            embed,
            blocks,
            norm,
            head,
            contrast,
            sizes,
        })
    }

    /// Every linear layer.
    pub fn linears(&self) -> impl Iterator<Item = &Linear> {
        let vision = self.vision.iter().flat_map(VisionPlan::linears);
        let contrast = self.contrast.iter().flat_map(Contrast::linears);
        vision.chain(self.blocks.iter().flat_map(Block::linears)).chain([&self.head]).chain(contrast)
    }

    /// Their weights, and the matrices of all adapters.
    pub fn matrices(&self) -> impl Iterator<Item = &Matrix> {
        let adapters = self.linears().flat_map(|linear| &linear.adapters).chain(&self.projector_adapter);
        self.linears().map(|linear| &linear.weight).chain(adapters.flat_map(|a| [&a.down, &a.up]))
    }

    /// The trainable matrices.
    pub fn trained_matrices(&self) -> impl Iterator<Item = &Matrix> {
        self.matrices().filter(|matrix| matrix.param.trained())
    }
}

fn check_text(t: &TextConfig) -> Result<(), EngineError> {
    if t.num_kv_heads == 0
        || !t.num_heads.is_multiple_of(t.num_kv_heads)
        || t.head_dim == 0
        || !t.head_dim.is_multiple_of(2)
    {
        let h = t.num_heads;
        let kv = t.num_kv_heads;
        let hd = t.head_dim;
        return Err(EngineError::Shape(format!(
            "{h} heads, {kv} key-value heads, head_dim {hd}: heads must be a multiple of key-value heads and head_dim \
             even"
        )));
    }
    let sections: usize = t.mrope_section.iter().sum();
    if !t.mrope_section.is_empty() && (t.mrope_section.len() != 3 || (t.delta.is_none() && sections != t.head_dim / 2))
    {
        return Err(EngineError::Shape(format!(
            "mrope_section {:?} must have three parts that add up to head_dim / 2 = {}",
            t.mrope_section,
            t.head_dim / 2
        )));
    }
    if t.hidden_size == 0 || t.vocab_size == 0 || t.num_layers == 0 || t.intermediate_size == 0 {
        return Err(EngineError::Shape(
            "hidden_size, vocab_size, num_hidden_layers and intermediate_size must be positive".into(),
        ));
    }
    Ok(())
}
