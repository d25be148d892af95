//! Speed of the engine alone on random weights: one thread, process CPU time. The workloads are those of the PyTorch
//! peers (`bench/peers/`), the configurations T (text), V (vision-language), L (larger text), S135 (SmolLM2-135M) and
//! Q05 (Qwen2.5-0.5B).

use crate::measure::{peak_rss_mb, timings};
use anyhow::{Context, ensure};
use quorum_core::config::Precision;
use quorum_core::digest::params_digest;
use quorum_core::seed::SampleKey;
use quorum_core::task::TaskKind;
use quorum_core::types::Sampling;
use quorum_engine::{
    AdamW, CpuEngine, CpuTrainer, Engine, GenRequest, HostWeights, Pack, PackScores, PolicyDist, Sample,
    instruction_set, tune_allocator,
};
use quorum_model::{EncodedImage, EncodedPrompt, Layout, ModelConfig, Partition, random_weights};
use serde::Serialize;
use std::path::Path;
use std::sync::Arc;

/// Arguments of `train` and `decode`.
#[derive(clap::Args)]
pub struct SpeedArgs {
    /// T (text), V (vision-language), L (larger text), S135 (SmolLM2-135M), Q05 (Qwen2.5-0.5B) or Q35 (four layers of
    /// Qwen3.5-0.8B): a folder of bench/configs.
    #[arg(long)]
    config: String,
    /// Repeats after one warm-up; the median and the best are printed.
    #[arg(long, default_value_t = 9)]
    repeats: usize,
    /// Decode only: responses that are sampled together.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..))]
    rows: u16,
    /// Decode only: the nucleus that is sampled from.
    #[arg(long, default_value_t = 1.0)]
    top_p: f32,
    /// Decode only: samples a prompt. 1 = all prompts differ, as with the peers.
    #[arg(long, default_value_t = 1)]
    group: usize,
    /// Threads; for training also lanes.
    #[arg(long, default_value_t = 1)]
    threads: usize,
    /// Compute with weights that are kept as bf16, as `train.precision = "bf16"` does.
    #[arg(long)]
    bf16: bool,
    /// Train only: one sequence of this many tokens, in place of the usual batch.
    #[arg(long, value_parser = clap::value_parser!(u16).range(2..))]
    length: Option<u16>,
}

impl SpeedArgs {
    fn precision(&self) -> Precision {
        if self.bf16 { Precision::Bf16 } else { Precision::F32 }
    }
}

/// One JSON line.
#[derive(Serialize)]
struct SpeedLine<'a> {
    bench: &'a str,
    config: &'a str,
    parameters: usize,
    instruction_set: &'a str,
    tokens: usize,
    cpu_ms_median: f64,
    cpu_ms_best: f64,
    wall_ms_median: f64,
    tokens_per_cpu_second: f64,
    /// 10⁹ operations a second, by formula, and what part that is of the most one core does.
    gflops: f64,
    share_of_peak: f64,
    peak_rss_mb: f64,
    /// Of the weights after all steps, or of the tokens and their log-probs: a change that is only faster leaves it
    /// alone.
    digest: String,
}

/// Sequences, tokens a sequence of the training step; prompt and new tokens of decoding.
#[derive(Clone, Copy)]
struct Workload {
    sequences: usize,
    length: usize,
    prompt: usize,
    new: u32,
}

fn workload(name: &str) -> Workload {
    match name {
        "V" => Workload { sequences: 32, length: 64, prompt: 32, new: 48 },
        "L" | "S135" | "Q05" => Workload { sequences: 8, length: 256, prompt: 32, new: 48 },
        _ => Workload { sequences: 32, length: 96, prompt: 32, new: 48 },
    }
}

