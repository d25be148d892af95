//! Rows of the vision tower for a list of images: their order, who attends to whom, 2-D rotary tables, taps of learned
//! positions. No learned numbers. The order comes from the tower, the taps from its table of positions.

use crate::error::EngineError;
use crate::kernels::packs::{PackRows, Run};
use crate::kernels::rope::{cos_sin, inverse_frequencies};
use crate::plan::VisionPlan;
use crate::plan::taps::learned;
use crate::plan::tower::windows;
use quorum_model::EncodedImage;

/// Rows of all images of a batch; the patches of a merge unit lie together.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct VisionRows {
    /// Patches and class tokens.
    pub n: usize,
    /// Which rows are which.
    pub patch_rows: Vec<usize>,
    pub class_rows: Vec<usize>,
    /// Patch in the order of the rows → patch in input order (images one after another).
    pub source: Vec<usize>,
    /// Merge unit in the order of the rows → merge unit in raster order.
    pub unit: Vec<usize>,
    /// Runs of windowed blocks and of full-attention blocks.
    pub windows: Vec<PackRows>,
    pub full: Vec<PackRows>,
    /// Rotary tables \[n, head_dim / 2\]: height frequencies, then width frequencies.
    pub cos: Vec<f32>,
    pub sin: Vec<f32>,
    /// (row of the learned table, weight) whose sum is a patch's position; empty without a table.
    pub taps: Vec<[(usize, f32); 4]>,
}

impl VisionRows {
    /// Lays out `images`; a grid that is empty, not divisible by the merge size or not as long as its patches is an
    /// error.
    pub fn new(tower: &VisionPlan, images: &[&EncodedImage]) -> Result<Self, EngineError> {
        let mut rows = Self::default();
        for image in images {
            rows.add(tower, image)?;
        }
        Ok(rows)
    }

    /// Merged tokens that come out.
    pub fn units(&self) -> usize {
        self.unit.len()
    }

    /// Writes the patches of the images that these rows are of, in the order of the rows: `[patches, dim]`.
    pub fn gather(&self, images: &[&EncodedImage], dim: usize, out: &mut [f32]) {
        let mut rows = self.source.iter().zip(out.chunks_exact_mut(dim));
        let mut first = 0;
        for image in images {
            let n = image.patches.numbers() / dim;
            image.patches.write(rows.by_ref().take(n).map(|(from, row)| (from - first, row)));
            first += n;
        }
    }

    fn add(&mut self, tower: &VisionPlan, image: &EncodedImage) -> Result<(), EngineError> {
        let config = &tower.config;
        let [t, h, w] = image.grid;
        let merge = config.spatial_merge_size;
        let patches = t.checked_mul(h).and_then(|x| x.checked_mul(w)).and_then(|x| x.checked_mul(config.patch_dim()));
        if t == 0 || h == 0 || w == 0 || h % merge != 0 || w % merge != 0 || patches != Some(image.patches.numbers()) {
            return Err(EngineError::Request(format!(
                "image grid {t}×{h}×{w} does not fit {} patch values; encode the image with this model's processor",
                image.patches.numbers()
            )));
        }
        let uh = h / merge;
        let uw = w / merge;
        let per_unit = merge * merge;
        let first_row = self.source.len();
        let first_unit = self.unit.len();
        let windows = windows(config, uh, uw);
        let table = RopeAxis::new(tower, h.max(w));
        for frame in 0..t {
            let frame_start = self.n;
            if tower.class_token.is_some() {
                self.class_rows.push(self.n);
                table.extend([0, 0], &mut self.cos, &mut self.sin);
                self.taps.push([(0, 1.0), (0, 0.0), (0, 0.0), (0, 0.0)]);
                self.windows.push(run(self.n, self.n + 1));
                self.n += 1;
            }
            let skipped = self.n - frame_start;
            for window in &windows {
                let start = self.n;
                for &(i, j) in window {
                    let unit = frame * uh * uw + i * uw + j;
                    self.unit.push(first_unit + unit);
                    for p in 0..per_unit {
                        let row = i * merge + p / merge;
                        let column = j * merge + p % merge;
                        self.source.push(first_row + unit * per_unit + p);
                        table.extend([row, column], &mut self.cos, &mut self.sin);
                        let taps = learned(config, [row, column], [h, w]);
                        self.taps.extend(taps.map(|taps| taps.map(|(at, weight)| (skipped + at, weight))));
                        self.patch_rows.push(self.n + p);
                    }
                    self.n += per_unit;
                }
                self.windows.push(run(start, self.n));
            }
            self.full.push(run(frame_start, self.n));
        }
        Ok(())
    }
}

/// cos and sin of one axis by position.
struct RopeAxis(Vec<Vec<(f32, f32)>>);

impl RopeAxis {
    fn new(tower: &VisionPlan, positions: usize) -> Self {
        let hd = tower.config.hidden_size / tower.config.num_heads;
        // A tower without rope rotates by zero, which changes no value.
        let frequencies =
            tower.rope_theta.map_or_else(|| vec![0.0; hd / 4], |theta| inverse_frequencies(hd / 2, theta));
        Self((0..positions).map(|p| frequencies.iter().map(|&f| cos_sin(p as i32, f)).collect()).collect())
    }

    fn extend(&self, position: [usize; 2], cos: &mut Vec<f32>, sin: &mut Vec<f32>) {
        for p in position {
            cos.extend(self.0[p].iter().map(|x| x.0));
            sin.extend(self.0[p].iter().map(|x| x.1));
        }
    }
}

/// Rows that attend to each other.
pub fn run(start: usize, end: usize) -> PackRows {
    PackRows { prefix: Some(Run { start, len: end - start }), ..PackRows::default() }
}
