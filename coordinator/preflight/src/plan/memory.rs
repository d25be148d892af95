//! Estimates each process's peak memory from shapes and settings. Pure. Lengths and packing use upper bounds.
//! A benchmark compares this with measured peaks, so every term names the buffer it models.

use super::shapes::{Blocks, Shapes, padded};
use quorum_core::footprint;
use serde::Serialize;

/// Bytes per token of a stored teacher response: its id and its share of the text.
const TEACHER_TOKEN_BYTES: u64 = 9;
/// Bytes of an f32.
const F32: u64 = 4;
/// Allocation limits shared with the processes.
const ROWS: u64 = footprint::ROWS as u64;
const LOGITS: u64 = footprint::LOGITS as u64;
const DEPTH: u64 = footprint::DEPTH as u64;
const VERSIONS: u64 = footprint::VERSIONS as u64;
const SPILLED: u64 = footprint::LARGE_VERSION as u64;
const WORKER_CACHE: u64 = footprint::WORKER_IMAGES as u64;
const LEARNER_CACHE: u64 = footprint::LEARNER_IMAGES as u64;
const LARGE: u64 = footprint::LARGE_PARAMS as u64;
const PRODUCT: u64 = footprint::BLOCK as u64;
/// Fewest rows of logits that are held at once: those of the kernel's tile.
const LEAST_LOGIT_ROWS: u64 = 12;
/// Measured overhead of the coordinator's larger executable, ledger and servers.
const SERVICES: u64 = 20 << 20;
/// Measured overhead of executable, runtime and thread stacks. `TOKEN` is the tokenizer's, per vocabulary entry.
const BASE: u64 = 30 << 20;
const TOKEN: u64 = 480;

/// Lengths of prompts. `usual` is the median.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct PromptSize {
    pub longest_tokens: u64,
    pub usual_tokens: u64,
    pub longest_patches: u64,
    pub usual_patches: u64,
}

/// Settings and data that memory depends on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Demand {
    /// Trainable parameters, including adapters.
    pub trainable: u64,
    /// Elements in the panels of trainable matrices. `panel_bytes` is the size of one element.
    pub panels: u64,
    pub panel_bytes: u64,
    /// Bytes of frozen weights in memory: matrices as panels, vectors in f32.
    pub frozen_bytes: u64,
    /// Gradients reach the vision tower.
    pub vision_trained: bool,
    /// A reference policy is held (β > 0, a teacher of its own weights).
    pub reference: bool,
    /// A moving-average teacher is held and published.
    pub average: bool,
    /// Responses get a forward pass, with any weights, before training.
    pub scored: bool,
    /// Workers run a second forward pass over their responses to compute self-certainty.
    pub weighed: bool,
    /// One pair per group is trained on, always in the same pass.
    pub pairs: bool,
    /// Optimiser steps per training step. With several, π_old is scored too.
    pub gradient_batches: u64,
    pub lanes: u64,
    /// Learner processes, across which lanes and Adam's moments are sharded.
    pub ranks: u64,
    pub learner_threads: u64,
    pub worker_threads: u64,
    /// Block activations are recomputed instead of kept.
    pub checkpointing: bool,
    pub supervised: bool,
    pub prompts_per_step: u64,
    /// Responses per prompt, in field order: sampled, trained on, maximum (including the teacher's), and in evaluation.
    pub group_size: u64,
    pub train_size: u64,
    pub answers: u64,
    pub eval_samples: u64,
    /// Augmentations per prompt that the learner trains on.
    pub views: u64,
    /// Augmentations per prompt that a worker samples from.
    pub asked_views: u64,
    /// Maximum tokens of teacher responses that the coordinator holds for self-training.
    pub lesson_tokens: u64,
    pub prompts_per_lease: u64,
    pub max_new_tokens: u64,
    /// Longest response of an evaluation; 0 = there is none.
    pub eval_tokens: u64,
    /// `train.micro_batch_tokens`.
    pub micro_batch_tokens: u64,
    pub prompt: PromptSize,
    /// Encoded training and test data, bytes.
    pub data_bytes: u64,
    /// The process computes on a GPU or server, so it needs less host memory (see `gpus.rs`).
    pub worker_elsewhere: bool,
    pub learner_elsewhere: bool,
    /// Steps sampled ahead, which keeps extra versions in the run directory.
    pub max_lag: u64,
    /// A worker fetches a new version while still sampling with the previous one.
    pub partial: bool,
    /// The learner computes with PyTorch.
    pub torch: bool,
    /// The learner shares its GPUs with the inference servers, in turns.
    pub colocate: bool,
    /// Workers hand versions to their servers as files, without holding them.
    pub in_files: bool,
}

