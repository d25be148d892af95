//! What a contrastive model has besides its two encoders.

use super::{Linear, Mlp, Norm, Tensor};

/// The logit of an image and a text is exp(`log_scale`) times the cosine of their embeddings, plus `bias`.
#[derive(Debug, Clone)]
pub struct Contrast {
    /// Learned positions `[positions, hidden]`. A text's embedding is read at its last token.
    pub text_positions: Tensor,
    /// Before the first layer of the image encoder.
    pub image_norm: Option<Norm>,
    /// Makes one embedding of the projector's rows. Without it, the embedding is the class token's row.
    pub pool: Option<AttentionPool>,
    pub log_scale: Tensor,
    pub bias: Option<Tensor>,
}

/// A learned query attends to all patches, and a residual MLP follows.
#[derive(Debug, Clone)]
pub struct AttentionPool {
    pub probe: Tensor,
    pub qkv: Linear,
    pub out: Linear,
    pub norm: Norm,
    pub mlp: Mlp,
}

impl Contrast {
    /// Those that an image's embedding depends on.
    pub(super) fn vision_tensors(&self) -> impl Iterator<Item = &Tensor> {
        let pool = self.pool.iter().flat_map(|AttentionPool { probe, qkv, out, norm, mlp }| {
            [qkv, out, &mlp.up, &mlp.down].into_iter().flat_map(Linear::tensors).chain(norm.tensors()).chain([probe])
        });
        self.image_norm.iter().flat_map(Norm::tensors).chain(pool)
    }

    pub(super) fn other_tensors(&self) -> impl Iterator<Item = &Tensor> {
        [&self.text_positions, &self.log_scale].into_iter().chain(&self.bias)
    }
}
