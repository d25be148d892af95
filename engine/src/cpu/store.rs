//! A run's frozen weights, stored in one form only: linears as panels (f32, bf16 or int8), vectors in f32.
//! Filled tensor by tensor, so that nothing is held twice.

use crate::error::EngineError;
use crate::kernels::gemm::NR;
use crate::kernels::int8::{Basis, Columns};
use crate::kernels::numbers::{Element, Numbers, Values, through_bf16};
use crate::kernels::panels::pack_panel;
use crate::plan::{Matrix, Plan};
use quorum_model::{Entry, Part, Partition, RawTensor};
use std::collections::{BTreeMap, HashSet};
use std::ops::Range;

/// Small tensors, keyed by their start offset in the flat layout.
#[derive(Debug, Default)]
pub struct Table {
    /// (start in the flat layout, start in `values`), ascending.
    offsets: Vec<(usize, usize)>,
    values: Vec<f32>,
}

impl Table {
    /// Allocates storage for the tensors with these ranges, which must be ascending.
    pub fn new(ranges: impl IntoIterator<Item = Range<usize>>) -> Self {
        let mut at = 0;
        let mut offsets = Vec::new();
        for r in ranges {
            offsets.push((r.start, at));
            at += r.len();
        }
        Self { offsets, values: vec![0.0; at] }
    }

    fn find(&self, range: &Range<usize>) -> Range<usize> {
        let i = self.offsets.partition_point(|p| p.0 <= range.start) - 1;
        let at = self.offsets[i].1 + range.start - self.offsets[i].0;
        at..at + range.len()
    }

    /// A tensor, or several side by side.
    pub fn get(&self, range: &Range<usize>) -> &[f32] {
        &self.values[self.find(range)]
    }

    pub fn get_mut(&mut self, range: &Range<usize>) -> &mut [f32] {
        let at = self.find(range);
        &mut self.values[at]
    }

    /// Calls `f` with every tensor's start offset in the flat layout and its values.
    pub fn fill(&mut self, mut f: impl FnMut(usize, &mut [f32])) {
        let ends: Vec<usize> = self.offsets.iter().skip(1).map(|p| p.1).chain([self.values.len()]).collect();
        for (&(start, at), end) in self.offsets.iter().zip(ends) {
            f(start, &mut self.values[at..end]);
        }
    }
}

/// The frozen parameters.
#[derive(Debug, Default)]
pub struct Frozen {
    vectors: Table,
    /// The part of a matrix that is held only in `int8` is never written, so it takes no memory.
    panels: Numbers,
    /// The matrices that are held in 8 bits, by their start in the frozen layout.
    int8: BTreeMap<usize, Columns>,
    /// Rows of the token embedding where no linear layer shares it.
    rows: Numbers,
    embedding: Embedding,
    /// The token embedding's range in the frozen layout. Empty if the embedding is trained.
    tokens: Range<usize>,
}

/// Where the rows of a frozen embedding are read.
#[derive(Debug, Default, Clone)]
enum Embedding {
    #[default]
    Rows,
    /// The output layer's panels (tied).
    Panels(Matrix),
}

impl Frozen {
    /// Panels of a frozen matrix.
    pub fn panels(&self, m: &Matrix) -> Values<'_> {
        self.panels.values().part(m.at, m.panel_len())
    }

    /// A matrix that is held in 8 bits.
    pub fn int8(&self, m: &Matrix) -> Option<&Columns> {
        m.int8.then(|| &self.int8[&m.param.range.start])
    }

    pub fn vector(&self, range: &Range<usize>) -> &[f32] {
        self.vectors.get(range)
    }

    /// A row of the table at `range`: the token embedding, or a tower's learned positions.
    pub fn copy_row(&self, range: &Range<usize>, row: usize, out: &mut [f32]) {
        let n = out.len();
        match &self.embedding {
            _ if *range != self.tokens => out.copy_from_slice(&self.vectors.get(range)[row * n..(row + 1) * n]),
            Embedding::Rows => widen(self.rows.values().part(row * n, n), 1, out),
            Embedding::Panels(m) => {
                let panel = self.panels(m).tail(row / NR * NR * n);
                widen(panel.tail(row % NR), NR, out);
            }
        }
    }
}

/// Every `step`-th value.
fn widen(from: Values, step: usize, out: &mut [f32]) {
    fn copy<T: Element>(from: &[T], step: usize, out: &mut [f32]) {
        for (o, x) in out.iter_mut().zip(from.iter().step_by(step)) {
            *o = x.widen();
        }
    }
    match from {
        Values::F32(v) => copy(v, step, out),
        Values::Bf16(v) => copy(v, step, out),
    }
}

/// Fills a [`Frozen`] tensor by tensor.
pub struct Filler {
    frozen: Frozen,
    /// Frozen linears by the start of their weight.
    linears: Vec<Matrix>,
    bf16: bool,
    /// Whether the matrices in 8 bits are also held in full precision.
    pub keeps_full_precision: bool,
    seen: HashSet<String>,
    threads: usize,
}

