//! Access to weights and gradients by a tensor's range in the frozen or trainable parameters. No arithmetic.

use crate::cpu::pool::Workspaces;
use crate::cpu::store::{Frozen, Table};
use crate::kernels::numbers::{Numbers, through_bf16};
use crate::plan::Param;
use quorum_model::Part;
use std::borrow::Cow;

/// One version of the weights, as the kernels read it.
#[derive(Clone, Copy)]
pub struct Weights<'a> {
    /// The flat trainable parameters, in full precision.
    pub(crate) flat: &'a [f32],
    /// Panels of the trainable linears.
    pub(crate) panels: &'a Numbers,
    /// Set where the policy computes with bf16 weights: the trainable vectors, rounded.
    pub(crate) rounded: Option<&'a Table>,
    pub(crate) frozen: &'a Frozen,
    /// For further threads that a pass starts.
    pub(crate) workspaces: &'a Workspaces,
}

impl<'a> Weights<'a> {
    /// A norm weight, a bias, a table that is no linear layer.
    pub fn vector(&self, p: &Param) -> &'a [f32] {
        match (p.part, self.rounded) {
            (Part::Frozen, _) => self.frozen.vector(&p.range),
            (Part::Trainable, Some(rounded)) => rounded.get(&p.range),
            (Part::Trainable, None) => &self.flat[p.range.clone()],
        }
    }

    /// What an RMSNorm multiplies by.
    pub fn gain(&self, p: &Param, zero_centred: bool) -> Cow<'a, [f32]> {
        if zero_centred { self.vector(p).iter().map(|w| 1.0 + w).collect() } else { self.vector(p).into() }
    }

    /// Row `row` of a matrix with `out.len()` columns (an embedding).
    pub fn copy_row(&self, p: &Param, row: usize, out: &mut [f32]) {
        if p.part == Part::Frozen {
            return self.frozen.copy_row(&p.range, row, out);
        }
        let at = p.range.start + row * out.len();
        let from = &self.flat[at..at + out.len()];
        match self.rounded {
            Some(_) => through_bf16(from, out),
            None => out.copy_from_slice(from),
        }
    }
}

/// The flat gradient buffer of one lane.
pub struct Grads<'a> {
    flat: &'a mut [f32],
}

impl<'a> Grads<'a> {
    /// Wraps a buffer in the layout of the trainable parameters.
    pub fn new(flat: &'a mut [f32]) -> Self {
        Self { flat }
    }

    /// Whether the tensor is trained; what is not costs no gradient.
    pub fn wants(&self, p: &Param) -> bool {
        p.trained()
    }

    /// Where the tensor's gradient is summed; `None` for a frozen tensor.
    pub fn get_mut(&mut self, p: &Param) -> Option<&mut [f32]> {
        p.trained().then(|| &mut self.flat[p.range.clone()])
    }
}
