//! Single-thread CPU time of a frozen vision tower on one augmentation of an image, computed and read from the cache.

use crate::measure::cpu_seconds;
use anyhow::{Context, ensure};
use quorum_core::config::TrainSection;
use quorum_data::{Limits, decode};
use quorum_engine::Engine;
use quorum_model::{Checkpoint, FeatureCache, FrozenSource, Partition};
use std::path::PathBuf;

/// Arguments of `tower`.
#[derive(clap::Args)]
pub struct Args {
    /// A checkpoint directory.
    model: PathBuf,
    image: PathBuf,
}

/// Prints one JSON line, in seconds.
pub fn run(args: &Args) -> anyhow::Result<()> {
    quorum_engine::tune_allocator();
    let (model, dir) = (Checkpoint::open(&args.model)?, tempfile::tempdir()?);
    let mut train = TrainSection::default();
    train.lora.rank = 1;
    let parts = Partition::of(&model.config, &model.layout, &train)?;
    let (source, adapters) = (FrozenSource::new(model.stored()?, &parts), parts.fresh_adapters(0));
    let cache = FeatureCache::new(dir.path().into(), u64::MAX);
    let mut loader = Engine::loader(&model.config, parts, source.bf16(), 1)?.with_cache(Some(cache));
    source.visit(|entry, tensor| loader.put(&entry.name, &tensor).map_err(anyhow::Error::from))?;
    let engine = loader.finish()?;
    let bytes = std::fs::read(&args.image).with_context(|| format!("cannot read {}", args.image.display()))?;
    let processor = model.processor.image_processor().context("the model has no vision tower")?;
    let image = processor.encode(&decode(&bytes, &Limits::default())?)?;
    let timed = || {
        let start = cpu_seconds();
        engine.image_features(&adapters, &[&image]).map(|_| cpu_seconds() - start)
    };
    let (cold, warm) = (timed()?, timed()?);
    ensure!(engine.frozen_tower_passes() == 1, "the cache in {} did not keep the image", dir.path().display());
    println!("{}", serde_json::json!({"cold": cold, "warm": warm}));
    Ok(())
}