impl Filler {
    /// Allocates storage for all frozen parameters, with matrices in bf16 if `bf16` is set.
    pub fn new(plan: &Plan, partition: &Partition, bf16: bool, threads: usize) -> Self {
        let mut linears: Vec<Matrix> = plan.matrices().filter(|m| m.param.part == Part::Frozen).cloned().collect();
        linears.sort_by_key(|m| m.param.range.start);
        let embedding = if plan.embed.trained() { 0..0 } else { plan.embed.range.clone() };
        let within = |e: &Entry| linears.iter().any(|m| m.param.range.contains(&e.range.start));
        let vectors =
            partition.frozen.entries().iter().filter(|e| !within(e) && e.range != embedding).map(|e| e.range.clone());
        let vectors = Table::new(vectors);
        let tied = linears.iter().find(|m| m.param.range == embedding).cloned();
        let rows = if tied.is_some() { 0 } else { embedding.len() };
        let location = match tied {
            Some(head) => Embedding::Panels(head),
            None => Embedding::Rows,
        };
        let frozen = Frozen {
            vectors,
            panels: Numbers::zeros(plan.sizes.frozen_panels, bf16),
            int8: BTreeMap::new(),
            rows: Numbers::zeros(rows, bf16),
            embedding: location,
            tokens: embedding,
        };
        Self { frozen, linears, bf16, keeps_full_precision: false, seen: HashSet::new(), threads }
    }

    /// Allocates the matrices that `plan` holds in 8 bits. Tensors that were put before must be put again.
    pub fn use_int8(&mut self, plan: &Plan) {
        for matrix in plan.matrices().filter(|matrix| matrix.int8) {
            self.frozen.int8.insert(matrix.param.range.start, Columns::new(matrix.n_out, matrix.n_in));
        }
        self.seen.clear();
    }

    /// Takes one tensor over. With bf16, values are rounded to the nearest (exact for what is bf16 already).
    pub fn put(&mut self, entry: &Entry, tensor: &RawTensor) -> Result<(), EngineError> {
        if tensor.len() != entry.range.len() {
            let found = tensor.len();
            let expected = entry.range.len();
            return Err(EngineError::BufferLength { what: "a frozen tensor", found, expected });
        }
        let linear = self.linears.iter().find(|m| m.param.range.contains(&entry.range.start));
        if let Some(m) = linear {
            let first = (entry.range.start - m.param.range.start) / m.n_in;
            let int8 = self.frozen.int8.get_mut(&m.param.range.start);
            if int8.is_none() || self.keeps_full_precision {
                match &mut self.frozen.panels {
                    Numbers::F32(v) => pack(m, first, tensor, &mut v[m.at..m.at + m.panel_len()], self.threads),
                    Numbers::Bf16(v) => pack(m, first, tensor, &mut v[m.at..m.at + m.panel_len()], self.threads),
                }
            }
            if let Some(columns) = int8 {
                quantise(m, first, tensor, self.bf16, columns);
            }
        } else if entry.range == self.frozen.tokens {
            match &mut self.frozen.rows {
                Numbers::F32(v) => tensor.read(0, v),
                Numbers::Bf16(v) => {
                    let mut wide = vec![0.0; 1 << 14];
                    for (i, part) in v.chunks_mut(1 << 14).enumerate() {
                        tensor.read(i << 14, &mut wide[..part.len()]);
                        part.iter_mut().zip(&wide).for_each(|(o, &x)| *o = u16::round(x));
                    }
                }
            }
        } else {
            let values = self.frozen.vectors.get_mut(&entry.range);
            tensor.read(0, values);
            // Workers receive a table of positions rounded, like any matrix.
            if self.bf16 && entry.shape.len() > 1 {
                values.iter_mut().for_each(|x| *x = u16::round(*x).widen());
            }
        }
        self.seen.insert(entry.name.clone());
        Ok(())
    }

    /// The whole, if every tensor came.
    pub fn finish(self, partition: &Partition) -> Result<Frozen, EngineError> {
        match partition.frozen.entries().iter().find(|e| !self.seen.contains(&e.name)) {
            None => Ok(self.frozen),
            Some(e) => Err(EngineError::Tensor {
                name: e.name.clone(),
                expected: e.shape.clone(),
                found: "no such frozen tensor".into(),
            }),
        }
    }
}

/// Rows `first..` of a matrix into 8 bits. With `bf16` they are rounded to that first, as workers receive them.
fn quantise(m: &Matrix, first: usize, tensor: &RawTensor, bf16: bool, columns: &mut Columns) {
    let mut row = vec![0.0; m.n_in];
    let mut rounded = vec![0.0; m.n_in];
    for i in 0..tensor.len() / m.n_in {
        tensor.read(i * m.n_in, &mut row);
        let values = if bf16 {
            through_bf16(&row, &mut rounded);
            &rounded
        } else {
            &row
        };
        columns.set(first + i, values, Basis::Hadamard);
    }
}

/// Rows `first..` of a matrix into its panels.
fn pack<T: Element>(m: &Matrix, first: usize, tensor: &RawTensor, panels: &mut [T], threads: usize) {
    let k = m.n_in;
    let rows = tensor.len() / m.n_in;
    let from = first / NR;
    let until = (first + rows).div_ceil(NR);
    let touched = &mut panels[from * NR * k..until * NR * k];
    let share = (until - from).div_ceil(threads.max(1)).max(1);
    std::thread::scope(|scope| {
        for (t, part) in touched.chunks_mut(share * NR * k).enumerate() {
            let mut job = move || {
                let mut wide = vec![0.0; NR * k];
                for (p, panel) in part.chunks_mut(NR * k).enumerate() {
                    let start = (from + t * share + p) * NR;
                    let a = start.max(first);
                    let b = (start + NR).min(first + rows);
                    let wide = &mut wide[..(b - a) * k];
                    tensor.read((a - first) * k, wide);
                    pack_panel(k, a - start, b - a, wide, k, panel);
                }
            };
            // A small matrix is not worth a thread.
            if rows * k < 1 << 18 {
                job();
            } else {
                scope.spawn(job);
            }
        }
    });
}
