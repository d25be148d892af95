//! A linear layer over flat parameters: forward, input gradient and weight gradient, with low-rank adapters on ranges
//! of its rows. Weights are packed into panels once a version; the backward product reads the same ones.

use crate::cpu::weights::{Grads, Weights};
use crate::kernels::buffer::Buffer;
use crate::kernels::gemm::{Init, Left, Panels, accumulate_transposed, gemm};
use crate::kernels::int8;
use crate::kernels::norm::add_columns;
use crate::kernels::numbers::{Element, Values};
use crate::kernels::panels::pack_transposed;
use crate::kernels::softmax::scale;
use crate::plan::{Adapter, Linear, Matrix};
use quorum_model::Part;

impl Matrix {
    fn panels<'a>(&self, w: &Weights<'a>) -> Values<'a> {
        match self.param.part {
            Part::Frozen => w.frozen.panels(self),
            Part::Trainable => w.panels.values().part(self.at, self.panel_len()),
        }
    }

    /// Fills the panels of a trainable matrix, `panels` being all of its own.
    pub fn pack<T: Element>(&self, params: &[f32], panels: &mut [T]) {
        pack_transposed(self.n_in, self.n_out, &params[self.param.range.clone()], self.n_in, panels);
    }

    /// y (rows `ld` apart) = init + x·Wᵀ.
    fn apply(&self, w: &Weights, x: &[f32], rows: usize, y: &mut [f32], ld: usize, init: Init) {
        if let Some(weights) = w.frozen.int8(self) {
            return int8::linear(rows, self.n_in, x, weights, y, ld, init);
        }
        let panels = Panels::from_values(self.panels(w), self.n_in);
        gemm(rows, self.n_out, self.n_in, Left::rows(x, self.n_in), panels, y, ld, init);
    }

    /// dx = init + dy·W, dy's rows `ld` apart.
    fn back(&self, w: &Weights, dy: &[f32], ld: usize, rows: usize, dx: &mut [f32], init: Init) {
        let panels = Panels::from_values(self.panels(w), self.n_in).transposed();
        gemm(rows, self.n_in, self.n_out, Left::rows(dy, ld), panels, dx, self.n_in, init);
    }
}

impl Adapter {
    /// scale · x·Aᵀ \[rows, rank\].
    fn reduced(&self, w: &Weights, x: &[f32], rows: usize) -> Vec<f32> {
        let rank = self.down.n_out;
        let mut t = vec![0.0; rows * rank];
        self.down.apply(w, x, rows, &mut t, rank, Init::Zero);
        scale(&mut t, self.scale);
        t
    }

    /// scale · dy·B \[rows, rank\], dy's rows `ld` apart.
    fn returned(&self, w: &Weights, dy: &[f32], ld: usize, rows: usize) -> Vec<f32> {
        let rank = self.down.n_out;
        let mut t = vec![0.0; rows * rank];
        self.up.back(w, &dy[self.first..], ld, rows, &mut t, Init::Zero);
        scale(&mut t, self.scale);
        t
    }

    /// y += scale · x·Aᵀ·Bᵀ, y's rows `ld` apart.
    pub fn forward(&self, w: &Weights, x: &[f32], rows: usize, y: &mut [f32], ld: usize) {
        let t = self.reduced(w, x, rows);
        self.up.apply(w, &t, rows, &mut y[self.first..], ld, Init::Keep);
    }

    /// Adds the gradients of A and B, dy's rows `ld` apart.
    pub fn backward(
        &self,
        w: &Weights,
        x: &[f32],
        dy: &[f32],
        ld: usize,
        rows: usize,
        grads: &mut Grads,
        s: &mut Buffer,
    ) {
        let rank = self.down.n_out;
        let ni = self.down.n_in;
        if let Some(da) = grads.get_mut(&self.down.param) {
            let t = self.returned(w, dy, ld, rows);
            accumulate_transposed(rank, ni, rows, &t, rank, x, ni, da, ni, s);
        }
        if let Some(db) = grads.get_mut(&self.up.param) {
            let t = self.reduced(w, x, rows);
            accumulate_transposed(self.up.n_out, rank, rows, &dy[self.first..], ld, &t, rank, db, rank, s);
        }
    }
}

impl Linear {
    /// Whether anything of it learns.
    pub fn trained(&self, grads: &Grads) -> bool {
        grads.wants(&self.weight.param)
            || self.bias.as_ref().is_some_and(|b| grads.wants(b))
            || !self.adapters.is_empty()
    }

    /// y = x·Wᵀ + b.
    pub fn forward(&self, w: &Weights, x: &[f32], rows: usize, y: &mut [f32]) {
        let init = self.bias.as_ref().map_or(Init::Zero, |b| Init::Bias(w.vector(b)));
        self.weight.apply(w, x, rows, y, self.n_out, init);
        self.adapt(w, x, rows, y);
    }

