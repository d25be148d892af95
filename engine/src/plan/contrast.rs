//! Where the parts of a contrastive model lie that are not of its two encoders.

use crate::error::EngineError;
use crate::plan::finder::Finder;
use crate::plan::{Linear, Mlp, Norm, Param};
use quorum_model::spec;

/// As [`spec::Contrast`].
#[derive(Debug, Clone)]
pub struct Contrast {
    pub text_positions: Param,
    pub image_norm: Option<Norm>,
    pub pool: Option<AttentionPool>,
    pub log_scale: Param,
    pub bias: Option<Param>,
}

/// As [`spec::AttentionPool`].
#[derive(Debug, Clone)]
pub struct AttentionPool {
    pub probe: Param,
    pub qkv: Linear,
    pub out: Linear,
    pub norm: Norm,
    pub mlp: Mlp,
}

impl Contrast {
    pub fn new(f: &mut Finder, described: &spec::Contrast) -> Result<Self, EngineError> {
        let pool = |pool: &spec::AttentionPool| {
            let probe = f.tensor(&pool.probe)?;
            let norm = f.norm(&pool.norm)?;
            let qkv = f.linear(&pool.qkv)?;
            let out = f.linear(&pool.out)?;
            let mlp = f.mlp(&pool.mlp)?;
            Ok::<_, EngineError>(AttentionPool { probe, qkv, out, norm, mlp })
        };
        Ok(Self {
            pool: described.pool.as_ref().map(pool).transpose()?,
            text_positions: f.tensor(&described.text_positions)?,
            image_norm: described.image_norm.as_ref().map(|norm| f.norm(norm)).transpose()?,
            log_scale: f.tensor(&described.log_scale)?,
            bias: described.bias.as_ref().map(|bias| f.tensor(bias)).transpose()?,
        })
    }

    /// Its linear layers.
    pub fn linears(&self) -> impl Iterator<Item = &Linear> {
        self.pool.iter().flat_map(|pool| [&pool.qkv, &pool.out, &pool.mlp.up, &pool.mlp.down])
    }
}
