//! Linear layers with adapters, norms and MLPs of the plan on device tensors: forward, and backward into
//! [`DeviceGrads`].

use super::Result;
use super::ops;
use super::store::{DeviceGrads, DeviceWeights};
use crate::plan::{Act, Adapter, Linear, Mlp, Norm};
use candle_core::{D, Tensor};

impl DeviceWeights<'_> {
    /// y = x·Wᵀ + b, adapters included: x `[n, n_in]`.
    pub fn linear(&self, l: &Linear, x: &Tensor) -> Result<Tensor> {
        self.biased(l, self.product(l, x)?)
    }

    /// The same of a layer whose inputs the shards share out: the sum of their products, and the bias once.
    pub fn linear_sum(&self, l: &Linear, x: &Tensor) -> Result<Tensor> {
        self.biased(l, self.sum(self.product(l, x)?)?)
    }

    fn biased(&self, l: &Linear, y: Tensor) -> Result<Tensor> {
        Ok(match &l.bias {
            Some(b) => y.broadcast_add(self.get(b)?)?,
            None => y,
        })
    }

    /// x·Wᵀ, adapters included.
    fn product(&self, l: &Linear, x: &Tensor) -> Result<Tensor> {
        let y = x.matmul(&self.get(&l.weight.param)?.t()?)?;
        if l.adapters.is_empty() {
            return Ok(y);
        }
        // One sum of whole rows: parts of rows are slow to add.
        let none = |width: usize| Tensor::zeros((x.dim(0)?, width), y.dtype(), y.device());
        let mut deltas = Vec::new();
        let mut at = 0;
        for a in &l.adapters {
            if a.first > at {
                deltas.push(none(a.first - at)?);
            }
            deltas.push(self.adapter(a, x)?);
            at = a.first + a.up.n_out;
        }
        if at < l.n_out {
            deltas.push(none(l.n_out - at)?);
        }
        Ok((y + Tensor::cat(&deltas, 1)?)?)
    }

    /// scale · x·Aᵀ·Bᵀ.
    pub fn adapter(&self, a: &Adapter, x: &Tensor) -> Result<Tensor> {
        let reduced = (x.matmul(&self.get(&a.down.param)?.t()?)? * f64::from(a.scale))?;
        Ok(reduced.matmul(&self.get(&a.up.param)?.t()?)?)
    }

    /// Gradients of A and B from the adapter's input and the gradient of its output.
    pub fn adapter_weights(&self, a: &Adapter, x: &Tensor, dy: &Tensor, grads: &mut DeviceGrads) -> Result<()> {
        let returned = (dy.matmul(self.get(&a.up.param)?)? * f64::from(a.scale))?;
        let reduced = (x.matmul(&self.get(&a.down.param)?.t()?)? * f64::from(a.scale))?;
        grads.add(&a.down.param, || returned.t()?.matmul(x))?;
        grads.add(&a.up.param, || dy.t()?.matmul(&reduced))
    }

    /// Gradients of the layer's weights from its input and dy.
    pub fn linear_weights(&self, l: &Linear, x: &Tensor, dy: &Tensor, grads: &mut DeviceGrads) -> Result<()> {
        grads.add(&l.weight.param, || dy.t()?.matmul(x))?;
        if let Some(b) = &l.bias {
            grads.add(b, || ops::wide(dy)?.sum(0))?;
        }
        for a in &l.adapters {
            self.adapter_weights(a, x, &dy.narrow(1, a.first, a.up.n_out)?.contiguous()?, grads)?;
        }
        Ok(())
    }

    /// dx = dy·W, adapters included.
    pub fn linear_input(&self, l: &Linear, dy: &Tensor) -> Result<Tensor> {
        let mut dx = dy.matmul(self.get(&l.weight.param)?)?;
        for a in &l.adapters {
            let part = dy.narrow(1, a.first, a.up.n_out)?.contiguous()?;
            let returned = (part.matmul(self.get(&a.up.param)?)? * f64::from(a.scale))?;
            dx = (dx + returned.matmul(self.get(&a.down.param)?)?)?;
        }
        Ok(dx)
    }

    /// norm(x): x `[n, width]`.
    pub fn norm(&self, norm: &Norm, x: &Tensor) -> Result<Tensor> {
        Ok(match norm {
            Norm::Rms { weight, eps, .. } => ops::rms_norm(x, self.get(weight)?, *eps)?,
            Norm::Layer { weight, bias, eps } => ops::layer_norm(x, self.get(weight)?, self.get(bias)?, *eps)?,
        })
    }

    /// dx from dy; gradients of trained weights are added.
    pub fn norm_backward(&self, norm: &Norm, x: &Tensor, dy: &Tensor, grads: &mut DeviceGrads) -> Result<Tensor> {
        match norm {
            Norm::Rms { weight, eps, .. } => {
                let (dx, dw) = ops::rms_norm_backward(x, self.get(weight)?, *eps, dy)?;
                grads.add(weight, || Ok(dw))?;
                Ok(dx)
            }
            Norm::Layer { weight, bias, eps } => {
                let ops::LayerNormGrads { dx, dw, db } = ops::layer_norm_backward(x, self.get(weight)?, *eps, dy)?;
                grads.add(weight, || Ok(dw))?;
                grads.add(bias, || Ok(db))?;
                Ok(dx)
            }
        }
    }

    /// (down(act(up(x))), what the backward pass reads).
    pub fn mlp(&self, mlp: &Mlp, x: &Tensor) -> Result<(Tensor, Tensor)> {
        let hidden = self.linear(&mlp.up, x)?;
        Ok((self.linear_sum(&mlp.down, &activate(mlp.act, &hidden)?)?, hidden))
    }

    /// Gradient of the MLP's input, from that input, the activations that [`DeviceWeights::mlp`] saved, and dy.
    pub fn mlp_backward(
        &self,
        mlp: &Mlp,
        x: &Tensor,
        hidden: &Tensor,
        dy: &Tensor,
        grads: &mut DeviceGrads,
    ) -> Result<Tensor> {
        let d_act = self.linear_input(&mlp.down, dy)?;
        let (act, d_hidden) = activate_backward(mlp.act, hidden, &d_act)?;
        self.linear_weights(&mlp.down, &act, dy, grads)?;
        self.linear_weights(&mlp.up, x, &d_hidden, grads)?;
        self.sum(self.linear_input(&mlp.up, &d_hidden)?)
    }
}