    /// y += x·Wᵀ + b: a residual branch.
    pub fn forward_add(&self, w: &Weights, x: &[f32], rows: usize, y: &mut [f32]) {
        if let Some(b) = &self.bias {
            for row in y[..rows * self.n_out].chunks_exact_mut(self.n_out) {
                add_columns(w.vector(b), row);
            }
        }
        self.weight.apply(w, x, rows, y, self.n_out, Init::Keep);
        self.adapt(w, x, rows, y);
    }

    fn adapt(&self, w: &Weights, x: &[f32], rows: usize, y: &mut [f32]) {
        for a in self.adapters.iter().filter(|_| rows > 0) {
            a.forward(w, x, rows, y, self.n_out);
        }
    }

    /// dx = dy·W, adapters included.
    pub fn backward_input(&self, w: &Weights, dy: &[f32], rows: usize, dx: &mut [f32]) {
        self.weight.back(w, dy, self.n_out, rows, dx, Init::Zero);
        for a in self.adapters.iter().filter(|_| rows > 0) {
            let t = a.returned(w, dy, self.n_out, rows);
            a.down.back(w, &t, a.down.n_out, rows, dx, Init::Keep);
        }
    }

    /// Accumulates dW += dyᵀ·x, db += Σ dy and the adapters' gradients into `grads`, skipping frozen parameters.
    pub fn backward_weights(&self, w: &Weights, x: &[f32], dy: &[f32], rows: usize, grads: &mut Grads, s: &mut Buffer) {
        let no = self.n_out;
        let ni = self.n_in;
        if let Some(dw) = grads.get_mut(&self.weight.param) {
            accumulate_transposed(no, ni, rows, dy, no, x, ni, dw, ni, s);
        }
        if let Some(db) = self.bias.as_ref().and_then(|b| grads.get_mut(b)) {
            add_columns(&dy[..rows * no], db);
        }
        for a in self.adapters.iter().filter(|_| rows > 0) {
            a.backward(w, x, dy, no, rows, grads, s);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cpu::store::{Filler, Frozen};
    use crate::plan::Plan;
    use quorum_model::{Checkpoint, Partition};

    /// A model whose tower is in 8 bits. `edit` changes the plan before the weights are loaded.
    fn load_int8(edit: impl FnOnce(&mut Plan)) -> (Plan, Frozen) {
        let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures/smolvlm");
        let model = Checkpoint::open(dir.as_ref()).unwrap();
        let parts = Partition::all_frozen(model.layout.clone());
        let mut plan = Plan::new(&model.config, &parts).unwrap();
        plan.vision.as_mut().unwrap().use_int8();
        edit(&mut plan);

        let mut filler = Filler::new(&plan, &parts, false, 1);
        filler.use_int8(&plan);
        let stored = model.stored().unwrap();
        for entry in model.layout.entries() {
            filler.put(entry, &stored.raw(entry).unwrap()).unwrap();
        }
        (plan, filler.finish(&parts).unwrap())
    }

    /// The product with three fixed rows, `ld` apart, with zeros between them.
    fn multiply(matrix: &Matrix, frozen: &Frozen, ld: usize) -> Vec<f32> {
        let weights =
            Weights { flat: &[], panels: &Default::default(), rounded: None, frozen, workspaces: &Default::default() };
        let x = Vec::from_iter((0..3 * matrix.n_in).map(|i| (i as f32).sin()));
        let mut y = vec![0.0; 2 * ld + matrix.n_out];
        matrix.apply(&weights, &x, 3, &mut y, ld, Init::Zero);
        assert!(y.iter().any(|&value| value != 0.0));
        y
    }

    #[test]
    fn an_int8_matrix_writes_its_rows_ld_apart() {
        let (plan, frozen) = load_int8(|_| {});
        let matrix = plan.matrices().find(|matrix| matrix.int8).unwrap();
        let dense = multiply(matrix, &frozen, matrix.n_out);
        let spaced = Vec::from_iter(dense.chunks(matrix.n_out)).join(&0.0);
        assert_eq!(multiply(matrix, &frozen, matrix.n_out + 1), spaced);
    }

    #[test]
    fn int8_matrices_do_not_depend_on_their_order_in_the_plan() {
        let (plan, frozen) = load_int8(|_| {});
        let (_, reordered) = load_int8(|plan| {
            let block = &mut plan.vision.as_mut().unwrap().blocks[0];
            std::mem::swap(&mut block.qkv, &mut block.mlp.down);
        });
        let matrices = Vec::from_iter(plan.matrices().filter(|matrix| matrix.int8));
        assert_eq!(matrices.len(), 8);
        for matrix in matrices {
            assert_eq!(multiply(matrix, &reordered, matrix.n_out), multiply(matrix, &frozen, matrix.n_out));
        }
    }
}
