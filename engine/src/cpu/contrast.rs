//! A contrastive model's embeddings of images and texts.
//! Each depends on its own input alone, bit for bit, whatever else is in the batch.

use crate::cpu::block::{Rows, keep};
use crate::cpu::engine::CpuEngine;
use crate::cpu::forward::Workspace;
use crate::cpu::projector::take_rows;
use crate::cpu::tape::Keep;
use crate::cpu::weights::Weights;
use crate::error::EngineError;
use crate::kernels::buffer::Buffer;
use crate::kernels::norm::add_assign;
use crate::kernels::packs::{AttentionScratch, attend_packs};
use crate::plan::contrast::{AttentionPool, Contrast};
use crate::plan::frozen_tower::Embeddings;
use crate::plan::vision_rows::{VisionRows, run};
use crate::plan::{Block, Plan, VisionPlan};
use crate::schedule::side_by_side;
use quorum_core::HostWeights;
use quorum_model::EncodedImage;

/// Rows that pass the layers together: enough to outweigh reading the weights, and few enough to stay in the
/// processor's cache.
const BATCH_ROWS: usize = 512;

impl CpuEngine {
    fn contrast(&self) -> Result<(&Contrast, &VisionPlan), EngineError> {
        let both = self.plan.contrast.as_ref().zip(self.plan.vision.as_ref());
        both.ok_or_else(|| EngineError::Request("the model is not a contrastive one".into()))
    }

    /// The embedding of each image, of length 1; by way of the cache, if there is one.
    ///
    /// # Errors
    /// The model is not contrastive, or an image does not fit it.
    pub fn embed_images(&self, images: &[&EncodedImage]) -> Embeddings {
        let (contrast, vision) = self.contrast()?;
        let run = |images: &[&EncodedImage]| {
            let rows = vision.config.num_position_embeddings;
            self.in_batches(images, rows, |w, images, ws| contrast.images(vision, w, images, ws))
        };
        match &self.plan.frozen_tower {
            Some(tower) => tower.embeddings(images, run),
            None => run(images),
        }
    }

    /// The embedding of each text, of length 1.
    ///
    /// # Errors
    /// The model is not contrastive, or a text does not fit it.
    pub fn embed_texts(&self, texts: &[&[u32]]) -> Embeddings {
        let contrast = self.contrast()?.0;
        let text = &self.plan.config.text;
        let fits = |ids: &&[u32]| {
            (1..=text.max_positions).contains(&ids.len()) && ids.iter().all(|&id| (id as usize) < text.vocab_size)
        };
        if !texts.iter().all(fits) {
            return Err(EngineError::Request("a caption is empty, too long or outside the vocabulary".into()));
        }
        let run = |texts: &[&[u32]]| {
            self.in_batches(texts, text.max_positions, |w, texts, ws| Ok(contrast.texts(&self.plan, w, texts, ws)))
        };
        match &self.plan.frozen_tower {
            Some(tower) => tower.embed_texts(&self.plan.config, texts, run),
            None => run(texts),
        }
    }

    /// The logit of an image and a text, from their embeddings.
    ///
    /// # Errors
    /// The model is not contrastive.
    pub fn contrastive_logits<'a>(
        &self,
        image: &[f32],
        texts: impl Iterator<Item = &'a [f32]>,
    ) -> Result<Vec<f32>, EngineError> {
        let contrast = self.contrast()?.0;
        let panels = self.pool.panels(&self.plan, &HostWeights::default(), 1)?;
        let w = panels.weights(&[]);
        let scale = f64::from(w.vector(&contrast.log_scale)[0]).exp();
        let bias = contrast.bias.as_ref().map_or(0.0, |bias| f64::from(w.vector(bias)[0]));
        Ok(texts.map(|text| (scale * dot(image, text) + bias) as f32).collect())
    }

    /// Shares items of so many `rows` each among the threads. `embed` gives the embeddings of some, one after another.
    fn in_batches<T: Sync>(
        &self,
        items: &[T],
        rows: usize,
        embed: impl Fn(&Weights, &[T], &mut Workspace) -> Result<Vec<f32>, EngineError> + Sync,
    ) -> Embeddings {
        let panels = self.pool.panels(&self.plan, &HostWeights::default(), 1)?;
        let size = (BATCH_ROWS / rows).min(items.len().div_ceil(self.threads)).max(1);
        let batches = Vec::from_iter(items.chunks(size));
        let all = side_by_side(self.threads, batches.len(), |i| {
            self.pool.with_workspace(|ws| embed(&panels.weights(&[]), batches[i], ws))
        })?;
        let unit = |x: &[f32]| {
            let length = dot(x, x).sqrt();
            Vec::from_iter(x.iter().map(|&x| (f64::from(x) / length) as f32))
        };
        Ok(all.iter().flat_map(|batch| batch.chunks_exact(self.plan.head.n_out)).map(unit).collect())
    }
}