/// A training step: forward, backward, clip, AdamW.
pub fn train(args: &SpeedArgs) -> anyhow::Result<()> {
    let LoadedModel { config, engine, mut weights } = open(&args.config, args.threads, args.precision())?;
    let shape = workload(&args.config);
    let shape = args.length.map_or(shape, |n| Workload { sequences: 1, length: n.into(), ..shape });
    // The peers' loss covers all but the first token; with an image the text follows it.
    let (first, rest) = if config.vision.is_some() { (0, shape.length) } else { (1, shape.length - 1) };
    let prompts: Vec<_> = (0..shape.sequences).map(|i| prompt(&config, first, i)).collect();
    let texts: Vec<_> = (0..shape.sequences).map(|i| ids(rest, i + 99)).collect();
    let packs: Vec<_> = prompts.iter().zip(&texts).map(|(prompt, c)| Pack { prompt, completions: vec![c] }).collect();
    let mut trainer = CpuTrainer::new(engine, args.threads.max(1), AdamW::default());
    let weight = -1.0 / (shape.sequences * rest) as f32;
    let objective = |_: usize, s: &PackScores| s.logprobs.iter().map(|l| vec![weight; l.len()]).collect::<Vec<_>>();
    let policy = PolicyDist::unmasked();
    let times = timings(args.repeats, || {
        trainer.accumulate(&weights, &packs, &policy, &objective)?;
        trainer.step(&mut weights, 1e-6)?;
        Ok(())
    })?;
    let length = prompts[0].ids.len() + rest;
    let tokens = prompts.len() * length;
    let seen = prompts.len() * length * (length + 1) / 2;
    let rows = Rows { text: tokens, head: tokens, patches: patches(&prompts), seen };
    // The backward pass has two products for each one of the forward pass.
    print("train", args, weights.len(), tokens, 3.0 * rows.operations(&config), &times, params_digest(&weights))
}

/// Batched sampling, prefill included.
pub fn decode(args: &SpeedArgs) -> anyhow::Result<()> {
    let LoadedModel { config, engine, weights } = open(&args.config, args.threads, args.precision())?;
    let shape = workload(&args.config);
    let responses = usize::from(args.rows);
    ensure!(args.group > 0 && responses.is_multiple_of(args.group), "--group must divide --rows {responses}");
    let prompts: Vec<_> = (0..responses / args.group).map(|i| prompt(&config, shape.prompt, i)).collect();
    let sampling = Sampling { temperature: 1.0, top_p: args.top_p, top_k: 0, max_new_tokens: shape.new };
    let key = |prompt, sample| SampleKey { seed: 1, purpose: TaskKind::Train, step: 0, prompt, sample, view: 0 };
    let requests: Vec<_> = (0u64..)
        .zip(&prompts)
        .map(|(row, prompt)| GenRequest {
            prompt,
            samples: (0..args.group as u32).map(|s| key(row, s)).collect(),
            sampling,
            policy: PolicyDist::unmasked(),
        })
        .collect();
    let mut groups = Vec::new();
    let times = timings(args.repeats, || {
        groups = engine.generate(&weights, &requests, &|| false)?;
        Ok(())
    })?;
    let numbers = |s: &Sample| s.tokens.iter().map(|&t| t as f32).chain(s.logprobs.clone()).collect::<Vec<_>>();
    let drawn: Vec<f32> = groups.iter().flatten().flat_map(numbers).collect();
    // The last token is drawn and not read; a prompt is read once for all of its samples.
    let new = shape.new as usize;
    let length = prompts[0].ids.len();
    let rows = Rows {
        text: prompts.len() * length + responses * (new - 1),
        head: responses * new,
        patches: patches(&prompts),
        seen: prompts.len() * length * (length + 1) / 2 + responses * (1..new).map(|t| length + t).sum::<usize>(),
    };
    // In the last block, a prompt's rows but the last only give keys and values.
    let text = &config.text;
    let attended = text.num_heads * text.head_dim;
    let behind = (length - 1) * (text.hidden_size * (attended + 3 * text.intermediate_size) + attended * length);
    let spared = (2 * prompts.len() * behind) as f64;
    print(
        "decode",
        args,
        weights.len(),
        responses * new,
        rows.operations(&config) - spared,
        &times,
        params_digest(&drawn),
    )
}

/// Rows that a forward pass multiplies with the weights.
struct Rows {
    text: usize,
    head: usize,
    patches: usize,
    /// Keys that tokens see, summed over tokens.
    seen: usize,
}