const TANH_SCALE: f64 = 0.797_884_560_802_865_4; // √(2/π)
const TANH_CUBE: f64 = 0.044_715;

pub fn activate(act: Act, hidden: &Tensor) -> candle_core::Result<Tensor> {
    if act == Act::SwiGlu {
        return ops::swiglu(hidden);
    }
    let x = ops::wide(hidden)?;
    (&x * gate(act, &x)?)?.to_dtype(hidden.dtype())
}

/// What x is multiplied with.
fn gate(act: Act, x: &Tensor) -> candle_core::Result<Tensor> {
    match act {
        Act::SwiGlu => candle_core::bail!("a gated activation has no gate of its own"),
        Act::SigmoidGate(f) => ops::sigmoid(&(x * f64::from(f))?),
        Act::Gelu => (x * std::f64::consts::FRAC_1_SQRT_2)?.erf()?.affine(0.5, 0.5),
        Act::GeluTanh => inner(x)?.tanh()?.affine(0.5, 0.5),
    }
}

fn inner(x: &Tensor) -> candle_core::Result<Tensor> {
    ((x + (x.sqr()? * x)? * TANH_CUBE)?) * TANH_SCALE
}

/// (activation again, gradient of the hidden rows).
pub fn activate_backward(act: Act, hidden: &Tensor, d: &Tensor) -> candle_core::Result<(Tensor, Tensor)> {
    if act == Act::SwiGlu {
        return ops::swiglu_backward(hidden, d);
    }
    let x = ops::wide(hidden)?;
    let d = ops::wide(d)?;
    let g = gate(act, &x)?;
    let slope = match act {
        Act::SigmoidGate(f) => ((&g * g.affine(-1.0, 1.0)?)? * f64::from(f))?,
        Act::Gelu => ((x.sqr()? * -0.5)?.exp()? * (0.5 * TANH_SCALE))?,
        // g = (1 + tanh u) / 2, so g' = 2 g (1 − g) u'.
        _ => (((&g * g.affine(-1.0, 1.0)?)? * 2.0)? * x.sqr()?.affine(3.0 * TANH_CUBE * TANH_SCALE, TANH_SCALE)?)?,
    };
    let dx = (d * (&g + (&x * slope)?)?)?;
    Ok(((x * g)?.to_dtype(hidden.dtype())?, dx.to_dtype(hidden.dtype())?))
}

/// The last dimension split into heads: `[n, width]` → `[n, heads, width / heads]`.
pub fn heads(x: &Tensor, heads: usize) -> candle_core::Result<Tensor> {
    let n = x.dim(0)?;
    let width = x.dim(D::Minus1)?;
    x.contiguous()?.reshape((n, heads, width / heads))
}
