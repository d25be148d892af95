//! A projector on device tensors: merged tokens of the tower's states, and the states' gradient.

use super::Result;
use super::layers::{activate, activate_backward};
use super::store::{DeviceGrads, DeviceWeights};
use crate::plan::{Projector, Step};
use candle_core::Tensor;

/// What the backward pass of a projector reads.
pub struct Merged {
    /// Tokens in raster order `[units, out_hidden]`.
    pub out: Tensor,
    /// The input of each step.
    inputs: Vec<Tensor>,
}

/// Order of the merge units: tower's rows → raster, and back.
pub struct Order {
    pub raster: Tensor,
    pub rows: Tensor,
}

impl DeviceWeights<'_> {
    /// Merged tokens of states x `[patches, hidden]`.
    pub fn merge(&self, m: &Projector, x: &Tensor, order: &Order) -> Result<Merged> {
        let mut x = x.clone();
        let mut inputs = Vec::new();
        for step in &m.steps {
            let input = match step {
                Step::Norm(norm) => x.reshape(((), norm.width()))?,
                Step::Linear(linear) => x.reshape(((), linear.n_in))?,
                Step::Act(_) => x,
            };
            x = match step {
                Step::Norm(norm) => self.norm(norm, &input)?,
                Step::Linear(linear) => self.linear(linear, &input)?,
                Step::Act(act) => activate(*act, &input)?,
            };
            inputs.push(input);
        }
        Ok(Merged { out: x.index_select(&order.rows, 0)?, inputs })
    }

    /// Gradient of the states `[patches, hidden]` from that of the tokens in raster order.
    pub fn merge_backward(
        &self,
        m: &Projector,
        saved: &Merged,
        d_out: &Tensor,
        hidden: usize,
        order: &Order,
        grads: &mut DeviceGrads,
    ) -> Result<Tensor> {
        let mut dx = d_out.index_select(&order.raster, 0)?;
        for (step, x) in m.steps.iter().zip(&saved.inputs).rev() {
            let dy = dx.reshape((x.dim(0)?, ()))?;
            dx = match step {
                Step::Norm(norm) => self.norm_backward(norm, x, &dy, grads)?,
                Step::Linear(linear) => {
                    self.linear_weights(linear, x, &dy, grads)?;
                    self.linear_input(linear, &dy)?
                }
                Step::Act(act) => activate_backward(*act, x, &dy)?.1,
            };
        }
        Ok(dx.reshape((dx.elem_count() / hidden, hidden))?)
    }
}
