//! A loaded fixture with a few groups to sample and train on.
#![allow(dead_code)]

use quorum_core::config::{LoraSection, TrainSection};
use quorum_core::seed::SampleKey;
use quorum_core::task::TaskKind;
use quorum_core::types::Sampling;
use quorum_engine::{
    CpuEngine, Engine, EngineError, GenRequest, HostWeights, Loader, Pack, PackScores, PolicyDist, Sample,
};
use quorum_model::{AlphaMode, Checkpoint, EncodedPrompt, FeatureCache, Partition, RawTensor, SaveDtype, to_rgb};
use std::path::PathBuf;

pub struct Model {
    pub checkpoint: Checkpoint,
    pub weights: HostWeights,
    pub prompts: Vec<EncodedPrompt>,
}

pub fn fixture(name: &str) -> PathBuf {
    PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures")).join(name)
}

/// The fixtures of the families without a recurrent layer.
pub const FAMILIES: [&str; 9] = [
    "qwen2_5_vl",
    "qwen2_text",
    "qwen2_vl",
    "qwen3_text",
    "qwen3_vl",
    "llama_text",
    "llama_rope",
    "smolvlm",
    "internvl",
];

/// The bias of keys without rope shifts all scores of a row alike.
pub fn has_no_effect(tensor: &str) -> bool {
    tensor.contains("vision_") && tensor.ends_with("k_proj.bias")
}

/// The Qwen2.5-VL fixture with prompts of different images and lengths.
pub fn model() -> Model {
    model_of("qwen2_5_vl")
}

/// A fixture with prompts of different lengths, and of different images if the model sees.
pub fn model_of(name: &str) -> Model {
    let checkpoint = Checkpoint::open(&fixture(name)).unwrap();
    let weights = checkpoint.load_weights().unwrap().into();
    let sees = checkpoint.config.vision.is_some();
    let image = |n: &str| to_rgb(&image::open(fixture("images").join(n)).unwrap(), AlphaMode::White);
    let encode = |text: &str, images: &[&str]| {
        let images: Vec<_> = images.iter().filter(|_| sees).map(|n| image(n)).collect();
        let text = if sees { text.to_owned() } else { text.replace("<image>", "") };
        checkpoint.processor.encode_prompt(&text, &images).unwrap()
    };
    let prompts = vec![
        encode("<image>How many red squares are there?", &["img_56x56.png"]),
        encode("<image>Find the angle. Choices: (A) 10 (B) 12", &["img_100x75.png"]),
        encode("What is 3x + 7 when x = 5?", &[]),
        encode(
            "Compare: <image><image>Which is larger? Think step by step, then answer.",
            &["img_84x56.png", "img_56x56.png"],
        ),
    ];
    Model { checkpoint, weights, prompts }
}

/// The Qwen2 text fixture's tokenizer and prompts with random weights of other sizes, for code that only large models
/// reach.
pub fn model_sized(hidden: usize, vocab: usize) -> Model {
    let mut m = model_of("qwen2_text");
    let text = &mut m.checkpoint.config.text;
    text.hidden_size = hidden;
    text.intermediate_size = 2 * hidden;
    text.vocab_size = vocab;
    text.num_layers = 1;
    m.checkpoint.layout = quorum_model::Layout::from_config(&m.checkpoint.config).into();
    m.weights = quorum_model::random_weights(&m.checkpoint.config, 1).into();
    m
}

impl Model {
    pub fn engine(&self, threads: usize) -> CpuEngine {
        CpuEngine::new(&self.checkpoint.config, self.checkpoint.layout.clone(), threads).unwrap()
    }

    /// The flat trainable parameters of `e`: the model's own tensors, and adapters whose B is not zero.
    pub fn trainable_params(&self, e: &CpuEngine) -> HostWeights {
        let mut params = adapters(e);
        for entry in e.layout().entries() {
            if let Some(own) = self.checkpoint.layout.get(&entry.name) {
                params[entry.range.clone()].copy_from_slice(&self.weights[own.range.clone()]);
            }
        }
        params
    }

    /// Temperature 0.9, no image or pad tokens, the model's stop tokens.
    pub fn policy(&self) -> PolicyDist {
        let p = &self.checkpoint.processor;
        PolicyDist { temperature: 0.9, forbidden: p.forbidden_tokens(), stop: p.stop_tokens().to_vec() }
    }

