//! Suggests changes for a run that does not fit in memory, and estimates each one's effect with the memory model.

use super::estimate::{Demand, Remedy};
use super::gpus::{GpuPlan, Placement};
use super::memory::Processes;
use super::shapes::Model;
use super::training::training;
use quorum_core::config::{LoraSection, Precision, TrainSection};

/// Rank of the adapters that are suggested.
const RANK: u32 = 16;

/// Tries single changes of `demand` and `train`, then all together.
pub(super) fn remedies(
    model: &Model,
    train: &TrainSection,
    demand: &Demand,
    workers: u64,
    available: u64,
) -> Vec<Remedy> {
    let estimate = |change: String, train: &TrainSection, demand: &Demand, workers: u64| {
        let demand = trained(model, train, demand)?;
        let total = Processes::estimate(&model.shapes, &demand).total(demand.ranks, workers);
        Some(Remedy { change, total, fits: total <= available })
    };
    let mut out = Vec::new();
    let alone = Demand { worker_threads: demand.worker_threads * workers.max(1), ..demand.clone() };
    if workers > 1 {
        out.extend(estimate("--workers 1".to_owned(), train, &alone, 1));
    }
    let s = &Setup::new(train, demand);
    let single = [leased(s, 1), checkpointed(s), one_response(s), one_lane(s), narrow(s), frozen(s, model), adapted(s)];
    for s in single.into_iter().flatten() {
        out.extend(estimate(s.flags().replace("--set ", ""), &s.train, &s.demand, workers));
    }
    let lora = LoraSection { rank: train.lora.rank.max(RANK), ..train.lora.clone() };
    let least =
        TrainSection { freeze: Vec::new(), precision: Precision::Bf16, checkpointing: true, lora, ..train.clone() };
    let small = Demand { lanes: 1, prompts_per_lease: 1, micro_batch_tokens: demand.max_new_tokens, ..alone };
    let all = format!(
        "--workers 1, train.lora.rank={} train.precision=bf16 train.checkpointing=true learner.lanes=1 \
         cluster.prompts_per_lease=1 train.micro_batch_tokens={}",
        least.lora.rank, small.micro_batch_tokens
    );
    out.extend(estimate(all, &least, &small, workers.min(1)));
    out
}

/// `demand` with the sizes that `train` gives. `None` if the model cannot be trained so.
fn trained(model: &Model, train: &TrainSection, demand: &Demand) -> Option<Demand> {
    Some(training(train, &model.config, &model.layout, model.stored_bf16).ok()?.apply(demand))
}

/// A candidate setup and the changes that led to it.
#[derive(Clone)]
struct Setup {
    /// (flag or key, value) pairs.
    changes: Vec<(&'static str, String)>,
    train: TrainSection,
    demand: Demand,
}

/// Applies changes, cheapest first, until the run fits on the GPUs or no further change helps.
pub(super) fn on_gpus(model: &Model, train: &TrainSection, demand: &Demand, placement: &Placement) -> Option<Remedy> {
    let plan = |s: &Setup| GpuPlan::estimate(&model.shapes, &trained(model, &s.train, &s.demand)?, placement);
    let mut setup = Setup::new(train, demand);
    let mut found = plan(&setup)?;
    // After each improvement, start again from the cheapest change.
    let changes = [checkpointed, one_response, half_the_lease, narrow, adapted];
    let better = |setup: &Setup, found: &GpuPlan| {
        let tried = changes.iter().filter_map(|change| change(setup)).filter_map(|next| plan(&next).map(|p| (next, p)));
        tried.into_iter().find(|(_, then)| then.excess() < found.excess())
    };
    while let Some(next) = better(&setup, &found) {
        (setup, found) = next;
    }
    (!setup.changes.is_empty()).then(|| Remedy { change: setup.flags(), total: found.fullest(), fits: found.fits() })
}

impl Setup {
    fn new(train: &TrainSection, demand: &Demand) -> Self {
        Self { changes: Vec::new(), train: train.clone(), demand: demand.clone() }
    }

    fn flags(&self) -> String {
        self.changes.iter().map(|(key, value)| format!("{key}{value}")).collect::<Vec<_>>().join(" ")
    }

    fn with(mut self, key: &'static str, value: impl ToString) -> Self {
        self.changes.retain(|(old, _)| *old != key);
        self.changes.push((key, value.to_string()));
        self
    }
}

fn checkpointed(s: &Setup) -> Option<Setup> {
    let train = TrainSection { checkpointing: true, ..s.train.clone() };
    (!s.train.checkpointing).then(|| Setup { train, ..s.clone() }.with("--set train.checkpointing=", true))
}

fn one_response(s: &Setup) -> Option<Setup> {
    let tokens = s.demand.max_new_tokens;
    let demand = Demand { micro_batch_tokens: tokens, ..s.demand.clone() };
    (s.demand.branch_rows() > tokens)
        .then(|| Setup { demand, ..s.clone() }.with("--set train.micro_batch_tokens=", tokens))
}

fn leased(s: &Setup, prompts: u64) -> Option<Setup> {
    let demand = Demand { prompts_per_lease: prompts, ..s.demand.clone() };
    let fewer = (1..s.demand.prompts_per_lease).contains(&prompts);
    fewer.then(|| Setup { demand, ..s.clone() }.with("--set cluster.prompts_per_lease=", prompts))
}

fn half_the_lease(s: &Setup) -> Option<Setup> {
    leased(s, s.demand.prompts_per_lease / 2)
}

fn one_lane(s: &Setup) -> Option<Setup> {
    let demand = Demand { lanes: 1, ..s.demand.clone() };
    (s.demand.lanes > 1 && !s.demand.torch).then(|| Setup { demand, ..s.clone() }.with("--set learner.lanes=", 1))
}

fn frozen(s: &Setup, model: &Model) -> Option<Setup> {
    let parts = if model.config.sees() { &["vision", "embeddings"][..] } else { &["embeddings"] };
    let train = TrainSection { freeze: parts.iter().map(|p| (*p).to_owned()).collect(), ..s.train.clone() };
    (s.train.lora.rank == 0 && s.train.freeze.is_empty())
        .then(|| Setup { train, ..s.clone() }.with("--set train.freeze=", format!("{parts:?}")))
}

fn narrow(s: &Setup) -> Option<Setup> {
    let train = TrainSection { precision: Precision::Bf16, ..s.train.clone() };
    (s.train.precision == Precision::F32).then(|| Setup { train, ..s.clone() }.with("--set train.precision=", "bf16"))
}

fn adapted(s: &Setup) -> Option<Setup> {
    let lora = LoraSection { rank: RANK, ..s.train.lora.clone() };
    let train = TrainSection { freeze: Vec::new(), lora, ..s.train.clone() };
    (s.train.lora.rank == 0).then(|| Setup { train, ..s.clone() }.with("--set train.lora.rank=", RANK))
}
