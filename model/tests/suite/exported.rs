//! A run's settings in the saved files, and what rounding leaves of an update.

use crate::{FIXTURES, fixture};
use quorum_core::config::{RunConfig, Thinking};
use quorum_model::rounding::{Half, measure_retained};
use quorum_model::{Checkpoint, PromptFrame, SaveDtype};
use serde_json::Value;

#[test]
fn configured_files_prompt_as_the_run_did_in_every_family() {
    for name in FIXTURES.into_iter().chain(["smolvlm"]) {
        let mut config = RunConfig::default();
        let base = Checkpoint::open(&fixture(name)).unwrap();
        assert_eq!(&base.configured_files().unwrap(), base.side_files());
        config.template.system = "It's \"\\boxed{}\" %} {{ x }}\n数 😀".into();
        config.template.thinking = Thinking::Off;
        config.data.tiles = false;
        if name != "smolvlm" {
            config.data.min_pixels = 9000;
            config.data.max_pixels = 12544;
        }
        let run = base.configured(&config).unwrap();
        let saved = Checkpoint::from_files(&run.configured_files().unwrap()).unwrap();
        assert_eq!(saved.processor.image_processor(), run.processor.image_processor(), "{name}");
        for system in [None, Some("Other.")] {
            let prompt = |model: &Checkpoint| model.processor.render_prompt(system, "Why?", 0).unwrap();
            assert_eq!(prompt(&saved), prompt(&run), "{name}");
        }
    }
}

#[test]
fn penalties_that_no_run_applies_are_dropped() {
    let mut files = Checkpoint::open(&fixture("qwen2_5_vl")).unwrap().side_files().clone();
    files.insert("generation_config.json".into(), br#"{"repetition_penalty": 1.05, "do_sample": true}"#.into());
    let model = Checkpoint::from_files(&files).unwrap().with_greedy_decoding(9).unwrap();
    let saved: Value = serde_json::from_slice(&model.side_files()["generation_config.json"]).unwrap();
    assert!(saved["repetition_penalty"].is_null());
    assert!(saved["do_sample"] == false);
    assert!(saved["max_new_tokens"] == 9);
    assert_eq!(crate::ids(&saved["eos_token_id"]), model.processor.stop_tokens());
}

#[test]
fn rounding_keeps_only_whole_steps_of_an_update() {
    let model = Checkpoint::open(&fixture("qwen2_text")).unwrap();
    let dir = tempfile::tempdir().unwrap();
    model.save(dir.path(), &vec![1.0; model.layout.total()], SaveDtype::Bf16).unwrap();
    let base = Checkpoint::open(dir.path()).unwrap();
    // Above 1, bf16 has steps of 1/128.
    let retained = |steps: f32, format| {
        let trained = vec![1.0 + steps / 128.0; base.layout.total()];
        measure_retained(&base, &trained, format).unwrap()
    };
    assert_eq!([0.0, 0.25, 0.75, 1.25, 2.0].map(|steps| retained(steps, Half::Bf16)), [1.0, 0.0, 1.0, 0.8, 1.0]);
    // f16 has eight times as many.
    assert_eq!([0.25, 0.03125].map(|steps| retained(steps, Half::F16)), [1.0, 0.0]);
}

#[test]
fn a_framed_template_gives_the_runs_prompt_for_a_bare_question_and_quorum_adds_nothing_twice() {
    let frame = PromptFrame { before: "Q: ".into(), after: "\nBriefly.".into(), question: String::new() };
    for name in FIXTURES.into_iter().chain(["smolvlm", "internvl"]) {
        let base = Checkpoint::open(&fixture(name)).unwrap();
        let images = usize::from(base.config.sees());
        let render = |model: &Checkpoint, text: &str| {
            model.processor.render_prompt(None, &("<image>".repeat(images) + text), images).unwrap()
        };
        let mut files = base.clone().with_prompt_frame(&frame).unwrap().configured_files().unwrap();
        assert_eq!(render(&Checkpoint::from_files(&files).unwrap(), "Why?"), render(&base, "Why?"), "{name}");

        // Without its marks, Quorum applies the whole template, as other programs do.
        for bytes in files.values_mut() {
            *bytes = String::from_utf8_lossy(bytes).replace("that Quorum trained with", "").into_bytes();
        }
        let elsewhere = Checkpoint::from_files(&files).unwrap();
        assert_eq!(render(&elsewhere, "Why?"), render(&base, "Q: Why?\nBriefly."), "{name}");
    }
}

#[test]
fn a_second_export_holds_only_its_own_system_prompt() {
    let export = |model: Checkpoint, system: &str| {
        let mut config = quorum_core::RunConfig::default();
        config.template.system = system.into();
        model.configured(&config).unwrap().configured_files().unwrap()
    };
    let base = Checkpoint::open(&fixture("qwen2_5_vl")).unwrap();
    let first = Checkpoint::from_files(&export(base.clone(), "First.")).unwrap();
    assert!(export(first, "Second.") == export(base, "Second."));
}
