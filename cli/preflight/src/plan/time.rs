//! How long a run takes on this machine's CPUs: its arithmetic, at the speed that a short trial of the engine's matrix
//! products shows.

use super::prompts::{self, Prompts};
use super::shapes::Model;
use super::training::training;
use super::work::{Asked, Load, lengths};
use crate::prepare::fit::fit;
use crate::prepare::general::{checks_at_end, checks_forgetting};
use quorum_coordinator::launcher::Devices;
use quorum_core::config::RunConfig;
use quorum_core::fusion::voter::{Voter, endpoint};
use quorum_data::Dataset;
use quorum_hub::{self as hub, Part};
use quorum_model::{Arithmetic, Checkpoint, ModelConfig, Processor};
use quorum_votes::inputs::RunInputs;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// A whole pass takes this many times as long as its matrix products alone.
const OVERHEAD: f64 = 1.6;
/// Seconds to start a model's processes, and to load each of its parameters.
const START: f64 = 2.0;
const LOAD: f64 = 4e-8;
/// A product's trial takes a millisecond for each billion operations that the run has of it, within these bounds.
const TRIAL_MILLISECONDS: [f64; 2] = [2.0, 500.0];
/// Prompts that are measured for a quick estimate.
const SAMPLE: usize = 16;

/// Seconds if responses are a few words, and if they all reach their limit.
pub type Seconds = [f64; 2];

/// A run's estimated duration.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct TimePlan {
    pub phases: Vec<(String, Seconds)>,
    pub seconds: Seconds,
    /// What takes time but is not counted, such as the voters at endpoints.
    pub uncounted: Vec<String>,
}

/// Whether Quorum's own engine does all of a run's work on CPUs, which is the only case that can be timed.
/// `served` says that inference servers sample instead of the workers.
pub fn runs_on_cpus(config: &RunConfig, devices: &Devices, served: bool) -> bool {
    !served && devices.are_cpus() && !config.learner.uses_torch()
}

/// A run's model and data.
#[derive(Clone, Copy)]
pub struct Job<'a> {
    pub model: &'a Model,
    pub processor: &'a Processor,
    pub train: &'a Dataset,
    pub test_questions: u64,
}

impl Model {
    /// The run's model, if Quorum's own engine computes it.
    pub fn open_described(config: &RunConfig) -> Option<Self> {
        let json = std::fs::read(Path::new(&config.model.path).join("config.json")).ok()?;
        let shapes = ModelConfig::from_json(&json).ok()?;
        (shapes.family.arithmetic > Arithmetic::Library).then(|| Self::new(shapes, false))
    }
}

impl<'a> Job<'a> {
    pub fn new(model: &'a Model, inputs: &'a RunInputs) -> Option<Self> {
        let train = inputs.train().input_rows();
        Some(Self { model, processor: inputs.processor()?, train, test_questions: inputs.questions().into() })
    }

    /// The time of a run whose responses all reach their limit, in words.
    pub fn describe_duration(&self, config: &RunConfig) -> Option<String> {
        let [_, longest] = self.quick_time(config, 0.0)?;
        Some(about([longest; 2]))
    }

    /// `config` must be fitted to the data. `None` if the trial cannot run, or the run has fewer than
    /// `least_operations`.
    pub(super) fn time(&self, config: &RunConfig, prompts: &Prompts, least_operations: f64) -> Option<TimePlan> {
        let Self { model, train, test_questions, .. } = *self;
        let tower_learns = training(&config.train, &model.config, &model.layout, false).ok()?.vision_trained;
        let asked = Asked::new(&model.shapes, prompts, config.model.int8 && !tower_learns);
        let rows = [train.len() as u64, test_questions];
        let [short, long] = lengths(config).map(|length| asked.phases(config, rows, tower_learns, length));
        let mut phases =
            Vec::from_iter(short.into_iter().zip(long).map(|((name, a), (_, b))| (name.to_owned(), [a, b])));
        // The start model votes in a run of its own.
        let mut loaded = vec![model.shapes.elements; 1 + usize::from(config.teacher.has_voters())];
        let mut uncounted = Vec::new();
        for voter in Voter::all(config).ok()?.into_iter().filter(|voter| !voter.is_start) {
            match self.voting(config, &voter) {
                Some((elements, loads)) => {
                    loaded.push(elements);
                    phases.insert(0, (format!("voter {}", voter.name), loads));
                }
                None => uncounted.push(voter.name),
            }
        }
        if config.replay_rows() > 0 {
            uncounted.push("the answers for replay".to_owned());
        }
        if checks_at_end(config) && checks_forgetting(config, model.shapes.elements, model.config.sees()) {
            uncounted.push("the check for forgetting".to_owned());
        }
        let longest = phases.iter().flat_map(|(_, [_, long])| long);
        if longest.map(|(_, operations)| operations).sum::<f64>() < least_operations {
            return None;
        }
        let speeds = trial(phases.iter().flat_map(|(_, loads)| loads.iter().flatten()))?;
        let seconds = |loads: &Vec<Load>| {
            OVERHEAD * loads.iter().filter_map(|(shape, all)| Some(all / speeds.get(shape)?)).sum::<f64>()
        };
        let starting = loaded.iter().map(|&elements| START + LOAD * elements as f64).sum();
        let timed = phases.iter().map(|(name, loads)| (name.clone(), loads.each_ref().map(seconds)));
        let phases = Vec::from_iter(std::iter::once(("loading".to_owned(), [starting; 2])).chain(timed));
        Some(TimePlan { seconds: [0, 1].map(|end| phases.iter().map(|(_, both)| both[end]).sum()), phases, uncounted })
    }

