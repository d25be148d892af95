//! One transformer block of the plan on device tensors, forward and explicit backward.

use super::Result;
use super::layers::{activate, heads};
use super::ops;
use super::rows::DeviceRows;
use super::store::{DeviceGrads, DeviceWeights};
use crate::error::EngineError;
use crate::kernels::attention::Heads;
use crate::plan::{Block, Param};
use candle_core::Tensor;

/// q `[n, heads, hd]`, k and v `[n, kv_heads, hd]`, q and k normed and rotated.
pub struct Projected {
    pub q: Tensor,
    pub k: Tensor,
    pub v: Tensor,
    /// q and k before their norms; only with qk-norm.
    raw: Option<(Tensor, Tensor)>,
}

/// What the backward pass of a block reads.
pub struct Saved {
    x_in: Tensor,
    projected: Projected,
    mixed: Tensor,
    x_mid: Tensor,
    hidden: Tensor,
}

impl Saved {
    /// Queries, keys and values.
    pub fn projected(&self) -> &Projected {
        &self.projected
    }
}

/// What a block computes after its attention has mixed the values.
pub struct BlockOutput {
    /// The rows after attention.
    x_mid: Tensor,
    /// The hidden rows of the MLP.
    hidden: Tensor,
    /// The rows after the block.
    pub out: Tensor,
}

/// What one block saves between the forward and backward passes.
pub enum BlockTape {
    Nothing,
    /// The input; the forward pass is done again.
    Input(Tensor),
    All(Box<Saved>),
}

/// How much of a block the forward pass saves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keeping {
    Nothing,
    Input,
    All,
}

impl Keeping {
    /// Keeps as much of a block's forward pass on x.
    pub fn record(self, saved: Saved, x: &Tensor) -> BlockTape {
        match self {
            Self::Nothing => BlockTape::Nothing,
            Self::Input => BlockTape::Input(x.clone()),
            Self::All => BlockTape::All(Box::new(saved)),
        }
    }
}