    /// A group of `n` samples of prompt `i`.
    pub fn request(&self, i: usize, n: u32, max_new_tokens: u32) -> GenRequest<'_> {
        let key = |sample| SampleKey { seed: 5, purpose: TaskKind::Train, step: 3, prompt: i as u64, sample, view: 0 };
        let sampling = Sampling { temperature: 0.9, top_p: 1.0, top_k: 0, max_new_tokens };
        GenRequest { prompt: &self.prompts[i], samples: (0..n).map(key).collect(), sampling, policy: self.policy() }
    }

    /// Groups of every prompt, of different sizes and limits.
    pub fn requests(&self) -> Vec<GenRequest<'_>> {
        vec![self.request(0, 5, 40), self.request(1, 3, 70), self.request(2, 8, 25), self.request(3, 1, 33)]
    }

    pub fn generate(&self, threads: usize, groups: &[GenRequest]) -> Vec<Vec<Sample>> {
        self.engine(threads).generate(&self.weights, groups, &|| false).unwrap()
    }

    /// Samples as packs to train on.
    pub fn packs<'a>(&'a self, groups: &'a [GenRequest], samples: &'a [Vec<Sample>]) -> Vec<Pack<'a>> {
        groups
            .iter()
            .zip(samples)
            .map(|(g, s)| Pack { prompt: g.prompt, completions: s.iter().map(|s| &s.tokens[..]).collect() })
            .collect()
    }
}

/// All matrices that can have adapters.
pub const ADAPTED: [&str; 7] = ["q_proj", "k_proj", "v_proj", "o_proj", "gate_proj", "up_proj", "down_proj"];

/// Training of adapters on these matrices.
pub fn lora(rank: u32, targets: &[&str]) -> TrainSection {
    let targets = targets.iter().map(|t| t.to_string()).collect();
    TrainSection {
        lora: LoraSection { rank, alpha: 6.0, targets, ..LoraSection::default() },
        ..TrainSection::default()
    }
}

/// The same with an adapter on the projector.
pub fn with_projector(mut train: TrainSection) -> TrainSection {
    train.lora.projector_rank = 3;
    train.lora.projector_alpha = 12.0;
    train
}

/// An engine in which nothing learns, as that of a sample-only run.
pub fn frozen(checkpoint: &Checkpoint, weights: &[f32], cache: Option<FeatureCache>) -> CpuEngine {
    let parts = Partition::all_frozen(checkpoint.layout.clone());
    filled(CpuEngine::loader(&checkpoint.config, parts, false, 2).unwrap().with_cache(cache), checkpoint, weights)
        .unwrap()
}

/// An engine for `train` whose frozen tensors come from `weights`, the flat parameters of the whole checkpoint.
pub fn loaded(
    checkpoint: &Checkpoint,
    weights: &[f32],
    train: &TrainSection,
    bf16: bool,
    threads: usize,
) -> Result<CpuEngine, EngineError> {
    let parts = Partition::from_config(&checkpoint.config, &checkpoint.layout, train).unwrap();
    filled(CpuEngine::loader(&checkpoint.config, parts, bf16, threads)?, checkpoint, weights)
}

pub fn filled(mut loader: Loader, checkpoint: &Checkpoint, weights: &[f32]) -> Result<CpuEngine, EngineError> {
    for e in checkpoint.layout.entries() {
        let bytes: Vec<u8> = weights[e.range.clone()].iter().flat_map(|x| x.to_le_bytes()).collect();
        loader.put(&e.name, &RawTensor::new(SaveDtype::F32, &bytes)).unwrap();
    }
    loader.finish()
}

/// Flat trainable parameters with adapters whose B is not zero. Everything else is zero.
pub fn adapters(engine: &CpuEngine) -> HostWeights {
    let mut params = engine.partition().fresh_adapters(3);
    for e in engine.layout().entries().iter().filter(|e| e.name.contains("lora_B")) {
        for (i, x) in params[e.range.clone()].iter_mut().enumerate() {
            *x = ((i * 37 + e.range.start) % 101) as f32 * 0.002 - 0.1;
        }
    }
    params.into()
}

/// Uneven dL/dlogp for pack `i`.
pub fn objective(i: usize, s: &PackScores) -> Vec<Vec<f32>> {
    let row = |(c, l): (usize, &Vec<f32>)| (0..l.len()).map(|t| ((i * 5 + c * 3 + t) % 7) as f32 - 2.5).collect();
    s.logprobs.iter().enumerate().map(row).collect()
}

/// Responses that begin alike: forks of forks, within and beyond a tile of attention, one twice, one that is another's
/// beginning, an empty one.
pub fn forking() -> Vec<Vec<u32>> {
    let range = |&(first, len): &(u32, u32)| (0..len).map(move |i| 10 + (first + 7 * i) % 200);
    let responses: [&[(u32, u32)]; 9] = [
        &[(0, 70)],
        &[(0, 5), (1, 60)],
        &[(0, 5), (1, 50), (2, 55)],
        &[(3, 9)],
        &[(0, 5), (1, 60)],
        &[(0, 5), (1, 20)],
        &[],
        &[(0, 1), (4, 1)],
        &[(3, 9), (5, 1), (6, 2)],
    ];
    responses.map(|ranges| ranges.iter().flat_map(range).collect()).into()
}

/// Bits of all numbers, for exact comparison.
pub fn bits<'a>(rows: impl IntoIterator<Item = &'a Vec<f32>>) -> Vec<Vec<u32>> {
    rows.into_iter().map(|r| r.iter().map(|x| x.to_bits()).collect()).collect()
}
