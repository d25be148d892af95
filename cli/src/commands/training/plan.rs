//! `quorum plan`: prints a run's resource needs and problems. Exits with 1 if the run could not start.

use crate::commands::placement::names_workers;
use crate::options::RunOptions;
use crate::options::auto::TrainingSetup;
use crate::show::terminal_width;
use crate::trial::find_named_place;
use clap::Args;
use quorum_cluster::gpus::{self, Card};
use quorum_preflight::plan::choose::{Place, Scope, Situation, TrialFindings, choose};
use quorum_preflight::plan::gpus::Gpus;
use quorum_preflight::plan::{Plan, Setting, in_short, plan, text};
use quorum_preflight::prepare::decisions::list_settings;
use quorum_preflight::prepare::{RunRequest, configuration};
use quorum_store::settings::LOADER;
use std::process::ExitCode;

const BEFORE_TRIAL: &str = "the run will probably need far less time and memory: these figures assume the longest \
                            responses and the largest images, but a trial chooses the prompt, the images and the \
                            vote; `quorum probe` makes that trial";
const BEFORE_SFT_TRIAL: &str = "these figures assume the largest images, but a trial may choose smaller ones";
/// The compute capabilities of common cards without bf16.
const OLDER_CARDS: [(&str, f32); 4] = [("T4", 7.5), ("2080", 7.5), ("V100", 7.0), ("P100", 6.0)];