fn dot(a: &[f32], b: &[f32]) -> f64 {
    a.iter().zip(b).map(|(&a, &b)| f64::from(a) * f64::from(b)).sum()
}

fn taken(x: &[f32], rows: &[usize], width: usize) -> Vec<f32> {
    let mut out = vec![0.0; rows.len() * width];
    take_rows(x, rows, width, &mut out);
    out
}

impl Contrast {
    fn images(
        &self,
        v: &VisionPlan,
        w: &Weights,
        images: &[&EncodedImage],
        ws: &mut Workspace,
    ) -> Result<Vec<f32>, EngineError> {
        let r = VisionRows::new(v, images)?;
        let d = v.config.hidden_size;
        let b = &mut ws.vision;
        v.embed(w, &r, images, b, &mut |_, _| {});
        if let Some(norm) = &self.image_norm {
            norm.forward(w, &b.x, r.n, &mut Buffer::default(), &mut ws.x);
            keep(&mut b.x, &ws.x[..r.n * d]);
        }
        for (i, block) in v.blocks.iter().enumerate() {
            ws.tape.forward(i, block, w, v.rows(&r, i), &mut b.x, Keep::Nothing, &mut ws.scratch);
        }
        let Some((pool, block)) = self.pool.as_ref().zip(v.blocks.first()) else {
            let each = Vec::from_iter(0..images.len());
            v.projector.forward(w, &taken(&b.x, &r.class_rows, d), &each, &mut b.main);
            return Ok(b.main.out[..images.len() * v.config.out_hidden_size].to_vec());
        };
        v.projector.forward(w, &b.x[..r.n * d], &r.unit, &mut b.main);
        Ok(pool.forward(w, block, v.rows(&r, 0), &b.main.out, &mut ws.x))
    }

    fn texts(&self, plan: &Plan, w: &Weights, texts: &[&[u32]], ws: &mut Workspace) -> Vec<f32> {
        let d = plan.hidden();
        let n = texts.iter().map(|ids| ids.len()).sum();
        let x = ws.x.reserve_slice(n * d);
        let mut packs = Vec::new();
        let mut at = 0;
        for ids in texts {
            let own = &mut x[at * d..(at + ids.len()) * d];
            plan.embed_tokens(w, ids, own);
            add_assign(own, &w.vector(&self.text_positions)[..ids.len() * d]);
            packs.push(run(at, at + ids.len()));
            at += ids.len();
        }
        // A rotation by zero changes no value.
        let rows = Rows { n, packs: &packs, cos: &vec![1.0; n], sin: &vec![0.0; n] };
        for (i, block) in plan.blocks.iter().enumerate() {
            ws.tape.forward(i, block, w, rows, x, Keep::Nothing, &mut ws.scratch);
        }
        let mut normed = Buffer::default();
        let mut out = vec![0.0; texts.len() * plan.head.n_out];
        plan.norm.forward(w, &taken(x, &rows.ends(), d), texts.len(), &mut Buffer::default(), &mut normed);
        plan.head.forward(w, &normed, texts.len(), &mut out);
        out
    }
}

impl AttentionPool {
    /// One row for each image of `x`. Its heads are those of `like`.
    fn forward(&self, w: &Weights, like: &Block, rows: Rows, x: &[f32], qkv: &mut Buffer) -> Vec<f32> {
        let d = self.out.n_in;
        let ends = rows.ends();
        let mut probe = vec![0.0; 3 * d];
        self.qkv.forward(w, w.vector(&self.probe), 1, &mut probe);
        let qkv = qkv.reserve_slice(rows.n * 3 * d);
        self.qkv.forward(w, x, rows.n, qkv);
        // The probe's query replaces each image's last query, and only those rows are read.
        for end in &ends {
            qkv[end * 3 * d..][..d].iter_mut().zip(&probe).for_each(|(q, probe)| *q = probe * like.scale());
        }
        let mut attended = vec![0.0; rows.n * d];
        let scratch = &mut AttentionScratch::default();
        attend_packs(&like.geometry(), rows.packs, rows.n, qkv, &mut attended, None, true, scratch);
        let mut out = vec![0.0; ends.len() * d];
        self.out.forward(w, &taken(&attended, &ends, d), ends.len(), &mut out);
        let [mut stats, mut normed, mut hidden, mut act] = std::array::from_fn(|_| Buffer::default());
        self.norm.forward(w, &out, ends.len(), &mut stats, &mut normed);
        self.mlp.inner(w, &normed, ends.len(), &mut hidden, &mut act);
        self.mlp.down.forward_add(w, &act, ends.len(), &mut out);
        out
    }
}