/// One process's memory by category, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Footprint {
    /// Flat trainable parameters of each policy version held.
    pub weights: u64,
    /// A second copy of their matrices, packed for the matrix kernel.
    pub panels: u64,
    /// Frozen weights.
    pub frozen: u64,
    pub gradients: u64,
    /// Adam's two moments.
    pub optimizer: u64,
    /// Start weights for the KL term.
    pub reference: u64,
    pub kv: u64,
    /// Buffers of forward and backward passes.
    pub activations: u64,
    /// Data sets, images, prompts, samples.
    pub data: u64,
    pub base: u64,
}

impl Footprint {
    pub fn total(&self) -> u64 {
        let Self { weights, panels, frozen, gradients, optimizer, reference, kv, activations, data, base } = *self;
        [weights, panels, frozen, gradients, optimizer, reference, kv, activations, data, base].iter().sum()
    }
}

impl Demand {
    fn trainable_bytes(&self) -> u64 {
        self.trainable * F32
    }

    /// Bytes of a published version.
    pub fn wire_bytes(&self) -> u64 {
        self.trainable * self.panel_bytes
    }

    /// Bytes that published versions occupy in the run directory during the run.
    pub fn spilled_bytes(&self) -> u64 {
        match self.max_lag {
            0 if self.wire_bytes() <= SPILLED && !self.torch => 0,
            0 => (VERSIONS + 1 + u64::from(self.average)) * self.wire_bytes(),
            lag => (2 * lag + 2 + u64::from(self.average)) * self.wire_bytes(),
        }
    }

    /// Response rows in a worker's self-certainty pass.
    pub(crate) fn weighed_rows(&self) -> u64 {
        if self.weighed { self.group_size.div_ceil(self.asked_views.max(1)) * self.max_new_tokens } else { 0 }
    }

    /// Responses that a worker decodes at once at most.
    fn rows(&self) -> u64 {
        self.prompts_per_lease * self.answers.max(self.eval_samples)
    }

    fn all_panels(&self) -> u64 {
        versions(self.panels) * self.panels * self.panel_bytes
    }

    /// Response rows in the largest training pack, which holds the responses to one augmentation of a prompt.
    pub(crate) fn branch_rows(&self) -> u64 {
        if self.pairs {
            return 2 * self.max_new_tokens;
        }
        let branches = if self.supervised { 1 } else { self.train_size.div_ceil(self.views.max(1)) };
        let rows = branches * self.max_new_tokens;
        // A pass holds as many whole responses as fit, at least one.
        match self.micro_batch_tokens {
            0 => rows,
            limit => rows.min(limit.max(self.max_new_tokens)),
        }
    }

    /// (rows, patches) of the largest batch of small packs, or of the largest pack.
    fn batch(&self, pack_rows: u64) -> (u64, u64) {
        let together = (ROWS / self.prompt.usual_tokens.max(1)).max(1);
        (pack_rows.max(ROWS), self.prompt.longest_patches.max(together * self.prompt.usual_patches))
    }

    /// Tokens, log-probs and texts of one step's samples.
    fn samples(&self) -> u64 {
        self.prompts_per_step * self.group_size * self.max_new_tokens * 16
    }
}

/// Number of versions of the parameters, or of their panels, that a process holds.
fn versions(elements: u64) -> u64 {
    if elements > LARGE { 1 } else { VERSIONS }
}

/// Elements of one block's activations on `n` rows: `block::Activations` without its input and middle.
fn passing(b: &Blocks, n: u64) -> u64 {
    let raw = if b.qk_norm { n * (b.heads + b.kv_heads) * (b.head_dim + 1) } else { 0 };
    4 * n + n * b.qkv() + raw + 2 * b.heads * n + n * (b.attended() + b.gated + b.up)
}

/// Elements saved for a tower's backward pass on `n` rows (`tape::Tape`): all activations, only block inputs, or none.
fn saved_activations(b: &Blocks, n: u64, reached: bool, checkpointing: bool) -> u64 {
    let states = 2 * n * b.width;
    match (reached, checkpointing) {
        (false, _) => passing(b, n),
        (true, false) => b.count * (passing(b, n) + states),
        (true, true) => b.count * n * b.width + passing(b, n) + states + n * b.width,
    }
}

