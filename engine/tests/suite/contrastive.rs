//! SigLIP and CLIP against transformers (tests/fixtures/make_contrastive.py), and what their embeddings may depend on.

use crate::common;

use common::{bits, fixture, frozen};
use quorum_engine::CpuEngine;
use quorum_model::{AlphaMode, Checkpoint, EncodedImage, FeatureCache, to_rgb};
use serde_json::Value;

/// A list of the reference's.
fn expected<T>(family: &str, key: &str, item: impl Fn(&Value) -> T) -> Vec<T> {
    let all: Value = serde_json::from_slice(&std::fs::read(fixture(family).join("expected.json")).unwrap()).unwrap();
    all[key].as_array().unwrap().iter().map(item).collect()
}

fn numbers(list: &Value) -> Vec<f32> {
    list.as_array().unwrap().iter().map(|x| x.as_f64().unwrap() as f32).collect()
}

fn images(family: &str, model: &Checkpoint) -> Vec<EncodedImage> {
    let encode = |name: &Value| {
        let image = to_rgb(&image::open(fixture("images").join(name.as_str().unwrap())).unwrap(), AlphaMode::White);
        model.processor.encode_prompt("<image>The question does not count.", &[image]).unwrap().images.remove(0)
    };
    expected(family, "images", encode)
}

#[test]
fn ids_embeddings_and_logits_are_those_of_transformers() {
    for family in ["siglip", "clip"] {
        let model = Checkpoint::open(&fixture(family)).unwrap();
        assert!(model.stored().unwrap().notes().is_empty(), "every tensor is read");
        let engine = frozen(&model, &model.load_weights().unwrap(), None);
        let caption = |text: &Value| model.processor.encode_caption(&text.as_str().unwrap().to_uppercase()).unwrap();
        let ids = expected(family, "captions", caption);
        assert_eq!(ids, expected(family, "ids", |ids| Vec::from_iter(numbers(ids).iter().map(|&id| id as u32))));
        let texts = engine.embed_texts(&Vec::from_iter(ids.iter().map(Vec::as_slice))).unwrap();
        let seen = engine.embed_images(&Vec::from_iter(&images(family, &model))).unwrap();
        let logits = |image: &Vec<f32>| engine.contrastive_logits(image, texts.iter().map(Vec::as_slice)).unwrap();
        let logits = Vec::from_iter(seen.iter().map(logits));
        for (key, ours, within) in
            [("text_embeds", &texts, 2e-6), ("image_embeds", &seen, 2e-6), ("logits_per_image", &logits, 5e-5)]
        {
            let ours = ours.concat();
            let theirs = expected(family, key, numbers).concat();
            let off = ours.iter().zip(&theirs).map(|(a, b)| (a - b).abs()).max_by(f32::total_cmp).unwrap();
            assert!(ours.len() == theirs.len(), "{family} {key}: off by {off}");
            assert!(off < within, "{family} {key}: off by {off}");
        }
        assert!(model.processor.encode_caption(&"long ".repeat(9)).unwrap_err().to_string().contains("takes 1 to 40"));
        assert!(model.processor.encode_prompt("?", &[]).unwrap_err().to_string().contains("0 images"));
        assert!(engine.embed_texts(&[&[259]]).is_err());
        assert!(CpuEngine::new(&model.config, model.layout.clone(), 1).is_err());
    }
}

#[test]
fn a_pruned_vocabulary_gives_the_same_embeddings() {
    for family in ["siglip", "clip"] {
        let captions = ["a pear", "two kiwis"];
        let embed = |model: &Checkpoint, shapes: &Checkpoint| {
            let ids = captions.map(|text| model.processor.encode_caption(text).unwrap());
            let engine = frozen(shapes, &model.load_weights().unwrap(), None);
            bits(&engine.embed_texts(&[&ids[0], &ids[1]]).unwrap())
        };
        let whole = Checkpoint::open(&fixture(family)).unwrap();
        let tokens = captions.iter().flat_map(|text| whole.processor.encode_caption(text).unwrap()).collect();
        let pruned = whole.clone().pruned_to(tokens).unwrap();
        let on_worker = Checkpoint::from_files(pruned.side_files()).unwrap();
        assert!(on_worker.config.text.vocab_size < 16);
        assert!(on_worker.side_files()["tokenizer.json"].len() < 100);
        assert_eq!(embed(&pruned, &on_worker), embed(&whole, &whole));
        assert!(pruned.processor.encode_caption("a fig").unwrap_err().to_string().contains("lacks"));
    }
}

#[test]
fn neither_the_batch_nor_the_cache_changes_a_bit() {
    for family in ["siglip", "clip"] {
        let model = Checkpoint::open(&fixture(family)).unwrap();
        let dir = tempfile::tempdir().unwrap();
        let mut weights = model.load_weights().unwrap();
        let all = images(family, &model);
        let plain = frozen(&model, &weights, None);
        let alone = Vec::from_iter(all.iter().flat_map(|image| plain.embed_images(&[image]).unwrap()));
        let cached = |weights: &[f32]| frozen(&model, weights, Some(FeatureCache::new(dir.path().into(), 1 << 20)));
        let engine = cached(&weights);
        engine.embed_images(&[&all[1]]).unwrap();
        assert_eq!(bits(&engine.embed_images(&Vec::from_iter(&all)).unwrap()), bits(&alone));
        assert_eq!(engine.frozen_tower_passes(), 3);
        let texts: [&[u32]; 3] = [&[5, 6, 7], &[9], &[8, 8]];
        assert_eq!(
            bits(&engine.embed_texts(&texts).unwrap()),
            bits(&texts.map(|ids| plain.embed_texts(&[ids]).unwrap()).concat())
        );

        let outside_encoder =
            if family == "clip" { "vision_model.pre_layrnorm.bias" } else { "vision_model.head.probe" };
        weights[model.layout.get(outside_encoder).unwrap().range.start] += 1.0;
        assert_ne!(cached(&weights).embed_images(&[&all[0]]).unwrap()[0], alone[0], "other weights, another entry");
    }
}
