//! Frozen towers in 8 bits: close to f32, the same bits however the work is shared, and apart in the cache.

use crate::common;

use common::{bits, filled, fixture, model_of};
use quorum_engine::{CpuEngine, Engine};
use quorum_model::{AlphaMode, Checkpoint, EncodedImage, FeatureCache, Partition, to_rgb};
use std::path::Path;

/// The features of three images, one of them twice, and the number of the tower's passes.
fn features(family: &str, int8: bool, threads: usize, cache: Option<&Path>) -> (Vec<f32>, u64) {
    let model = Checkpoint::open(&fixture(family)).unwrap();
    let parts = Partition::all_frozen(model.layout.clone());
    let loader = CpuEngine::loader(&model.config, parts, false, threads).unwrap().with_int8(int8);
    let loader = loader.with_cache(cache.map(|dir| FeatureCache::new(dir.into(), 1 << 30)));
    let engine = filled(loader, &model, &model.load_weights().unwrap()).unwrap();
    let images = ["img_56x56.png", "img_100x75.png", "img_84x56.png", "img_56x56.png"].map(|name| {
        let image = to_rgb(&image::open(fixture("images").join(name)).unwrap(), AlphaMode::White);
        model.processor.image_processor().unwrap().encode(&image).unwrap()
    });
    let images: Vec<&EncodedImage> = images.iter().collect();
    let values = match model.processor.is_contrastive() {
        true => engine.embed_images(&images).unwrap().concat(),
        false => engine.image_features(&Default::default(), &images).unwrap(),
    };
    (values, engine.frozen_tower_passes())
}

#[test]
fn every_tower_is_close_to_f32_and_has_the_same_bits_on_any_number_of_threads() {
    for family in ["smolvlm", "internvl", "qwen2_vl", "qwen2_5_vl", "qwen3_vl", "qwen3_5", "siglip", "clip"] {
        let [exact, rough] = [false, true].map(|int8| {
            let [one, two] = [1, 2].map(|threads| features(family, int8, threads, None));
            assert!(bits([&one.0]) == bits([&two.0]), "{family}");
            assert!((one.1, two.1) == (3, 3), "{family}");
            one.0
        });
        let dot = |a: &[f32], b: &[f32]| a.iter().zip(b).map(|(a, b)| a * b).sum::<f32>();
        let cosine = dot(&exact, &rough) / (dot(&exact, &exact) * dot(&rough, &rough)).sqrt();
        assert!(exact != rough, "{family}: {cosine}");
        assert!(cosine > 0.99, "{family}: {cosine}");
    }
}

#[test]
fn the_cache_keeps_their_features_apart() {
    for family in ["smolvlm", "siglip"] {
        let dir = tempfile::tempdir().unwrap();
        for (int8, passes) in [(false, 3), (true, 3), (false, 0), (true, 0)] {
            let uncached = features(family, int8, 1, None).0;
            assert!(features(family, int8, 1, Some(dir.path())) == (uncached, passes), "{family}");
        }
    }
}

#[test]
fn a_trained_tower_stays_in_f32() {
    let m = model_of("smolvlm");
    let Checkpoint { config, layout, .. } = &m.checkpoint;
    let trained = |int8| {
        let engine = CpuEngine::loader(config, Partition::full(layout.clone()), false, 1).unwrap().with_int8(int8);
        engine.finish().unwrap().image_features(&m.weights, &[&m.prompts[0].images[0]]).unwrap()
    };
    assert!(trained(true) == trained(false));
}