    /// A local voter's parameters and work.
    fn voting(&self, config: &RunConfig, voter: &Voter) -> Option<(u64, [Vec<Load>; 2])> {
        let dir = hub::voter(endpoint(&voter.source).map_or(Some(&voter.source), |_| None)?, Part::Shapes).ok()?;
        let Checkpoint { config: shapes, processor, .. } = Checkpoint::open_cached(&dir, &config.cache).ok()?;
        let rows = super::batch(config, self.train.len() as u64, 0).teacher_leases as f64;
        let patches = shapes.vision.as_ref().map_or(0, |v| v.num_position_embeddings as u64);
        let model = Model::new(shapes, false);
        let int8 = config.model.int8;
        let loads = match processor.is_contrastive() {
            true => [(); 2].map(|()| Asked { shapes: &model.shapes, tokens: 0, patches, int8 }.matching(config, rows)),
            false => {
                let prompts = prompts::measure(config, &processor.with_bounds(&config.data).ok()?, self.train, SAMPLE);
                lengths(config)
                    .map(|length| Asked::new(&model.shapes, &prompts, int8).labelling(config, [rows; 2], length))
            }
        };
        Some((model.shapes.elements, loads))
    }

    /// `None` also if the run has fewer than `least_operations`.
    pub(super) fn quick_time(&self, config: &RunConfig, least_operations: f64) -> Option<Seconds> {
        let processor = self.processor.clone().with_bounds(&config.data).ok()?;
        let config = fit(config.clone(), self.train.len() as u64).0;
        let prompts = prompts::measure(&config, &processor, self.train, SAMPLE);
        Some(self.time(&config, &prompts, least_operations)?.seconds)
    }
}

/// Operations a second in each shape of product, on all cores. The worker's executable has the engine, so it is asked.
fn trial<'a>(loads: impl Iterator<Item = &'a Load>) -> Option<BTreeMap<[u64; 3], f64>> {
    let mut work = BTreeMap::<_, f64>::new();
    loads
        .filter(|(_, operations)| *operations > 0.0)
        .for_each(|(shape, operations)| *work.entry(*shape).or_default() += operations);
    let words = work.iter().flat_map(|(shape, operations)| {
        let milliseconds = (operations / 1e9).clamp(TRIAL_MILLISECONDS[0], TRIAL_MILLISECONDS[1]) as u64;
        shape.iter().copied().chain([milliseconds]).map(|n| n.min(u16::MAX.into()).to_string())
    });
    let mut command = Command::new(quorum_coordinator::launcher::executable("rollout-worker").ok()?);
    // The coordinator is never dialled.
    command.args(["--coordinator", "http://127.0.0.1:1", "--time-products", &Vec::from_iter(words).join(",")]);
    let speeds = quorum_cluster::process::ask(&mut command, Duration::from_secs(60)).ok()?;
    work.into_keys().zip(speeds.lines()).map(|(shape, speed)| Some((shape, speed.parse().ok()?))).collect()
}

/// A rounded duration, or a range if the responses' length matters.
pub(super) fn about([short, long]: Seconds) -> String {
    let rounded = |seconds: f64| match seconds {
        ..90.0 => format!("{:.0} s", seconds.max(1.0)),
        ..5400.0 => format!("{:.0} min", seconds / 60.0),
        ..36_000.0 => format!("{:.1} h", seconds / 3600.0),
        ..172_800.0 => format!("{:.0} h", seconds / 3600.0),
        _ => format!("{:.0} days", seconds / 86_400.0),
    };
    if long < 1.5 * short {
        format!("about {}", rounded((short * long).sqrt()))
    } else {
        format!("{} to {}", rounded(short), rounded(long))
    }
}