/// Elements of one block's `block::BlockScratch` on `n` rows, including a packed copy of the longest sequence for attention.
fn scratch(b: &Blocks, n: u64, backward: bool) -> u64 {
    let packed = 2 * padded(n) * b.head_dim;
    let forward = n * (b.width + b.ffn) + packed;
    if !backward {
        return forward;
    }
    let wide = b.up.max(b.qkv());
    let products = PRODUCT + padded(b.ffn.max(b.width).max(b.attended())) * DEPTH;
    forward + n * (b.width + wide + b.ffn.max(b.attended())) + products + packed
}

/// How many of a batch's patches go through the tower at once: a frozen one takes one image or tile at a time.
pub(super) fn tower_rows(s: &Shapes, d: &Demand, patches: u64) -> u64 {
    let one = s.vision.and_then(|v| v.tile).unwrap_or(d.prompt.longest_patches);
    if d.vision_trained { patches } else { patches.min(one) }
}

/// The vision tower's own buffers on `n` patches: `vision::VisionBuffers`.
fn vision_buffers(s: &Shapes, n: u64, backward: bool) -> u64 {
    let Some(v) = &s.vision else { return 0 };
    let units = n / v.merge.max(1);
    let forward = n * (v.patch + v.blocks.width) + units * v.projected;
    forward + if backward { n * v.blocks.width } else { 0 }
}

/// Elements for `m` rows of the head: normed states, one chunk of logits and one row of probabilities.
fn head(s: &Shapes, m: u64, backward: bool) -> u64 {
    let chunk = (LOGITS / s.vocab.max(1)).max(LEAST_LOGIT_ROWS).min(m.max(1));
    let states = if backward { 4 } else { 2 };
    // The gradient product packs a chunk's states once more.
    let packed = if backward { padded(s.text.width) * chunk.min(DEPTH) } else { 0 };
    m * s.text.width * states + (chunk + 1) * s.vocab + packed
}

/// One thread's workspace for a training pass, elements.
fn training_workspace(s: &Shapes, d: &Demand) -> u64 {
    let (n, patches) = d.batch(d.prompt.longest_tokens + d.branch_rows());
    let patches = tower_rows(s, d, patches);
    let stream = 2 * n * s.text.width;
    // Only the last row of a prompt predicts something, and every row of a response.
    let head_rows = n - d.prompt.longest_tokens.min(n) + 1;
    let text = saved_activations(&s.text, n, true, d.checkpointing) + stream + head(s, head_rows, true);
    let tower = d.vision_trained;
    let vision = s.vision.map_or(0, |v| saved_activations(&v.blocks, patches, tower, d.checkpointing));
    let scratches = s.vision.map_or(0, |v| scratch(&v.blocks, patches, tower)).max(scratch(&s.text, n, true));
    text + vision + vision_buffers(s, patches, tower) + scratches
}

/// One thread's workspace for a pass without gradients, elements.
fn scoring_workspace(s: &Shapes, d: &Demand, pack_rows: u64, head_rows: u64) -> u64 {
    let (n, patches) = d.batch(pack_rows);
    let patches = tower_rows(s, d, patches);
    let one = |b: &Blocks, n: u64| passing(b, n) + scratch(b, n, false);
    let text = one(&s.text, n) + n * s.text.width + head(s, head_rows, false);
    text + s.vision.map_or(0, |v| one(&v.blocks, patches)) + vision_buffers(s, patches, false)
}

/// Bytes of resized pixels and tokens for `prompts` prompts, with `augmentations` each.
fn encoded(s: &Shapes, d: &Demand, prompts: u64, augmentations: u64) -> u64 {
    let augmentations = augmentations.max(1);
    let patch = s.vision.map_or(0, |v| v.patch_bytes);
    let usual = prompts.saturating_sub(1) * d.prompt.usual_patches + d.prompt.longest_patches;
    usual * patch * augmentations + prompts * augmentations * d.prompt.longest_tokens * 24
}

/// Bytes of KV cache for one lease batch: one prefix per (prompt, augmentation), plus each sample's own tokens.
fn kv(s: &Shapes, d: &Demand) -> u64 {
    let b = &s.text;
    let prefix = padded(d.prompt.longest_tokens) * b.head_dim + padded(b.head_dim) * d.prompt.longest_tokens;
    let own = |tokens: u64| padded(tokens.saturating_sub(1).max(1)) * (b.head_dim + padded(b.head_dim));
    let answered = (d.answers * own(d.max_new_tokens)).max(d.eval_samples * own(d.eval_tokens));
    let attention = (b.count - b.recurrent) * b.kv_heads * (d.asked_views.max(1) * prefix + answered);
    F32 * d.prompts_per_lease * (attention + b.memory * (d.asked_views.max(1) + d.answers.max(d.eval_samples)))
}

