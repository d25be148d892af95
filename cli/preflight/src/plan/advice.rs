//! Recommends another recipe where the default is a poor choice, or where a run would take days.

use super::time::{Job, Seconds, TimePlan, about};
use crate::prepare::RunRequest;
use crate::prepare::known::find_reviewed_run;
use quorum_core::config::{ObjectiveKind, RunConfig};
use quorum_core::fusion::voter;
use quorum_core::pool::MIN_ROWS;
use quorum_core::reward::RewardSource;
use quorum_core::shell;
use quorum_store::rundir::CONFIG;
use quorum_store::settings::LOADER;
use std::collections::HashMap;

const DAY: f64 = 86_400.0;
/// No CPU needs a day for fewer operations, so smaller runs start without a trial of its speed.
const OPERATIONS_IN_A_DAY: f64 = 5e9 * DAY;
const SHORTEN: &str = "use fewer rows or steps (--set run.steps=N), a smaller model, or GPUs";

/// A recipe, and the voters that it needs besides the run's own.
pub struct Recommendation {
    pub recipe: &'static str,
    voters: Vec<String>,
    /// As `--voter-weight` takes them.
    weights: Vec<String>,
}

pub struct Advice {
    pub text: String,
    pub recommendation: Option<Recommendation>,
}

impl Recommendation {
    fn new(recipe: &'static str) -> Self {
        Self { recipe, voters: Vec::new(), weights: Vec::new() }
    }

    fn for_student(config: &RunConfig) -> Self {
        Self::new(if config.data.schema.is_empty() { "ensemble_replay" } else { "ensemble_fields" })
    }

    /// How to train the `model` on the labels of the last run among `known_labels`, if that had other voters.
    pub fn for_corrected_labels(known_labels: &[String], model: &str) -> Option<Self> {
        let run = known_labels.iter().rev().find_map(|source| find_reviewed_run(source))?;
        let config = LOADER.load_resolved(&run.join(CONFIG), &[]).ok()?;
        let mut voters = Vec::from_iter(config.teacher.voters.iter().map(|source| shorten_source(source)));
        let student = shorten_source(model);
        voters.retain(|source| strip_revision(source) != strip_revision(&student));
        let mut weights = config.teacher.weights.clone();
        // If the user has given out all shares, none is left for the student.
        let is_new_voter = config.model.path.is_empty() && voters.len() == config.teacher.voters.len();
        if is_new_voter && weights.len() == voters.len() {
            weights.push("start=0".to_owned());
        }
        (!voters.is_empty()).then(|| Self { voters, weights, ..Self::for_student(&config) })
    }

    pub fn to_flags(&self) -> String {
        let voters = String::from_iter(self.voters.iter().map(|source| format!("--voter {} ", shell::word(source))));
        let weights =
            String::from_iter(self.weights.iter().map(|share| format!("--voter-weight {} ", shell::word(share))));
        format!("{voters}{weights}--recipe {}", self.recipe)
    }

    fn load_config(&self, request: &RunRequest) -> Option<RunConfig> {
        let mut set = vec![format!("recipe={}", self.recipe)];
        set.extend(request.set.iter().filter(|setting| !names_recipe(setting)).cloned());
        if !self.voters.is_empty() {
            set.push(format!("teacher.voters={}", serde_json::json!(self.voters)));
        }
        LOADER.load(request.config.as_deref(), &set).ok()
    }
}

fn names_recipe(setting: &str) -> bool {
    setting.split('=').next().map(str::trim) == Some("recipe")
}

/// A stored voter as a user would type it.
fn shorten_source(source: &str) -> String {
    if let Some((repository, commit)) = source.trim_end_matches('/').rsplit_once("/snapshots/")
        && repository.contains("/models--")
    {
        let main = std::fs::read_to_string(format!("{repository}/refs/main")).unwrap_or_default();
        let name = voter::name(source);
        return if main.trim() == commit { name } else { format!("hf://{name}@{commit}") };
    }
    let here = std::env::current_dir().unwrap_or_default();
    source.strip_prefix(&format!("{}/", here.display())).unwrap_or(source).to_owned()
}

fn strip_revision(source: &str) -> &str {
    let name = source.trim_start_matches("hf://");
    name.rsplit_once('@').filter(|_| !std::path::Path::new(source).exists()).map_or(name, |(name, _)| name)
}