#[derive(Debug, Clone, Args)]
pub struct PlanOptions {
    /// Rollout workers to plan for. Default: 1.
    #[arg(long, value_name = "N")]
    pub workers: Option<u32>,
    /// Measure only N evenly spaced prompts; 0 = all.
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub sample: usize,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

pub(crate) fn run(run: &RunOptions, options: &PlanOptions) -> anyhow::Result<ExitCode> {
    if !options.json {
        super::train::advice::check_known_labels(run)?;
    }
    let plan = make_plan(run.clone(), options);

    let output = if options.json {
        serde_json::to_string_pretty(&plan)? + "\n"
    } else {
        let width = terminal_width(&console::Term::stdout());
        quorum_cluster::typed::reword(&text(&plan, width))
    };
    quorum_output::print::show(&output)?;
    if let Some(mistakes) = in_short(&plan) {
        quorum_cluster::logging::fail(&mistakes);
        return Ok(ExitCode::FAILURE);
    }
    Ok(ExitCode::SUCCESS)
}

fn make_plan(mut run: RunOptions, options: &PlanOptions) -> Plan {
    let workers = options.workers.unwrap_or(run.workers);
    // `--device` may describe another machine's GPUs instead of naming local ones.
    let description = run.device.first().filter(|_| run.device.len() == 1).cloned().unwrap_or_default();
    let auto_description = description.strip_prefix("auto:");
    let described_gpus = Gpus::read(auto_description.unwrap_or(&description));
    let described_cards = described_gpus.as_ref().filter(|_| auto_description.is_some());
    let described_cards = described_cards.map(|gpus| make_cards(gpus, &description));
    if described_cards.is_some() {
        run.begin_auto();
        if run.own_engine {
            // That engine samples in the workers that `train` would start.
            run.workers = workers.max(1);
        }
    }
    run.note_idle_gpus();

    let has_local_workers = if names_workers() { workers > 0 } else { run.hosts.is_empty() };
    let situation = examine_situation(&run, described_cards.as_deref(), described_gpus.is_some(), has_local_workers);
    let decisions = situation.as_ref().map(|known| choose(known, &TrialFindings::default())).unwrap_or_default();
    run.set.extend(list_settings(&decisions));

    let mut request = run.request();
    let mut setup = choose_settings(&mut run, &request, described_cards.as_deref())
        .unwrap_or_else(|error| TrainingSetup { refusal: Some(format!("{error:#}")), ..TrainingSetup::default() });
    request.set.extend(setup.settings.iter().cloned());

    let mut devices = run.devices();
    if let Some(gpus) = described_gpus.as_ref().filter(|_| run.auto.is_none()) {
        devices.workers = gpus.names();
        if run.learner_device.is_empty() {
            devices.learner = gpus.names();
        }
    }
    let setting = Setting {
        workers: u64::from(workers.max(1)),
        sample: options.sample,
        launched: (workers > 0 || setup.gpu_bytes.is_some()) && described_gpus.is_none(),
        devices: &devices,
        room: if run.auto.is_some() { setup.gpu_bytes } else { described_gpus.as_ref().map(|gpus| gpus.room) },
        served: run.samples_on_servers(),
    };
    let mut plan = plan(&request, setting);
    if setting.launched {
        plan.mistakes.extend(run.check_vllm().err().map(|error| error.to_string()));
    }
    if let Some(gpus) = plan.gpus.as_mut().filter(|_| setup.gpu_bytes.is_some()) {
        // The refusal has the command that fits.
        gpus.remedy = None;
    }
    plan.mistakes.extend(setup.refusal.take());
    plan.notes.splice(..0, setup.notes.iter().map(|note| note.trim_start_matches("note: ").to_owned()));
    plan.chosen = setup.settings;
    let scope_of_trial = situation.filter(Situation::needs_trial).map(|known| known.scope);
    let before_trial = if scope_of_trial == Some(Scope::Sft) { BEFORE_SFT_TRIAL } else { BEFORE_TRIAL };
    plan.notes.extend(decisions.iter().map(ToString::to_string));
    // The notes follow the time, so this one comes first.
    plan.notes.splice(..0, scope_of_trial.map(|_| before_trial.to_owned()));
    plan.choices = decisions;
    plan
}

/// What `train` would know before its trial. `None` if the settings have a mistake.
fn examine_situation(
    run: &RunOptions,
    described_cards: Option<&[Card]>,
    has_described_gpus: bool,
    has_local_workers: bool,
) -> Option<Situation> {
    let request = run.request();
    let config = configuration(&request).ok()?;
    let mut scope = Scope::find(&request);
    if scope == Scope::Everything && !has_local_workers {
        scope = Scope::Options;
    }
    let mut place = find_named_place(run, &config);
    let has_cards = || described_cards.is_some() || gpus::find_cards().is_ok_and(|cards| !cards.is_empty());
    if scope.includes_machine() && run.auto.is_some() && has_cards() {
        let setup = choose_settings(&mut run.clone(), &request, described_cards).ok()?;
        if setup.gpu_bytes.is_some() {
            place = Place::Gpus { holds_full_training: setup.is_known_to_fit };
        }
    } else if has_described_gpus {
        place = Place::Gpus { holds_full_training: false };
    }
    Some(Situation::examine(&request, &config, scope, place))
}

/// What `train` would add to the settings. Mistakes in those are left to the plan, which lists them all.
fn choose_settings(
    run: &mut RunOptions,
    request: &RunRequest,
    described_cards: Option<&[Card]>,
) -> anyhow::Result<TrainingSetup> {
    let Ok(config) = LOADER.load(request.config.as_deref(), &request.set) else { return Ok(TrainingSetup::default()) };
    match described_cards {
        Some(cards) => {
            if let Some(fault) = cards.iter().find_map(Card::find_fault) {
                anyhow::bail!(fault);
            }
            run.place_on_cards(&config, None, cards, None)
        }
        None => run.place_training(&config, None),
    }
}

/// The free cards of a hypothetical machine, such as `auto:8xH100-80GB`.
fn make_cards(gpus: &Gpus, description: &str) -> Vec<Card> {
    let kind = description.split_once(['x', '×']).map_or("", |(_, kind)| kind);
    let name = kind.rsplit_once(['-', ' ']).map_or("GPU", |(name, _)| name);
    let older = OLDER_CARDS.iter().find(|(older, _)| name.to_uppercase().contains(older));
    let capability = older.map_or(8.0, |&(_, capability)| capability);
    let card = Card { name: name.to_owned(), total: gpus.room, free: gpus.room, capability, ..Card::default() };
    vec![card; gpus.count as usize]
}
