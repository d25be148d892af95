//! Checks that a run which is about to start fits in this machine's memory.
//!
//! `plan` estimates the worst case, in which every response reaches its limit and the longest prompts meet. Only a run
//! that is too large even in the best case is certain to fail.

use super::demand::Workload;
use super::estimate::{Demand, PromptSize};
use super::mistakes::declares_bf16;
use super::text::bytes;
use super::training::training;
use super::work::SHORT_ANSWER;
use super::{Machine, MemoryPlan, Model, Processes, Setting, batch, memory_plan, prompts};
use quorum_core::shell;
use quorum_model::{Arithmetic, ModelConfig};
use quorum_votes::inputs::RunInputs;
use std::path::Path;

/// A run may need more memory than is free.
#[derive(Debug)]
pub struct Shortage {
    /// Whether even the best case needs more than all of the machine's RAM.
    pub is_certain: bool,
    /// The sizes, and the settings that would help.
    pub message: String,
}

/// Returns `None` if the run fits, or if its model's memory cannot be estimated.
pub fn find_shortage(inputs: &RunInputs, setting: Setting, machine: Machine) -> Option<Shortage> {
    let config = &inputs.config;
    let json = std::fs::read(Path::new(&config.model.path).join("config.json")).ok()?;
    let shapes = ModelConfig::from_json(&json).ok().filter(|model| model.family.arithmetic > Arithmetic::Library)?;
    let model = Model::new(shapes, declares_bf16(&json));
    let training = training(&config.train, &model.config, &model.layout, model.stored_bf16).ok()?;

    let train = inputs.train().input_rows();
    let prompts = prompts::measure(config, inputs.processor()?, train, setting.sample);
    let batch = batch(config, train.len() as u64, inputs.questions().into());
    let workload =
        Workload { config, train: Some(train), test: inputs.test(), prompts: Some(&prompts), batch: Some(&batch) };
    let demand = workload.to_demand(&training, setting, machine.cores);
    let worst = memory_plan(&model, &config.train, &demand, setting.workers, machine);
    if worst.fits {
        return None;
    }

    let least = Processes::estimate(&model.shapes, &assume_best_case(&demand)).total(demand.ranks, setting.workers);
    // Only the CPU engine's estimate has been compared with measured peaks.
    let is_reliable = !demand.torch && !demand.learner_elsewhere;
    let is_certain = is_reliable && config.run.steps > 0 && least > machine.ram;
    let most = bytes(worst.total);
    let sizes = if is_certain {
        format!("this run needs {} to {most} of memory, and this machine has {}", bytes(least), bytes(machine.ram))
    } else {
        format!("in the worst case, this run needs {most} of memory, and {} are free", bytes(machine.available))
    };
    Some(Shortage { is_certain, message: format!("{sizes}. {}", describe_remedy(&worst)) })
}

/// The same run with short responses, prompts of the usual length, and one prompt at a time on each worker.
fn assume_best_case(demand: &Demand) -> Demand {
    let prompt = demand.prompt;
    // A thread without work takes no memory.
    let packs_at_once = demand.prompts_per_step.div_ceil(demand.gradient_batches) * demand.views;
    let busy_lanes = packs_at_once.min(demand.lanes).div_ceil(demand.ranks);
    Demand {
        max_new_tokens: demand.max_new_tokens.min(SHORT_ANSWER),
        eval_tokens: demand.eval_tokens.min(SHORT_ANSWER),
        teacher_tokens: 0,
        prompts_per_lease: 1,
        worker_threads: 1,
        learner_threads: demand.learner_threads.min(busy_lanes),
        prompt: PromptSize { longest_tokens: prompt.usual_tokens, longest_patches: prompt.usual_patches, ..prompt },
        ..demand.clone()
    }
}

/// Gives the first of `plan`'s remedies that is enough, as flags.
fn describe_remedy(plan: &MemoryPlan) -> String {
    let Some(remedy) = plan.remedies.iter().find(|remedy| remedy.fits) else {
        return "Use a smaller model, or lower data.max_pixels or rollout.max_new_tokens; `quorum plan` shows what takes \
                the memory"
            .to_owned();
    };
    format!("It needs at most {} with `{}`", bytes(remedy.total), format_flags(&remedy.change))
}

fn format_flags(change: &str) -> String {
    // A list must stay one word.
    let change = change.replace("\", \"", "\",\"");
    let to_flag = |word: &str| {
        if word.contains('=') { format!("--set {}", shell::word(word)) } else { word.trim_end_matches(',').to_owned() }
    };
    change.split(' ').map(to_flag).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_best_case_counts_only_the_threads_that_have_work() {
        let step = Demand { prompts_per_step: 6, gradient_batches: 2, views: 1, ..Demand::default() };
        let best = assume_best_case(&Demand { lanes: 8, ranks: 1, learner_threads: 64, worker_threads: 64, ..step });
        assert_eq!((best.learner_threads, best.worker_threads), (3, 1));
    }

    #[test]
    fn remedies_can_be_pasted_into_a_shell() {
        assert_eq!(format_flags("--workers 1, a.b=1 c.d=true"), "--workers 1 --set a.b=1 --set c.d=true");
        assert_eq!(format_flags(r#"train.freeze=["a", "b"]"#), r#"--set 'train.freeze=["a","b"]'"#);
    }
}
