//! Collects what a run's memory depends on from its settings, data and devices.

use super::batch::Amounts;
use super::estimate::{Demand, PromptSize};
use super::gpus::{Placement, on_gpu};
use super::prompts::Prompts;
use super::training::Training;
use super::{ASSUMED_TOKENS, Setting};
use quorum_core::config::{ObjectiveKind, RunConfig};
use quorum_core::reward::RewardSource;
use quorum_data::Dataset;

/// The options of a multiple-choice question, each of whose rotations is a prompt of its own.
const USUAL_OPTIONS: u32 = 4;

/// A run's settings, and what is known of its data.
pub(super) struct Workload<'a> {
    pub config: &'a RunConfig,
    pub train: Option<&'a Dataset>,
    pub test: Option<&'a Dataset>,
    pub prompts: Option<&'a Prompts>,
    pub batch: Option<&'a Amounts>,
}

impl Workload<'_> {
    pub fn to_demand(&self, training: &Training, setting: Setting, cores: u64) -> Demand {
        let config = self.config;
        let placement = Placement::new(setting.devices, config.learner.ranks, setting.room);
        let served = setting.served || config.cluster.colocate;
        Demand {
            in_files: served && config.train.lora.rank == 0 && !config.cluster.weight_delta,
            worker_elsewhere: served || on_gpu(&setting.devices.workers),
            learner_elsewhere: on_gpu(&placement.learner),
            ..training.apply(&collect_sizes(self, cores, setting.workers))
        }
    }
}

/// Collects the settings and data sizes. [`Training::apply`] fills in the trainable sizes.
fn collect_sizes(workload: &Workload, cores: u64, workers: u64) -> Demand {
    let c = workload.config;
    let r = &c.rollout;
    let t = &c.teacher;
    let sampled = c.objective.kind.samples();
    let orders = if c.view.rotate_options { USUAL_OPTIONS.min(r.group_size) } else { 1 };
    let (group, augmentations) = if sampled { (r.group_size.max(1), c.view.count.max(orders)) } else { (1, 1) };
    let group = u64::from(group);
    // The responses of two teacher generations are held at once.
    let teacher_responses =
        workload.batch.filter(|_| c.imitates()).map_or(0, |b| b.teacher_leases.min(2 * b.most_taught));
    let assumed = PromptSize { longest_tokens: ASSUMED_TOKENS, usual_tokens: ASSUMED_TOKENS, ..PromptSize::default() };
    let sets = || [workload.train, workload.test].into_iter().flatten();
    let images = sets().map(data_bytes).sum::<u64>() + sets().map(Dataset::buffer_bytes).max().unwrap_or(0);
    Demand {
        reference: c.objective.keeps_reference(),
        average: c.teacher.averages(),
        scored: sampled && (c.optim.gradient_batches > 1 || c.objective.distils()),
        weighed: c.rollout.reward == RewardSource::SelfCertainty,
        pairs: c.objective.kind == ObjectiveKind::Dpo,
        gradient_batches: u64::from(c.optim.gradient_batches.max(1)),
        lanes: u64::from(c.learner.lanes.max(1)),
        ranks: u64::from(c.learner.ranks.max(1)),
        learner_threads: match c.learner.threads {
            0 => (cores / u64::from(c.learner.ranks.max(1))).max(1),
            n => n.into(),
        },
        worker_threads: cores.div_ceil(workers.max(1)).max(1),
        supervised: !c.objective.kind.samples(),
        prompts_per_step: u64::from(r.prompts_per_step.max(1)) + u64::from(c.replay_rows()),
        group_size: group,
        train_size: if r.train_size == 0 { group } else { u64::from(r.train_size) },
        answers: group.max(t.samples.into()),
        eval_samples: if c.eval.enabled { u64::from(c.eval.samples.max(1)) } else { 0 },
        views: augmentations.into(),
        asked_views: u64::from(if t.votes() { augmentations.max(t.views) } else { augmentations }),
        teacher_tokens: teacher_responses * u64::from(r.max_new_tokens),
        prompts_per_lease: u64::from(c.cluster.prompts_per_lease.max(1)),
        max_new_tokens: u64::from(r.max_new_tokens),
        eval_tokens: if c.eval.enabled { u64::from(c.eval_tokens()) } else { 0 },
        micro_batch_tokens: u64::from(c.train.micro_batch_tokens),
        prompt: workload.prompts.filter(|p| p.tokens.max > 0).map_or(assumed, Prompts::size),
        data_bytes: images,
        max_lag: if sampled { r.max_lag.into() } else { 0 },
        partial: sampled && r.partial,
        torch: c.learner.uses_torch(),
        colocate: c.cluster.colocate,
        ..Demand::default()
    }
}

/// Measured memory per image that stays on disk, in bytes.
const INDEX_ENTRY: u64 = 800;

/// Bytes of a data set in memory: texts, the index of its images, and the images that are too small to leave on disk.
fn data_bytes(data: &Dataset) -> u64 {
    let text = |t: &Option<String>| t.as_ref().map_or(0, String::len);
    data.records()
        .iter()
        .map(|r| {
            let images: u64 =
                r.images.iter().map(|i| if i.stored.is_some() { INDEX_ENTRY } else { i.size() + 64 }).sum();
            images + (r.question.len() + text(&r.answer) + text(&r.response) + text(&r.system) + size_of_val(r)) as u64
        })
        .sum()
}