impl DeviceWeights<'_> {
    /// q, k and v of rows x, from their own norm on.
    pub fn project(&self, b: &Block, x: &Tensor, cos: &Tensor, sin: &Tensor) -> Result<Projected> {
        let qkv = self.linear(&b.qkv, &self.norm(&b.norm1, x)?)?;
        let Heads { heads: h, kv_heads: kv, hd } = b.heads;
        let mut q = heads(&qkv.narrow(1, 0, h * hd)?, h)?;
        let mut k = heads(&qkv.narrow(1, h * hd, kv * hd)?, kv)?;
        let v = heads(&qkv.narrow(1, (h + kv) * hd, kv * hd)?, kv)?;
        let mut raw = None;
        if let Some(n) = &b.qk_norm {
            let normed = (self.head_norm(&n.q, n.eps, &q)?, self.head_norm(&n.k, n.eps, &k)?);
            raw = Some((q, k));
            (q, k) = normed;
        }
        Ok(Projected { q: ops::rotate(&q, cos, sin, 1.0)?, k: ops::rotate(&k, cos, sin, 1.0)?, v, raw })
    }

    fn head_norm(&self, weight: &Param, eps: f32, x: &Tensor) -> Result<Tensor> {
        let (n, heads, hd) = x.dims3()?;
        Ok(ops::rms_norm(&x.reshape((n * heads, hd))?, self.get(weight)?, eps)?.reshape((n, heads, hd))?)
    }

    /// Computes the rest of the block from the mixed values `[n, heads, hd]`.
    pub fn finish(&self, b: &Block, x: &Tensor, mixed: &Tensor) -> Result<BlockOutput> {
        let x_mid = (x + self.scaled(b, 0, &self.linear_sum(&b.out, &mixed.flatten_from(1)?)?)?)?;
        let (y, hidden) = self.mlp(&b.mlp, &self.norm(&b.norm2, &x_mid)?)?;
        let out = (&x_mid + self.scaled(b, 1, &y)?)?;
        Ok(BlockOutput { x_mid, hidden, out })
    }

    /// y times the layer scale, if any, of the attention (0) or of the MLP (1).
    fn scaled(&self, b: &Block, i: usize, y: &Tensor) -> Result<Tensor> {
        b.scales.get(i).map_or_else(|| Ok(y.clone()), |scale| Ok(y.broadcast_mul(self.get(scale)?)?))
    }

    /// Rows behind the block, and everything its backward pass reads.
    pub fn block(&self, b: &Block, x: &Tensor, rows: &DeviceRows) -> Result<(Tensor, Saved)> {
        let p = self.project(b, x, &rows.cos, &rows.sin)?;
        let mixed = ops::attend(&p.q, &p.k, &p.v, &rows.index, f64::from(b.scale()))?;
        let BlockOutput { x_mid, hidden, out } = self.finish(b, x, &mixed)?;
        Ok((out, Saved { x_in: x.clone(), projected: p, mixed, x_mid, hidden }))
    }

    /// Gradient of the block's input from that of its output.
    pub fn block_backward(
        &self,
        b: &Block,
        rows: &DeviceRows,
        tape: BlockTape,
        dy: &Tensor,
        grads: &mut DeviceGrads,
    ) -> Result<Tensor> {
        let saved = match tape {
            BlockTape::All(saved) => *saved,
            BlockTape::Input(x) => self.block(b, &x, rows)?.1,
            BlockTape::Nothing => {
                return Err(EngineError::Device("a block was passed backward without its forward pass".into()));
            }
        };
        let normed = self.norm(&b.norm2, &saved.x_mid)?;
        let d_normed = self.mlp_backward(&b.mlp, &normed, &saved.hidden, &self.scaled(b, 1, dy)?, grads)?;
        let dx = (dy + self.norm_backward(&b.norm2, &saved.x_mid, &d_normed, grads)?)?;
        if let [first, second] = &b.scales[..] {
            let attended = self.linear_sum(&b.out, &saved.mixed.flatten_from(1)?)?;
            let fed = self.linear_sum(&b.mlp.down, &activate(b.mlp.act, &saved.hidden)?)?;
            for (scale, y, d) in [(first, &attended, &dx), (second, &fed, dy)] {
                grads.add(scale, || (ops::wide(y)? * ops::wide(d)?)?.sum(0))?;
            }
        }
        self.attention_backward(b, rows, &saved, &dx, grads)
    }

    fn attention_backward(
        &self,
        b: &Block,
        rows: &DeviceRows,
        saved: &Saved,
        dx: &Tensor,
        grads: &mut DeviceGrads,
    ) -> Result<Tensor> {
        let p = &saved.projected;
        let dy = self.scaled(b, 0, dx)?;
        self.linear_weights(&b.out, &saved.mixed.flatten_from(1)?, &dy, grads)?;
        let d_mixed = heads(&self.linear_input(&b.out, &dy)?, b.heads.heads)?;
        let ops::AttentionGrads { dq, dk, dv } =
            ops::attend_backward(&p.q, &p.k, &p.v, &d_mixed, &rows.index, f64::from(b.scale()))?;
        let mut dq = ops::rotate(&dq, &rows.cos, &rows.sin, -1.0)?;
        let mut dk = ops::rotate(&dk, &rows.cos, &rows.sin, -1.0)?;
        if let (Some(n), Some((q, k))) = (&b.qk_norm, &p.raw) {
            dq = self.head_norm_backward(&n.q, n.eps, q, &dq, grads)?;
            dk = self.head_norm_backward(&n.k, n.eps, k, &dk, grads)?;
        }
        let d_qkv = Tensor::cat(&[dq.flatten_from(1)?, dk.flatten_from(1)?, dv.flatten_from(1)?], 1)?;
        self.linear_weights(&b.qkv, &self.norm(&b.norm1, &saved.x_in)?, &d_qkv, grads)?;
        let d_normed = self.sum(self.linear_input(&b.qkv, &d_qkv)?)?;
        Ok((dx + self.norm_backward(&b.norm1, &saved.x_in, &d_normed, grads)?)?)
    }

    fn head_norm_backward(
        &self,
        weight: &Param,
        eps: f32,
        x: &Tensor,
        dy: &Tensor,
        grads: &mut DeviceGrads,
    ) -> Result<Tensor> {
        let (n, heads, hd) = x.dims3()?;
        let flat = (n * heads, hd);
        let (dx, dw) = ops::rms_norm_backward(&x.reshape(flat)?, self.get(weight)?, eps, &dy.reshape(flat)?)?;
        grads.add(weight, || Ok(dw))?;
        Ok(dx.reshape((n, heads, hd))?)
    }
}
