//! The manual's table of the models that fit is what `plan` says.

use super::Machine;
use quorum_tests::{copy_dir, repository};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

/// Each model's name in the table, its file of shapes, and the fixture that lends it a tokenizer.
const MODELS: [[&str; 3]; 5] = [
    ["SmolVLM-256M", "smolvlm-256m", "smolvlm"],
    ["SmolVLM-500M", "smolvlm-500m", "smolvlm"],
    ["Qwen3-VL-2B", "qwen3-vl-2b", "qwen3_vl"],
    ["Qwen2.5-VL-3B", "qwen2.5-vl-3b", "qwen2_5_vl"],
    ["Qwen2.5-VL-7B", "qwen2.5-vl-7b", "qwen2_5_vl"],
];
const MACHINES: [&str; 5] = ["1xT4-15GB", "1x16GB", "1x24GB", "1x80GB", "8x80GB"];

fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
}

/// A model without weights that has the published shapes and image sizes.
fn write_model(dir: &Path, shapes: &str, fixture: &str) {
    copy_dir(&repository().join("tests/fixtures").join(fixture), dir);
    for weights in ["model.safetensors", "expected.safetensors"] {
        fs::remove_file(dir.join(weights)).unwrap();
    }
    let mut config = read_json(&repository().join(format!("cli/preflight/src/plan/auto/shapes/{shapes}.json")));
    for (key, id) in read_json(&dir.join("config.json")).as_object().unwrap() {
        if key.ends_with("_token_id") {
            config[key] = id.clone();
        }
    }
    fs::write(dir.join("config.json"), config.to_string()).unwrap();

    let file = dir.join(if fixture == "smolvlm" { "processor_config.json" } else { "preprocessor_config.json" });
    let mut settings = read_json(&file);
    match fixture {
        "smolvlm" => {
            settings["image_seq_len"] = 64.into();
            settings["image_processor"]["max_image_size"] = json!({"longest_edge": 512});
            settings["image_processor"]["size"] = json!({"longest_edge": 2048});
        }
        "qwen3_vl" => settings["size"]["longest_edge"] = 16_777_216.into(),
        _ => settings["max_pixels"] = 12_845_056.into(),
    }
    fs::write(file, settings.to_string()).unwrap();
}

#[test]
fn the_manuals_table_is_what_plan_fits() {
    let machine = Machine::new("none");
    image::RgbImage::new(2000, 1500).save(machine.dir().join("a.png")).unwrap();
    let mut table = String::new();
    for [name, shapes, fixture] in MODELS {
        write_model(&machine.dir().join(shapes), shapes, fixture);
        table += &format!("| {name} |");
        for gpus in MACHINES {
            let fits = |recipe: &str| {
                let plan = machine.plan(&format!("--model {shapes} --recipe {recipe} --device auto:{gpus}"));
                assert!(plan["prompts"]["image_tokens"]["max"].as_u64() > Some(800), "{plan}");
                plan["mistakes"] == json!([])
            };
            table += match (fits("mm_upt_lora"), fits("mm_upt")) {
                (_, true) => " Full |",
                (true, false) => " LoRA |",
                (false, false) => " No |",
            };
        }
        table += "\n";
    }
    let manual = fs::read_to_string(repository().join("docs/clusters/gpus.md")).unwrap();
    assert!(manual.contains(&table), "docs/clusters/gpus.md should have:\n{table}");
}
