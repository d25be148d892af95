//! The bound on pixels that is derived from the prompt's limit.

use super::{Machine, assert_contains};
use serde_json::Value;
use std::fs;

const TRAIN: &str = "train photos.jsonl --model qwen --short-answers --out run --set run.steps=1 \
                     --set rollout.reward=random --set rollout.group_size=2 --set rollout.max_prompt_tokens=256";

/// A machine without GPUs, whose `qwen` keeps as many pixels as the published ones, and these `images` as data.
fn make_machine(images: &[&str]) -> Machine {
    let machine = Machine::new("none");
    let model = machine.dir().join("qwen");
    let fixture = fs::read_link(&model).unwrap();
    fs::remove_file(&model).unwrap();
    quorum_tests::copy_dir(&fixture, &model);
    let file = model.join("preprocessor_config.json");
    let mut settings: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    settings["max_pixels"] = 12_845_056.into();
    settings["size"]["longest_edge"] = 12_845_056.into();
    fs::write(file, settings.to_string()).unwrap();

    image::RgbImage::new(1600, 1200).save(machine.dir().join("photo.png")).unwrap();
    let rows = images.iter().map(|image| format!("{{\"question\": \"What is it?\", \"image\": \"{image}\"}}\n"));
    fs::write(machine.dir().join("photos.jsonl"), String::from_iter(rows)).unwrap();
    machine
}

#[test]
fn photographs_are_scaled_down_and_the_export_sees_the_same() {
    let machine = make_machine(&["photo.png"]);
    let log = machine.succeed(TRAIN);
    let pixels = log.split_once("scaled down to at most ").unwrap().1.split(' ').next().unwrap();
    assert_contains(machine.succeed(&format!("{TRAIN} --continue")), &["this run is finished"]);

    machine.succeed("export run --step last --to trained");
    let exported: Value =
        serde_json::from_slice(&fs::read(machine.dir().join("trained/preprocessor_config.json")).unwrap()).unwrap();
    assert_eq!(exported["max_pixels"].to_string(), pixels);
}

#[test]
fn images_shrink_although_some_rows_fit() {
    let machine = make_machine(&["photo.png", "a.png"]);
    assert_contains(machine.succeed(TRAIN), &["scaled down to"]);
    assert_eq!(fs::read_to_string(machine.dir().join("run/set-aside.jsonl")).unwrap(), "");
}

#[test]
fn a_bound_that_is_set_stays() {
    let refusal = make_machine(&["photo.png"]).refuse(&format!("{TRAIN} --device auto --set data.max_pixels=1000000"));
    assert_contains(refusal, &["no row can be used", "data.max_pixels"]);
}
