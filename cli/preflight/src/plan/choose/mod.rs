//! Chooses the settings that the user has left open: one pure function from what is known of the machine, the model and
//! the data, and from what a trial has found, to ordinary settings.

mod findings;
mod prompt;
mod situation;
#[cfg(test)]
mod tests;

pub use crate::prepare::answering::{Answering, BesideBare};
pub use findings::{ImageSize, SizeComparison, TrialFindings, VoteTrial};
pub use prompt::{BRIEF_INSTRUCTIONS, LETTER_INSTRUCTION, REASONING, choose_instruction, keeps_boxes};
pub use situation::{Place, Scope, Situation, Survey, count_parameters};

use crate::prepare::decisions::{Decision, Topic, read_key};
use quorum_core::config::{self, RunConfig};
use quorum_core::reward::RewardSource;

/// The size of SmolVLM-256M, on which the adapters' rate was tuned, and that rate.
const TUNED_SIZE: f64 = 256e6;
const TUNED_RATE: f64 = 2e-4;
/// From this size on, the rate is one that other trainers use for GRPO with LoRA.
const LARGE_SIZE: f64 = 3e9;
const LARGE_RATE: f64 = 1e-5;
/// What TRL advises for SFT with LoRA.
const LARGE_SFT_RATE: f64 = 1e-4;
/// With the default targets, these adapt every projection of the decoder.
const SFT_ADAPTERS: &str = "train.lora.rank=16";
/// A smaller model is tiny: it gains nothing from 8 bits or from GPUs, and takes the rate of the bundled digits.
const TINY_SIZE: u64 = 50_000_000;
const TINY_RATE: &str = "5e-4";
/// A run declines if at most one row in this many has a clear answer.
const ROWS_PER_CLEAR_ANSWER: usize = 10;
const RATE_KEY: &str = "optim.learning_rate";
/// They bound the activations of long responses.
const LONG_RESPONSES_ON_CPU: [&str; 2] = ["train.checkpointing=true", "train.micro_batch_tokens=2048"];
/// Views that suit text and diagrams too.
pub const VIEW_SETTINGS: [&str; 3] = ["view.rotate=3.0", "view.crop=false", "view.fixed=true"];

/// A tiny model can afford more views. Its frozen tower misreads more, so the projector behind it learns too.
const TINY_MODEL_VIEWS: [&str; 6] = [
    "teacher.views=16",
    "view.rotate=6.0",
    "view.shift=0.027",
    "view.scale=0.06",
    "view.contrast=0.2",
    "train.lora.projector_rank=64",
];

/// The decisions for a run. `findings` has what the trial has found so far, which may be nothing.
pub fn choose(situation: &Situation, findings: &TrialFindings) -> Vec<Decision> {
    let mut chooser = Chooser { situation, config: situation.config.clone(), decisions: Vec::new() };
    if situation.scope == Scope::Everything {
        let reasons = findings.reasons(situation);
        chooser.choose_machine(reasons);
        if let Some(answering) = choose_instruction(situation, findings) {
            let (reason, settings) = prompt::decide(situation, findings, answering);
            chooser.add(Topic::Prompt, reason, settings);
        }
        chooser.choose_images(findings);
        if let Some(trial) = findings.vote {
            chooser.choose_vote(trial, reasons);
        }
    }
    if situation.scope == Scope::Sft {
        chooser.choose_machine(true);
        chooser.choose_images(findings);
        chooser.choose_rate();
    }
    if situation.scope != Scope::Nothing {
        chooser.choose_rotation();
    }
    if matches!(situation.scope, Scope::Everything | Scope::RateAndOptions) {
        chooser.choose_rate();
    }
    chooser.decisions
}

/// Falls as a power of the model's size between the two known rates, and has one significant digit.
fn scale_rate(parameters: u64, large_rate: f64) -> String {
    let size = if parameters == 0 { LARGE_SIZE } else { parameters as f64 };
    let progress = ((size / TUNED_SIZE).ln() / (LARGE_SIZE / TUNED_SIZE).ln()).clamp(0.0, 1.0);
    format!("{:.0e}", TUNED_RATE * (large_rate / TUNED_RATE).powf(progress))
}

fn to_strings(settings: &[&str]) -> Vec<String> {
    settings.iter().map(|&setting| setting.to_owned()).collect()
}

struct Chooser<'a> {
    situation: &'a Situation,
    /// With the decisions so far.
    config: RunConfig,
    decisions: Vec<Decision>,
}

