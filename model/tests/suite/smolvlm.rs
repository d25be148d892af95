//! SmolVLM's tiles, prompts and saved settings.
//! The engine's parity test holds its token ids and pixels against transformers.

use crate::fixture;
use image::RgbImage;
use quorum_core::config::{RunConfig, TrainSection};
use quorum_model::{Checkpoint, ModelError, Partition, SaveDtype};
use serde_json::{Value, json};

fn model(tiles: bool) -> Checkpoint {
    let mut config = RunConfig::default();
    config.data.tiles = tiles;
    Checkpoint::open(&fixture("smolvlm")).unwrap().configured(&config).unwrap()
}

fn edited(file: &str, pointer: &str, value: Value) -> Result<Checkpoint, ModelError> {
    let mut files = model(true).side_files().clone();
    let mut json: Value = serde_json::from_slice(&files[file]).unwrap();
    *json.pointer_mut(pointer).unwrap() = value;
    files.insert(file.to_owned(), json.to_string().into_bytes());
    Checkpoint::from_files(&files)
}

#[test]
fn lengths_and_unexpanded_ids_agree_with_the_encoded_prompt() {
    let text = "<image><image>or<image>?";
    let sizes = [(5, 5), (900, 1), (200, 300)];
    for (tiles, crops) in [(true, 10 + 4 + 7), (false, 3)] {
        let processor = model(tiles).processor;
        let prompt = processor.encode_prompt(text, &sizes.map(|(w, h)| RgbImage::new(w, h))).unwrap();
        let length = processor.prompt_length(text, &sizes).unwrap();
        assert_eq!(prompt.images.len(), crops);
        assert_eq!((length.tokens, length.image_tokens, length.patches), (prompt.ids.len(), 4 * crops, 36 * crops));
        let written = processor.decode(&processor.unexpanded_ids(&prompt), false).unwrap();
        assert_eq!(written, format!("<|im_start|>User: {text}<end_of_utterance>\nAssistant:"));
        assert!(processor.encode_prompt("<image>", &[RgbImage::new(0, 3)]).is_err());
    }
}

#[test]
fn a_limit_on_tiles_holds_for_the_run_and_for_its_saved_model() {
    // Without a limit, a square image has 3 by 3 tiles and a view of the whole.
    for (max_tiles, crops) in [(0, 10), (20, 10), (8, 5), (4, 5), (3, 1)] {
        let mut config = RunConfig::default();
        config.data.max_tiles = max_tiles;
        let limited = Checkpoint::open(&fixture("smolvlm")).unwrap().configured(&config).unwrap();
        let saved = Checkpoint::from_files(&limited.configured_files().unwrap()).unwrap();
        for model in [limited, saved] {
            let prompt = model.processor.encode_prompt("<image>", &[RgbImage::new(50, 50)]).unwrap();
            assert_eq!(prompt.images.len(), crops, "{max_tiles}");
        }
    }
}

#[test]
fn text_reaches_a_template_that_reads_only_parts() {
    let processor = model(true).processor;
    let prompt = processor.encode_prompt_with_system(Some("Be brief."), "Why?", &[]).unwrap();
    let text = processor.decode(&prompt.ids, true).unwrap();
    assert_eq!(text, "System: Be brief.\nUser: Why?\nAssistant:");
}

#[test]
fn a_saved_model_sees_images_as_the_run_did() {
    for tiles in [true, false] {
        let model = model(tiles);
        let dir = tempfile::tempdir().unwrap();
        model.save(&dir.path().join("m"), &model.load_weights().unwrap(), SaveDtype::F32).unwrap();
        let saved = Checkpoint::open(&dir.path().join("m")).unwrap().configured(&RunConfig::default()).unwrap();
        assert_eq!(saved.processor.image_processor().unwrap().splits(), Some(tiles));
    }
}

#[test]
fn the_projector_is_frozen_with_the_tower() {
    let model = edited("config.json", "/model_type", json!("smolvlm")).unwrap();
    let train = TrainSection { freeze: vec!["vision".into()], ..TrainSection::default() };
    let parts = Partition::from_config(&model.config, &model.layout, &train).unwrap();
    for entry in model.layout.entries() {
        let vision = entry.name.contains("vision_model") || entry.name.contains("connector");
        assert_eq!(parts.frozen.get(&entry.name).is_some(), vision, "{}", entry.name);
    }
}

#[test]
fn settings_that_would_give_other_results_are_refused_by_name() {
    for (file, pointer, value, named) in [
        ("config.json", "/text_config/model_type", json!("mistral"), "text_config.model_type"),
        ("config.json", "/scale_factor", json!(4), "scale_factor 4"),
        ("config.json", "/vision_config/image_size", json!(3), "vision_config.image_size"),
        ("processor_config.json", "/image_processor/resample", json!(3), "Lanczos"),
        ("processor_config.json", "/image_processor/max_image_size/longest_edge", json!(88), "tiles of 42"),
        ("processor_config.json", "/image_processor/size", json!({"height": 9}), "longest_edge"),
    ] {
        let error = edited(file, pointer, value).unwrap_err().to_string();
        assert!(error.contains(named), "{error}");
    }
    let mut config = RunConfig::default();
    config.data.max_pixels = 1000;
    assert!(model(true).configured(&config).unwrap_err().to_string().contains("data.tiles"));
}