/// Memory that every process needs before loading weights.
fn base(s: &Shapes) -> u64 {
    BASE + s.vocab * TOKEN
}

/// The coordinator: data sets, published versions and the one being uploaded; never the model itself.
pub fn coordinator(s: &Shapes, d: &Demand) -> Footprint {
    // Frozen weights are streamed from the model's files and never held.
    let held = if d.spilled_bytes() > 0 { 0 } else { (VERSIONS + 1) * d.wire_bytes() };
    let data = d.data_bytes + 2 * d.samples() + d.lesson_tokens * TEACHER_TOKEN_BYTES;
    Footprint { weights: held, data, base: base(s) + SERVICES, ..Footprint::default() }
}

/// The host memory of a process that computes on a GPU.
fn beside_gpu(f: Footprint) -> Footprint {
    Footprint { panels: 0, frozen: 0, kv: 0, activations: 0, ..f }
}

/// One rollout worker.
pub fn worker(s: &Shapes, d: &Demand) -> Footprint {
    let here = worker_here(s, d);
    let here = if d.in_files { Footprint { weights: 0, ..here } } else { here };
    if d.worker_elsewhere { beside_gpu(here) } else { here }
}

/// The learner.
pub fn learner(s: &Shapes, d: &Demand) -> Footprint {
    let here = learner_here(s, d);
    if d.torch {
        return super::torch::on_host(s, d, here);
    }
    if d.learner_elsewhere { beside_gpu(here) } else { here }
}

fn worker_here(s: &Shapes, d: &Demand) -> Footprint {
    let own = d.weighed_rows();
    let prefill = scoring_workspace(s, d, d.prompt.longest_tokens + own, 1 + own);
    let rows = d.rows();
    let b = &s.text;
    let share = rows.div_ceil(d.worker_threads.max(1));
    let decode = rows * (2 * b.width + b.qkv() + b.attended() + b.up + b.ffn);
    Footprint {
        weights: if d.partial { VERSIONS } else { versions(d.trainable) } * d.trainable_bytes(),
        panels: d.all_panels(),
        frozen: d.frozen_bytes,
        kv: kv(s, d),
        activations: F32 * (d.worker_threads * (prefill + head(s, share, false)) + decode),
        data: encoded(s, d, d.prompts_per_lease, d.asked_views) + d.data_bytes.min(WORKER_CACHE),
        base: base(s),
        ..Footprint::default()
    }
}

fn learner_here(s: &Shapes, d: &Demand) -> Footprint {
    // A lane without a pack is never touched.
    let lanes = d.lanes.min(d.prompts_per_step.div_ceil(d.gradient_batches.max(1)) * d.views.max(1)).max(1);
    let ranks = d.ranks.max(1);
    let lanes = lanes.div_ceil(ranks);
    let busy = d.learner_threads.min(lanes).max(1);
    let rows = d.prompt.longest_tokens + d.branch_rows();
    let scored = d.reference || d.scored;
    let scoring = if scored { scoring_workspace(s, d, rows, d.branch_rows().max(ROWS)) } else { 0 };
    // Workspaces are shared: a thread that scored uses the same one to train. More threads score than there are lanes.
    let idle = if scored { d.learner_threads - busy.min(d.learner_threads) } else { 0 };
    Footprint {
        weights: d.trainable_bytes(),
        panels: d.all_panels(),
        frozen: d.frozen_bytes,
        // Besides its lanes, a rank holds the reduced gradient of its shard.
        gradients: lanes * d.trainable_bytes() + if ranks > 1 { d.trainable_bytes() / ranks } else { 0 },
        optimizer: 2 * d.trainable_bytes() / ranks,
        reference: (u64::from(d.reference) + u64::from(d.average)) * d.trainable_bytes(),
        activations: F32 * (busy * training_workspace(s, d).max(scoring) + idle * scoring),
        data: encoded(s, d, d.prompts_per_step, d.views) + d.data_bytes.min(LEARNER_CACHE) + 4 * d.samples(),
        base: base(s),
        ..Footprint::default()
    }
}
