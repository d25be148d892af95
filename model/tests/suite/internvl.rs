//! InternVL's tiles in prompts and exports. The engine's parity test holds its token ids and pixels against
//! transformers.

use crate::fixture;
use image::RgbImage;
use quorum_core::config::RunConfig;
use quorum_model::{Checkpoint, ModelConfig};

#[test]
fn servers_and_exports_get_the_same_tiles() {
    let text = "<image><image>or<image>?";
    let images = [(5, 5), (900, 1), (60, 60)].map(|(w, h)| RgbImage::new(w, h));
    for (tiles, crops) in [(true, 1 + 7 + 5), (false, 3)] {
        let mut config = RunConfig::default();
        config.data.tiles = tiles;
        let model = Checkpoint::open(&fixture("internvl")).unwrap().configured(&config).unwrap();
        let prompt = model.processor.encode_prompt(text, &images).unwrap();
        assert_eq!(prompt.images.len(), crops);
        let marked = model.processor.encode_text(&model.processor.render_prompt(None, text, 3).unwrap()).unwrap();
        assert_eq!(model.processor.unexpanded_ids(&prompt), marked);
        let exported = Checkpoint::from_files(&model.configured_files().unwrap()).unwrap();
        assert_eq!(exported.processor.encode_prompt(text, &images).unwrap().ids, prompt.ids);
    }
}

#[test]
fn the_tower_of_the_largest_models_is_refused_by_its_key() {
    let json = std::fs::read_to_string(fixture("internvl/config.json")).unwrap();
    let error = ModelConfig::from_json(json.replace(r#""use_qk_norm": false"#, r#""use_qk_norm": true"#)).unwrap_err();
    assert!(error.to_string().contains("vision_config.use_qk_norm"), "{error}");
}