impl Chooser<'_> {
    /// Leaves out the settings that the user has given, or that do not go with the user's.
    fn add(&mut self, topic: Topic, reason: String, mut settings: Vec<String>) {
        settings.retain(|setting| {
            let applied = config::apply_settings(&self.config, std::slice::from_ref(setting));
            let Some(config) = applied.ok().filter(|_| !self.situation.is_given(read_key(setting))) else {
                return false;
            };
            self.config = config;
            true
        });
        self.decisions.push(Decision { topic, reason, settings });
    }

    fn choose_machine(&mut self, reasons: bool) {
        let situation = self.situation;
        let has_adapters = self.config.train.lora.rank > 0;
        let is_sft = situation.scope == Scope::Sft;
        let full = if is_sft { "all weights" } else { "the paper's settings" };
        if !has_adapters && (situation.is_given("train.lora.rank") || situation.is_given("train.freeze")) {
            let reason = format!("{full}, because your settings train the model's own weights");
            return self.add(Topic::Machine, reason, Vec::new());
        }
        let why = match situation.place {
            _ if has_adapters => "your settings name adapters".to_owned(),
            Place::Cpu { .. } if is_sft => "training all weights is meant for GPUs".to_owned(),
            Place::Cpu { .. } => format!("{full} are meant for GPUs"),
            Place::Gpus { .. } if !reasons => format!("{full} are for a model that reasons"),
            Place::Gpus { holds_full_training: false } => format!("{full} may not fit these GPUs"),
            Place::Gpus { holds_full_training: true } => {
                let suits = if is_sft { "" } else { " and suit a model that reasons" };
                return self.add(Topic::Machine, format!("{full}, because they fit these GPUs{suits}"), Vec::new());
            }
        };

        let mut settings =
            if is_sft { to_strings(&[SFT_ADAPTERS]) } else { config::list_method_settings("mm_upt_lora") };
        // Whose vote counts, and at which rate, are decisions of their own.
        settings.retain(|setting| !["rollout.reward", "teacher.samples", RATE_KEY].contains(&read_key(setting)));
        let has_own_length = is_sft || situation.is_given("run.epochs");
        let mut reason = format!("LoRA{}, because {why}", if has_own_length { "" } else { " for one epoch" });
        if let Place::Cpu { has_own_engine } = situation.place {
            if reasons {
                settings.extend(to_strings(&LONG_RESPONSES_ON_CPU));
            }
            let has_costly_tower = situation.survey.has_images && !situation.is_tiny();
            if has_own_engine && has_costly_tower && !situation.is_given("model.int8") {
                settings.push("model.int8=true".into());
                reason += "; the frozen vision tower computes in 8 bits, except in the test";
            }
        }
        self.add(Topic::Machine, reason, settings);
    }

    fn choose_images(&mut self, findings: &TrialFindings) {
        let Some(last) = findings.sizes.last() else { return };
        let why = if last.keeps_answers() {
            format!(
                "a run with {} takes longer, and they change the answers no more than chance does",
                last.larger.name
            )
        } else {
            let changes = format!("{} of {} answers", last.changed, last.rows);
            format!("they change {changes} beside {}, which is more than chance explains", last.smaller.name)
        };
        let size = last.choose();
        self.add(Topic::Images, format!("{}, because {why}", size.name), size.to_settings());
    }

    fn choose_vote(&mut self, trial: VoteTrial, reasons: bool) {
        let VoteTrial { rows, clear, cut_off, .. } = trial;
        if ROWS_PER_CLEAR_ANSWER * clear <= rows {
            let mut reason = format!("the model has a clear answer to only {clear} of {rows} questions, ");
            if 2 * cut_off > rows {
                reason += "and most responses are cut off; raise rollout.max_new_tokens, or leave out --short-answers";
            } else {
                reason +=
                    "so its vote would teach it errors; use a stronger model, or labels with --reward ground_truth";
            }
            return self.add(Topic::Declined, reason, Vec::new());
        }
        if reasons {
            let reason = "each group's own majority, because the model reasons";
            return self.add(Topic::Vote, reason.into(), Vec::new());
        }

        let mut reason = "the start model's, because with short answers a group's own lets a bias grow".to_owned();
        // Sixty samples divide evenly among the rotations of two to six options.
        let samples = if self.situation.rotates_options() { 60 } else { 16 };
        let mut settings = vec![format!("teacher.samples={samples}"), "objective.skip_flat_groups=true".into()];
        if trial.do_views_matter() {
            reason += &format!(
                "; across views, which overturn {} of {} greedy answers",
                trial.changed_by_views, trial.rows_with_views
            );
            if self.situation.is_tiny() && self.situation.place == (Place::Cpu { has_own_engine: true }) {
                settings.extend(to_strings(&TINY_MODEL_VIEWS));
            } else {
                settings.push("teacher.views=4".into());
                settings.extend(to_strings(&VIEW_SETTINGS));
            }
        }
        self.add(Topic::Vote, reason, settings);
    }

    fn choose_rotation(&mut self) {
        if !self.situation.rotates_options() || self.config.view.rotate_options {
            return;
        }
        let mut settings = vec!["view.rotate_options=true".to_owned()];
        if self.config.rollout.group_size == RunConfig::default().rollout.group_size {
            // It divides evenly among the rotations of two, three, four or six options.
            settings.push("rollout.group_size=12".into());
        }
        let reason = "rotated, because a vote on their letters would teach a favourite letter";
        self.add(Topic::Options, reason.into(), settings);
    }

    fn choose_rate(&mut self) {
        let parameters = self.situation.survey.parameters;
        let is_large = parameters == 0 || parameters as f64 >= LARGE_SIZE;
        let large_rate = if self.situation.scope == Scope::Sft { LARGE_SFT_RATE } else { LARGE_RATE };
        let scaled = scale_rate(parameters, large_rate);
        let keeps_recipe = !self.situation.scope.includes_machine() && scaled == scale_rate(1, large_rate);
        let rate = if self.situation.is_tiny() { TINY_RATE.to_owned() } else { scaled };
        if self.config.train.lora.rank == 0 || self.situation.is_given(RATE_KEY) || keeps_recipe {
            return;
        }
        let reason = if is_large {
            format!("{rate}, as other trainers use for adapters of a large model; it is untested in Quorum")
        } else {
            format!("{rate}, for adapters of a model with {:.1}M parameters", parameters as f64 / 1e6)
        };
        self.add(Topic::LearningRate, reason, vec![format!("{RATE_KEY}={rate}")]);
    }
}

impl Situation {
    fn is_tiny(&self) -> bool {
        (1..TINY_SIZE).contains(&self.survey.parameters)
    }

    /// Whether Quorum is to choose whose vote rewards the responses.
    pub fn leaves_vote_open(&self) -> bool {
        let config = &self.config;
        let is_by_vote = self.scope != Scope::Sft && config.rollout.reward == RewardSource::Majority;
        is_by_vote && !config.teacher.votes() && !self.is_given("teacher.samples")
    }
}
