//! Which GPUs get a learner rank and which a server. Servers take the first GPUs, and ranks the last.

use super::{AutoRun, Hardware};
use quorum_core::text::count;

/// Where `--learner-device` puts the learner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LearnerPlace {
    /// The flag was not given.
    Anywhere,
    Cpu,
    /// On the last GPUs, this many of them.
    LastGpus(u32),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Roles {
    pub ranks: u32,
    /// `None` if the learner computes on the CPU.
    pub first_rank_gpu: Option<u32>,
    pub servers: u32,
    /// Whether servers and ranks take turns on the same GPUs.
    pub colocate: bool,
}

pub(super) fn assign(run: AutoRun, hardware: &Hardware) -> Result<Roles, String> {
    let config = run.config;
    let gpus = hardware.gpus;
    let colocate = decide_colocation(run, hardware);
    if hardware.learner == LearnerPlace::Cpu {
        let servers = hardware.named_servers.unwrap_or(gpus);
        return Ok(Roles { ranks: config.learner.ranks, first_rank_gpu: None, servers, colocate });
    }

    let is_split = hardware.launches_servers && !colocate;
    let reserved = if is_split { hardware.named_servers.unwrap_or(1) } else { 0 };
    let available = match hardware.learner {
        LearnerPlace::LastGpus(named) => named.min(gpus.saturating_sub(reserved)),
        _ => gpus.saturating_sub(reserved),
    };
    if available == 0 {
        return Err(explain_lack_of_gpus(run, gpus));
    }

    let is_free_split = is_split && hardware.learner == LearnerPlace::Anywhere && hardware.named_servers.is_none();
    let ranks = if run.given.contains("learner.ranks") {
        config.learner.ranks
    } else if run.stored.is_some() {
        config.learner.ranks.min(available)
    } else if is_free_split {
        gpus.div_ceil(2)
    } else {
        available
    };
    if ranks > available {
        let left = count(available.into(), "GPU");
        return Err(format!("learner.ranks is {ranks}, but the learner can have only {left}; add --ranks {available}"));
    }

    let servers = hardware.named_servers.unwrap_or(if is_split { gpus - ranks } else { gpus });
    Ok(Roles { ranks, first_rank_gpu: Some(gpus - ranks), servers, colocate })
}

fn decide_colocation(run: AutoRun, hardware: &Hardware) -> bool {
    if run.given.contains("cluster.colocate") {
        return run.config.cluster.colocate;
    }
    let has_all_gpus = match hardware.learner {
        LearnerPlace::Anywhere => true,
        LearnerPlace::Cpu => false,
        LearnerPlace::LastGpus(named) => named == hardware.gpus,
    };
    let is_possible = hardware.launches_servers && hardware.can_share && run.config.rollout.max_lag == 0;
    match run.stored {
        // A single GPU leaves no choice.
        Some(stored) => is_possible && (stored.cluster.colocate || (has_all_gpus && hardware.gpus == 1)),
        None => is_possible && has_all_gpus,
    }
}

fn explain_lack_of_gpus(run: AutoRun, gpus: u32) -> String {
    let (cause, fix) = if run.config.rollout.max_lag > 0 {
        ("rollout.max_lag samples while the learner trains", "add --set rollout.max_lag=0")
    } else if run.given.contains("cluster.colocate") {
        ("cluster.colocate is false", "add --colocate")
    } else {
        (
            "only vLLM without --engine-nccl can take turns with the learner, on a GPU that admits several processes",
            "use vLLM, and the compute mode of `nvidia-smi -c DEFAULT`",
        )
    };
    format!("{cause}, so server and learner each need a GPU, and there is only {}; {fix}", count(gpus.into(), "GPU"))
}
