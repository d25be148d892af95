//! The inputs and results of a memory estimate, shared by the estimates for the host, for GPUs and for torch.

use super::shapes::Shapes;
use quorum_core::footprint;
use serde::Serialize;

/// Bytes of an f32.
pub(super) const F32: u64 = 4;
/// Allocation limits shared with the processes.
pub(super) const ROWS: u64 = footprint::ROWS as u64;
pub(super) const VERSIONS: u64 = footprint::VERSIONS as u64;
const SPILLED: u64 = footprint::LARGE_VERSION as u64;
const LARGE: u64 = footprint::LARGE_PARAMS as u64;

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
    pub learning: Learning,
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
    pub teacher_tokens: u64,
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

/// The parts of a model that have trainable weights or adapters. PyTorch saves the inputs of only those.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Learning {
    pub norms: bool,
    /// Any of q, k and v.
    pub attention_in: bool,
    pub attention_out: bool,
    /// The gate or the up projection.
    pub mlp_in: bool,
    pub mlp_out: bool,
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

/// A change of settings and its effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Remedy {
    /// Settings, as they are written after `--set`.
    pub change: String,
    /// Total bytes of all processes after the change.
    pub total: u64,
    pub fits: bool,
}

impl Demand {
    pub(super) fn trainable_bytes(&self) -> u64 {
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
    pub(super) fn rows(&self) -> u64 {
        self.prompts_per_lease * self.answers.max(self.eval_samples)
    }

    pub(super) fn all_panels(&self) -> u64 {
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
    pub(super) fn batch(&self, pack_rows: u64) -> (u64, u64) {
        let together = (ROWS / self.prompt.usual_tokens.max(1)).max(1);
        (pack_rows.max(ROWS), self.prompt.longest_patches.max(together * self.prompt.usual_patches))
    }

    /// Tokens, log-probs and texts of one step's samples.
    pub(super) fn samples(&self) -> u64 {
        self.prompts_per_step * self.group_size * self.max_new_tokens * 16
    }
}

/// Number of versions of the parameters, or of their panels, that a process holds.
pub(super) fn versions(elements: u64) -> u64 {
    if elements > LARGE { 1 } else { VERSIONS }
}

/// How many of a batch's patches go through the tower at once: a frozen one takes one image or tile at a time.
pub(super) fn tower_rows(s: &Shapes, d: &Demand, patches: u64) -> u64 {
    let one = s.vision.and_then(|v| v.tile).unwrap_or(d.prompt.longest_patches);
    if d.vision_trained { patches } else { patches.min(one) }
}
