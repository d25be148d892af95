//! The time that a frozen vision tower takes for an image, computed and read from the cache.

use crate::measure::cpu_seconds;
use anyhow::{Context, ensure};
use quorum_data::{Limits, decode};
use quorum_engine::{CpuEngine, Engine, instruction_set, int8_kernel};
use quorum_model::{Checkpoint, FeatureCache, FrozenSource, Partition};
use std::path::PathBuf;
use std::time::Instant;

/// Arguments of `tower`.
#[derive(clap::Args)]
pub struct TowerArgs {
    /// A checkpoint directory.
    model: PathBuf,
    /// Different images, each of which is seen whole.
    #[arg(required = true)]
    images: Vec<PathBuf>,
    /// Compute in 8 bits.
    #[arg(long)]
    int8: bool,
    #[arg(long, default_value_t = 1)]
    threads: usize,
    /// Write the features here, as little-endian f32.
    #[arg(long)]
    features: Option<PathBuf>,
}

/// Prints one JSON line of seconds an image: CPU time to decode and resize (`encode`), to compute (`cold`) and to read
/// from the cache (`warm`), and the `wall` time to compute.
pub fn run(args: &TowerArgs) -> anyhow::Result<()> {
    quorum_engine::tune_allocator();
    let model = Checkpoint::open(&args.model)?;
    let dir = tempfile::tempdir()?;
    let parts = Partition::all_frozen(model.layout.clone());
    let source = FrozenSource::new(model.stored()?, &parts);
    let cache = FeatureCache::new(dir.path().into(), u64::MAX);
    let loader = CpuEngine::loader(&model.config, parts, source.bf16(), args.threads)?;
    let mut loader = loader.with_cache(Some(cache)).with_int8(args.int8);
    source.visit(|entry, tensor| loader.put(&entry.name, &tensor).map_err(anyhow::Error::from))?;
    let engine = loader.finish()?;
    let processor = model.processor.image_processor().context("the model has no vision tower")?;
    let encode = |path: &PathBuf| {
        let bytes = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        Ok(processor.encode(&decode(&bytes, &Limits::default())?)?)
    };
    let n = args.images.len();
    let (images, encode) = time_per_image(n, || args.images.iter().map(encode).collect::<anyhow::Result<Vec<_>>>())?;
    let images = Vec::from_iter(&images);
    let see = || match model.processor.is_contrastive() {
        true => Ok(engine.embed_images(&images)?.concat()),
        false => Ok(engine.image_features(&Default::default(), &images)?),
    };
    let (features, cold) = time_per_image(n, see)?;
    let (_, warm) = time_per_image(n, see)?;
    ensure!(engine.frozen_tower_passes() == n as u64, "two images are equal, or the cache did not keep them");
    if let Some(path) = &args.features {
        let bytes = Vec::from_iter(features.iter().flat_map(|x| x.to_le_bytes()));
        std::fs::write(path, bytes).with_context(|| format!("cannot write {}", path.display()))?;
    }
    let kernel = if args.int8 { int8_kernel() } else { instruction_set() };
    let line = serde_json::json!({
        "encode": encode.cpu,
        "cold": cold.cpu,
        "warm": warm.cpu,
        "wall": cold.wall,
        "kernel": kernel,
    });
    println!("{line}");
    Ok(())
}

/// Seconds an image.
struct Timing {
    cpu: f64,
    wall: f64,
}

/// Runs `work` on `n` images, and returns its result and how long it took.
fn time_per_image<T>(n: usize, work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<(T, Timing)> {
    let cpu_start = cpu_seconds();
    let wall_start = Instant::now();
    let result = work()?;
    let cpu = (cpu_seconds() - cpu_start) / n as f64;
    let wall = wall_start.elapsed().as_secs_f64() / n as f64;
    Ok((result, Timing { cpu, wall }))
}
