//! A frozen tower runs once an image, and no state of its cache changes a bit of samples or gradients.

use crate::common;

use common::{Model, bits, filled, lora, model_of, objective, with_projector};
use quorum_core::config::TrainSection;
use quorum_engine::{AdamW, CpuEngine, CpuTrainer, Engine, Sample};
use quorum_model::{Checkpoint, FeatureCache, Partition};
use std::fs;
use std::path::{Path, PathBuf};

fn engine(m: &Model, train: &TrainSection, cache: Option<FeatureCache>) -> CpuEngine {
    let Checkpoint { config, layout, .. } = &m.checkpoint;
    let parts = Partition::from_config(config, layout, train).unwrap();
    filled(CpuEngine::loader(config, parts, false, 1).unwrap().with_cache(cache), &m.checkpoint, &m.weights).unwrap()
}

fn roomy(dir: &Path) -> Option<FeatureCache> {
    Some(FeatureCache::new(dir.into(), 1 << 30))
}

/// Samples, and the bits of their gradient.
fn step(m: &Model, engine: &CpuEngine) -> (Vec<Vec<Sample>>, Vec<Vec<u32>>) {
    let params = m.trainable_params(engine);
    let groups = [0, 1, 2, 3].map(|i| m.request(i, 2, 3));
    let samples = engine.generate(&params, &groups, &|| false).unwrap();
    let mut trainer = CpuTrainer::new(engine.clone(), 1, AdamW::default());
    trainer.accumulate(&params, &m.packs(&groups, &samples), &m.policy(), &objective).unwrap();
    (samples, bits([&trainer.gradient().to_vec()]))
}

fn entries(dir: &Path) -> Vec<PathBuf> {
    fs::read_dir(dir).unwrap().map(|file| file.unwrap().path()).filter(|path| path.extension().is_some()).collect()
}

#[test]
fn results_are_the_same_cold_warm_damaged_full_and_unwritable() {
    for family in ["smolvlm", "qwen3_vl"] {
        let m = model_of(family);
        let train = with_projector(lora(2, &["v_proj"]));
        let dir = tempfile::tempdir().unwrap();
        let uncached = engine(&m, &train, None);
        let dir = dir.path();
        let expected = step(&m, &uncached);
        let passes = |cache| {
            let engine = engine(&m, &train, cache);
            assert!(step(&m, &engine) == expected, "{family}");
            engine.frozen_tower_passes()
        };
        // The prompts show images A, B, none, and C with A. Sampling and training each compute every batch's distinct
        // images. SmolVLM cuts A, B and C into 10, 10 and 7 tiles, which pushes the last prompt into a second batch.
        let distinct = if family == "smolvlm" { 10 + 10 + 7 } else { 3 };
        let in_two_batches = if family == "smolvlm" { 10 } else { 0 };
        let without_cache = 2 * (distinct + in_two_batches);
        assert_eq!(uncached.frozen_tower_passes(), without_cache, "{family}");
        assert_eq!(passes(roomy(dir)), distinct, "{family}");
        let files = entries(dir);
        assert_eq!(files.len() as u64, distinct);
        assert_eq!(passes(roomy(dir)), 0);

        let mut flipped = fs::read(&files[0]).unwrap();
        fs::write(&files[1], &flipped).unwrap();
        flipped[40] ^= 1;
        fs::write(&files[0], flipped).unwrap();
        fs::write(&files[2], "torn").unwrap();
        assert_eq!([passes(roomy(dir)), passes(roomy(dir))], [3, 0]);

        // Only the last entry that sampling wrote is left for training.
        let full = Some(FeatureCache::new(dir.join("full"), 8192));
        assert_eq!(passes(full), without_cache - 1, "{family}");
        assert_eq!(passes(roomy(&files[0].join("below a file"))), without_cache);
    }
}

#[test]
fn entries_belong_to_the_tower_and_the_processor() {
    let dir = tempfile::tempdir().unwrap();
    let misses = |edit: &dyn Fn(&mut Model)| {
        let mut m = model_of("smolvlm");
        edit(&mut m);
        let engine = engine(&m, &lora(2, &["v_proj"]), roomy(dir.path()));
        let image = m.checkpoint.processor.image_processor().unwrap().encode(&image::RgbImage::new(9, 9)).unwrap();
        engine.image_features(&m.trainable_params(&engine), &[&image]).unwrap();
        engine.frozen_tower_passes() == 1
    };
    let nudge = |name| move |m: &mut Model| m.weights[m.checkpoint.layout.get(name).unwrap().range.end - 1] += 1e-6;
    assert!(misses(&|_| {}));
    assert!(!misses(&nudge("lm_head.weight")));
    assert!(misses(&nudge("model.connector.modality_projection.proj.weight")));
    assert!(misses(&|m| m.checkpoint.config.vision.as_mut().unwrap().num_heads = 2));
    assert!(misses(&|m| {
        let mut files = m.checkpoint.side_files().clone();
        let settings = files.get_mut("processor_config.json").unwrap();
        *settings = String::from_utf8_lossy(settings).replacen("0.5", "0.4", 1).into_bytes();
        m.checkpoint = Checkpoint::from_files(&files).unwrap();
    }));
}

#[test]
fn a_tower_that_is_trained_is_not_cached() {
    let m = model_of("smolvlm");
    let dir = tempfile::tempdir().unwrap();
    let train = TrainSection { freeze: vec!["language".into()], ..TrainSection::default() };
    step(&m, &engine(&m, &train, roomy(dir.path())));
    assert!(entries(dir.path()).is_empty());
}

#[test]
fn a_model_that_is_frozen_as_a_whole_samples_as_the_full_one_does() {
    let m = model_of("smolvlm");
    let Checkpoint { config, layout, .. } = &m.checkpoint;
    let parts = Partition::all_frozen(layout.clone());
    let source = quorum_model::FrozenSource::new(m.checkpoint.stored().unwrap(), &parts);
    let request = [m.request(3, 1, 6)];
    let mut loader = CpuEngine::loader(config, parts.clone(), source.bf16(), 1).unwrap();
    source.visit(|entry, tensor| loader.put(&entry.name, &tensor).map_err(Box::<dyn std::error::Error>::from)).unwrap();
    let samples = loader.finish().unwrap().generate(&Default::default(), &request, &|| false).unwrap();
    assert_eq!(samples[0][0].tokens, m.generate(1, &request)[0][0].tokens);
}