impl Rows {
    /// Operations of the products, a multiply-add being two.
    /// The vision tower's attention is left out: windows are small.
    fn operations(&self, config: &ModelConfig) -> f64 {
        let merged = config.vision.as_ref().map_or(1, |v| v.spatial_merge_size.pow(2));
        let vision = config.vision_name("");
        let layout = Layout::from_config(config);
        let products = layout.entries().iter().filter(|e| e.shape.len() > 1).map(|e| {
            let rows = match &e.name {
                name if *name == config.head_name() => self.head,
                name if *name == config.embedding_name() => 0,
                name if config.vision.is_some() && name.starts_with(&vision) => {
                    if name.contains("merger") {
                        self.patches / merged
                    } else {
                        self.patches
                    }
                }
                _ => self.text,
            };
            e.range.len() as f64 * rows as f64
        });
        let text = &config.text;
        let attention = (2 * text.num_layers * text.num_heads * text.head_dim) as f64 * self.seen as f64;
        2.0 * (products.sum::<f64>() + attention)
    }
}

fn patches(prompts: &[EncodedPrompt]) -> usize {
    prompts.iter().flat_map(|p| &p.images).map(|i| i.grid.iter().product::<usize>()).sum()
}

/// An engine and the trainable weights to run it with.
pub(crate) struct LoadedModel {
    pub config: ModelConfig,
    pub engine: CpuEngine,
    pub weights: HostWeights,
}

pub(crate) fn open(name: &str, threads: usize, precision: Precision) -> anyhow::Result<LoadedModel> {
    tune_allocator();
    let config = model_config(name)?;
    let parts = Partition { precision, ..Partition::full(Arc::new(Layout::from_config(&config))) };
    let engine = CpuEngine::loader(&config, parts, false, threads)?.finish()?;
    let weights = random_weights(&config, 1).into();
    Ok(LoadedModel { config, engine, weights })
}

/// `config.json` of a folder of bench/configs.
pub(crate) fn model_config(name: &str) -> anyhow::Result<ModelConfig> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("configs").join(name).join("config.json");
    let json = std::fs::read(&path)
        .with_context(|| format!("no configuration {}; there are T, V, L, S135, Q05 and Q35", path.display()))?;
    Ok(ModelConfig::from_json(json)?)
}

fn ids(n: usize, salt: usize) -> Vec<u32> {
    (0..n).map(|i| ((i * 7919 + salt * 104_729 + 13) % 500) as u32).collect()
}

/// `text` tokens after, for a model that sees, one image of 4×4 patches.
pub(crate) fn prompt(config: &ModelConfig, text: usize, salt: usize) -> EncodedPrompt {
    let mut tokens = Vec::new();
    let mut images = Vec::new();
    if let (Some(v), Some(image)) = (&config.vision, config.image_token_id) {
        let patches: Vec<f32> = (0..16 * v.patch_dim()).map(|i| ((i * 31 + salt) % 200) as f32 * 0.01 - 1.0).collect();
        images.push(EncodedImage::new([1, 4, 4], patches.into()));
        tokens.extend([507, image, image, image, image, 508]);
    }
    tokens.extend(ids(text, salt));
    let line: Vec<i32> = (0..tokens.len() as i32).collect();
    EncodedPrompt {
        next_position: line.len() as i32,
        ids: tokens,
        positions: [line.clone(), line.clone(), line],
        images,
    }
}

fn print(
    bench: &str,
    args: &SpeedArgs,
    parameters: usize,
    tokens: usize,
    operations: f64,
    [times, wall]: &[Vec<f64>; 2],
    digest: String,
) -> anyhow::Result<()> {
    let median = times[times.len() / 2];
    let gflops = operations / median * 1e-6;
    let line = SpeedLine {
        bench,
        config: &args.config,
        parameters,
        instruction_set: instruction_set(),
        tokens,
        cpu_ms_median: median,
        cpu_ms_best: times[0],
        wall_ms_median: wall[wall.len() / 2],
        tokens_per_cpu_second: tokens as f64 / median * 1e3,
        gflops,
        share_of_peak: gflops / crate::peak::gflops(),
        peak_rss_mb: peak_rss_mb(),
        digest,
    };
    println!("{}", serde_json::to_string(&line)?);
    Ok(())
}