impl Job<'_> {
    /// A note if another recipe suits the run better. With `on_cpus`, it has the time of both ways. `own` is the run's
    /// time, if that is known already.
    pub fn better_recipe(
        &self,
        request: &RunRequest,
        config: &RunConfig,
        on_cpus: bool,
        own: Option<&TimePlan>,
    ) -> Option<String> {
        self.advise(request, config, on_cpus, own).map(|advice| advice.text)
    }

    /// The same, with the recipe apart from the note.
    pub fn advise(
        &self,
        request: &RunRequest,
        config: &RunConfig,
        on_cpus: bool,
        own: Option<&TimePlan>,
    ) -> Option<Advice> {
        let estimate = |config: &RunConfig, least: f64| on_cpus.then(|| self.quick_time(config, least)).flatten();
        let own_time = |least: f64| own.map(|time| time.seconds).or_else(|| estimate(config, least));
        let time_of = |other: &Recommendation| estimate(&other.load_config(request)?, 0.0);
        let examined = LOADER.examine(request.config.as_deref(), &request.set);
        let is_default =
            request.config.is_none() && examined.recipe.is_none() && !request.set.iter().any(|set| names_recipe(set));

        // Every other recipe would replace the reward that the user has chosen.
        if config.rollout.reward != RewardSource::Majority {
            let seconds = own_time(OPERATIONS_IN_A_DAY).filter(|[_, longest]| *longest >= DAY)?;
            let text = format!("this run takes {} on this machine's CPUs; {SHORTEN}", about(seconds));
            return Some(Advice { text, recommendation: None });
        }

        let trains_in_full = config.objective.kind == ObjectiveKind::Grpo && config.train.lora.rank == 0;
        if is_default
            && trains_in_full
            && let Some(fit) = self.find_fitting_recipe(config)
        {
            let text = format!(
                "{}: add {}{}{}. Without these, this is MM-UPT's full training for models that reason{}",
                fit.reason,
                fit.recommendation.to_flags(),
                describe_time(time_of(&fit.recommendation)),
                fit.alternatives,
                describe_time(own_time(0.0))
            );
            return Some(Advice { text, recommendation: Some(fit.recommendation) });
        }

        if let Some(seconds) = own_time(OPERATIONS_IN_A_DAY).filter(|[_, longest]| *longest >= DAY) {
            let other = match self.find_fitting_recipe(config) {
                _ if config.teacher.has_voters() => Recommendation::for_student(config),
                Some(fit) => fit.recommendation,
                None => Recommendation::new("mm_upt_lora"),
            };
            let shorter = time_of(&other).filter(|[_, longest]| 2.0 * longest < seconds[1]);
            let remedy =
                shorter.map_or(SHORTEN.to_owned(), |time| format!("{} takes {}", other.to_flags(), about(time)));
            let mut text = format!("this run takes {} on this machine's CPUs; {remedy}", about(seconds));
            if other.recipe == "mm_upt_lora" && !config.vote.extract.whole {
                text += ". If the model answers in a few words, add --short-answers";
            }
            return Some(Advice { text, recommendation: shorter.map(|_| other) });
        }

        (is_default && config.teacher.has_voters() && !config.data.schema.is_empty()).then(|| {
            let other = Recommendation::for_student(config);
            let text = format!("with {}, a model learns fields better than with the default recipe", other.to_flags());
            Advice { text, recommendation: Some(other) }
        })
    }

    /// A recipe for a small budget, if the task is of a kind that has one.
    fn find_fitting_recipe(&self, config: &RunConfig) -> Option<FittingRecipe> {
        let corrected = Recommendation::for_corrected_labels(&config.teacher.known_labels, &config.model.path);
        if let Some(recommendation) = corrected {
            let reason = "--known-labels brings in only a person's labels, and the other rows need their voters";
            return Some(FittingRecipe { recommendation, reason, alternatives: "" });
        }
        if !config.data.schema.is_empty() {
            return Some(FittingRecipe {
                recommendation: Recommendation::new("mm_upt_views"),
                reason: "MM-UPT needs a model that writes the JSON object already",
                alternatives: " for a small budget, or --voter to learn from other models",
            });
        }
        let reason = if !config.data.choices.is_empty() {
            "the answers are short and listed"
        } else if self.do_rows_share_questions() {
            "the rows share their question, so the answers are probably short and recur"
        } else {
            return None;
        };
        let alternatives = ", or --voter to learn from another model. For MM-UPT, use --recipe mm_upt_lora --short-answers, or \
             to read words or codes, --recipe mm_upt_views";
        Some(FittingRecipe { recommendation: Recommendation::new("adapt"), reason, alternatives })
    }

    fn do_rows_share_questions(&self) -> bool {
        let mut rows = HashMap::<&str, usize>::new();
        for record in self.train.records() {
            *rows.entry(&record.question).or_default() += 1;
        }
        let recurring: usize = rows.values().filter(|&&same| same >= MIN_ROWS.min(self.train.len()).max(2)).sum();
        5 * recurring >= 4 * self.train.len()
    }
}

struct FittingRecipe {
    recommendation: Recommendation,
    reason: &'static str,
    /// Follows the recipe's name in the note.
    alternatives: &'static str,
}

fn describe_time(seconds: Option<Seconds>) -> String {
    seconds.map(|seconds| format!(" ({} here)", about(seconds))).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cached_voter_keeps_any_revision_but_the_main_one() {
        let cache = tempfile::tempdir().unwrap();
        let repository = cache.path().join("models--owner--model");
        std::fs::create_dir_all(repository.join("refs")).unwrap();
        std::fs::write(repository.join("refs/main"), "abc").unwrap();
        let shorten = |commit: &str| shorten_source(&format!("{}/snapshots/{commit}", repository.display()));
        assert_eq!(shorten("abc"), "owner/model");
        assert_eq!(shorten("def"), "hf://owner/model@def");
    }
}
