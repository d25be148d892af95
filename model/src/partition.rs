//! Splits a model's tensors into two flat buffers: *trainable* (what gradients, optimiser, checkpoints and broadcasts
//! cover) and *frozen* (the rest). Every tensor is in exactly one of them. Low-rank adapters are trainable tensors. A
//! pure function of model and configuration.

use crate::config::ModelConfig;
use crate::error::ModelError;
use crate::layout::{Entry, Layout};
use quorum_core::config::{Precision, TrainSection};
use quorum_core::seed::Stream;
use std::sync::Arc;

/// Which of the two flat buffers a tensor belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Part {
    Frozen,
    Trainable,
}

/// Low-rank adapters: y += scale · B·(A·x), A `[rank, in]`, B `[out, rank]`.
#[derive(Debug, Clone, PartialEq)]
pub struct Lora {
    pub rank: usize,
    pub alpha: f32,
    /// Last parts of the modules' names, e.g. `q_proj`.
    pub targets: Vec<String>,
    /// alpha / rank of the projector's adapter, if there is one.
    pub projector_scale: f32,
}

impl Lora {
    /// alpha / rank.
    pub fn scale(&self) -> f32 {
        self.alpha / self.rank as f32
    }
}

/// The layouts of a run's frozen and trainable parameters.
#[derive(Debug, Clone, PartialEq)]
pub struct Partition {
    pub frozen: Arc<Layout>,
    pub trainable: Arc<Layout>,
    pub lora: Option<Lora>,
    pub precision: Precision,
}

const A: &str = ".lora_A.weight";
const B: &str = ".lora_B.weight";
/// What the projector's adapter is called. It turns the projector's output x into x + scale · B·A·x, so it needs
/// nothing but the cached x.
const PROJECTOR: &str = "projector";

/// Names and shapes of its A and B.
pub(crate) fn projector_tensors(rank: usize, width: usize) -> [(String, Vec<usize>); 2] {
    [(format!("{PROJECTOR}{A}"), vec![rank, width]), (format!("{PROJECTOR}{B}"), vec![width, rank])]
}

impl Partition {
    /// Everything learns, in f32.
    pub fn full(layout: Arc<Layout>) -> Self {
        Self { frozen: Arc::new(Layout::new([])), trainable: layout, lora: None, precision: Precision::F32 }
    }

    /// Nothing learns. The precision is f32.
    pub fn all_frozen(layout: Arc<Layout>) -> Self {
        Self { frozen: layout, trainable: Arc::new(Layout::new([])), lora: None, precision: Precision::F32 }
    }

    /// As configured. `layout` is the model's.
    ///
    /// # Errors
    /// A model on which the settings leave nothing to learn.
    pub fn from_config(config: &ModelConfig, layout: &Arc<Layout>, train: &TrainSection) -> Result<Self, ModelError> {
        if train.lora.rank > 0 {
            return Self::with_adapters(config, layout, train);
        }
        if train.freeze.is_empty() {
            return Ok(Self { precision: train.precision, ..Self::full(layout.clone()) });
        }
        let frozen = |e: &&Entry| train.freeze.iter().any(|p| p == part_of(config, &e.name));
        let trainable = layout_of(layout.entries().iter().filter(|e| !frozen(e)));
        if trainable.total() == 0 {
            let problem = format!("train.freeze = {:?} leaves nothing of this model to learn", train.freeze);
            return Err(ModelError::key("configuration", "train.freeze", problem));
        }
        let frozen = layout_of(layout.entries().iter().filter(frozen));
        Ok(Self { frozen, trainable, lora: None, precision: train.precision })
    }

    fn with_adapters(config: &ModelConfig, layout: &Arc<Layout>, train: &TrainSection) -> Result<Self, ModelError> {
        let rank = train.lora.rank as usize;
        let layers = config.text_name("layers.");
        let mut tensors = Vec::new();
        // Experts are no linear layers of their own in PEFT or in the servers.
        for e in layout.entries().iter().filter(|e| !e.name.contains("expert")) {
            let Some(module) = e.name.strip_prefix(&layers).and(e.name.strip_suffix(".weight")) else { continue };
            let last = module.rsplit('.').next().unwrap_or_default();
            if let (true, [rows, columns]) = (train.lora.targets.iter().any(|t| t == last), e.shape.as_slice()) {
                tensors.push((format!("{module}{A}"), vec![rank, *columns]));
                tensors.push((format!("{module}{B}"), vec![*rows, rank]));
            }
        }
        if tensors.is_empty() {
            let problem = format!("names no layer of this model: {:?}", train.lora.targets);
            return Err(ModelError::key("configuration", "train.lora.targets", problem));
        }
        let projector_rank = train.lora.projector_rank as usize;
        let width = config.text.hidden_size;
        if projector_rank > 0 && config.sees() {
            tensors.extend(projector_tensors(projector_rank, width));
        }
        let projector_scale = train.lora.projector_alpha / projector_rank.max(1) as f32;
        Ok(Self {
            frozen: layout.clone(),
            trainable: Arc::new(Layout::new(tensors)),
            lora: Some(Lora { rank, alpha: train.lora.alpha, targets: train.lora.targets.clone(), projector_scale }),
            precision: train.precision,
        })
    }

    /// Looks up a tensor by hub name, and returns its part and entry.
    pub fn get(&self, name: &str) -> Option<(Part, &Entry)> {
        let trainable = self.trainable.get(name).map(|e| (Part::Trainable, e));
        trainable.or_else(|| self.frozen.get(name).map(|e| (Part::Frozen, e)))
    }

    /// The adapter (A, B) of the weight `name`.
    pub fn adapter(&self, name: &str) -> Option<(&Entry, &Entry)> {
        let module = name.strip_suffix(".weight").filter(|_| self.lora.is_some())?;
        Some((self.trainable.get(&format!("{module}{A}"))?, self.trainable.get(&format!("{module}{B}"))?))
    }

    /// The adapter (A, B) of the projector's output, and its scale. It is frozen where the model's files hold it.
    pub fn projector_adapter(&self) -> Option<(&Entry, &Entry, f32)> {
        let [a, b] = [A, B].map(|matrix| self.get(&format!("{PROJECTOR}{matrix}")));
        let ((part, a), (_, b)) = a.zip(b)?;
        Some((a, b, self.lora.as_ref().filter(|_| part == Part::Trainable).map_or(1.0, |lora| lora.projector_scale)))
    }

    /// Fresh adapters: A uniform in ±1/√in (Kaiming-uniform with a = √5, as PEFT's), B zero, so that the policy starts
    /// as the model is. The draw of a tensor depends on the seed, its name and its shape alone.
    pub fn fresh_adapters(&self, seed: u64) -> Vec<f32> {
        let mut params = vec![0.0; self.trainable.total()];
        for e in self.trainable.entries().iter().filter(|e| e.name.ends_with(A)) {
            let bound = 1.0 / (e.shape.last().copied().unwrap_or(1).max(1) as f64).sqrt();
            let mut stream = Stream::named(&format!("initial weights of {}", e.name), &[seed]);
            for (i, x) in params[e.range.clone()].iter_mut().enumerate() {
                *x = ((2.0 * stream.uniform(i as u64) - 1.0) * bound) as f32;
            }
        }
        params
    }
}

/// The part of the model a tensor belongs to, as `train.freeze` names it.
fn part_of(config: &ModelConfig, name: &str) -> &'static str {
    if config.is_vision(name) {
        "vision"
    } else if name.starts_with(&config.text_name("embed_tokens")) || name == config.head_name() {
        "embeddings"
    } else {
        "language"
    }
}

fn layout_of<'a>(entries: impl Iterator<Item = &'a Entry>) -> Arc<Layout> {
    Arc::new(Layout::new(entries.map(|e| (e.name.clone(), e.shape.clone()))))
}
