//! Tests when each warning fires and which key it names.

use super::*;
use quorum_core::config::ObjectiveKind;
use quorum_data::OpenOptions;
use quorum_model::Checkpoint;
use std::path::Path;

struct Case {
    config: RunConfig,
    parameters: u64,
    train: Vec<serde_json::Value>,
    test: Vec<serde_json::Value>,
}

/// The method's defaults on a 7B model and questions about triangles: nothing is unusual.
fn usual() -> Case {
    let ask = |n: u32| serde_json::json!({"question": format!("Triangle {n}: find the length of the longest side."), "answer": "5"});
    Case {
        config: RunConfig::default(),
        parameters: 8_292_000_000,
        train: (0..20).map(ask).collect(),
        test: (20..30).map(ask).collect(),
    }
}

fn warnings(case: &Case) -> Vec<String> {
    let model = Checkpoint::open(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../assets/model")).unwrap();
    let tmp = tempfile::tempdir().unwrap();
    let open = |name: &str, rows: &[serde_json::Value]| {
        let path = tmp.path().join(name);
        std::fs::write(&path, rows.iter().map(|r| format!("{r}\n")).collect::<String>()).unwrap();
        Dataset::open(&path, &OpenOptions::from(&case.config.data)).unwrap()
    };
    let train = open("train.jsonl", &case.train);
    let test = open("test.jsonl", &case.test);
    let known = Known { parameters: case.parameters, processor: &model.processor, train: &train, test: Some(&test) };
    unusual(&case.config, &known)
}

/// The one line that a change of the usual case causes.
fn line(change: impl FnOnce(&mut Case)) -> String {
    let mut case = usual();
    change(&mut case);
    let lines = warnings(&case);
    assert_eq!(lines.len(), 1, "{lines:?}");
    lines.into_iter().next().unwrap()
}

#[test]
fn the_methods_defaults_are_usual_for_its_models() {
    assert_eq!(warnings(&usual()), Vec::<String>::new());
}

#[test]
fn a_preset_beside_another_model_is_named() {
    let mut c = quorum_core::config::load(None, &["preset=digits".into()]).unwrap();
    c.model.path = "/checkout/assets/model".into();
    assert_eq!(misplaced("digits", &c), None);
    c.model.path = "/models/qwen".into();
    let line = misplaced("digits", &c).unwrap();
    assert!(line.contains("6e-4") && line.contains("/models/qwen") && line.contains("--recipe"), "{line}");
}

#[test]
fn distillation_needs_something_that_the_teacher_sees_better() {
    let distils = |c: &mut Case| (c.config.objective.kind, c.config.view.count) = (ObjectiveKind::Distillation, 4);
    let text = line(distils);
    assert!(text.contains("text has none") && text.contains("data.paraphrases"), "{text}");
    let held = line(|c| {
        distils(c);
        c.config.data.paraphrases = vec!["Look. {question}".into()];
        c.config.objective.beta = 0.1;
    });
    assert!(held.contains("objective.beta has no effect"), "{held}");
    let idle = line(|c| c.config.objective.teacher_rate = 0.5);
    assert!(idle.contains("objective.teacher_rate has no effect"), "{idle}");
    let unread = line(|c| c.config.data.paraphrases = vec!["Look. {question}".into()]);
    assert!(unread.contains("there is one view"), "{unread}");
}

#[test]
fn what_is_asked_for_must_be_what_is_read() {
    let none = line(|c| c.config.data.suffix.clear());
    assert!(none.contains("data.suffix = \"method\"") && none.contains("vote.extract.last_number"), "{none}");
    let mut read = usual();
    read.config.data.suffix.clear();
    read.config.vote.extract.last_number = true;
    assert_eq!(warnings(&read), Vec::<String>::new());
    let twice = line(|c| {
        for row in c.train.iter_mut().chain(&mut c.test) {
            let text = format!("{} Put the answer in \\boxed{{}}.", row["question"].as_str().unwrap());
            row["question"] = text.into();
        }
    });
    assert!(twice.contains("data.suffix = \"\""), "{twice}");
}

#[test]
fn a_program_that_is_not_asked_is_named() {
    let idle = line(|c| c.config.rollout.reward_command = "./reward".into());
    assert!(idle.contains("rollout.reward is \"majority\"") && idle.contains("\"command\""), "{idle}");
}

#[test]
fn a_system_turn_may_ask_for_the_answer_too() {
    let mut c = usual();
    c.config.data.suffix.clear();
    c.config.template.system = "Put your final answer within \\boxed{}.".into();
    assert_eq!(warnings(&c), Vec::<String>::new());
}

#[test]
fn labels_that_no_response_can_equal_are_named() {
    let worked = line(|c| c.test.iter_mut().for_each(|r| r["answer"] = "3 and 2 make 5. ####5".into()));
    assert!(worked.contains("data.answer_form = \"after_hashes\""), "{worked}");
}

#[test]
fn the_response_limit_is_held_against_the_datas_own_responses() {
    let short = line(|c| c.config.rollout.max_new_tokens = 40);
    assert!(short.contains("step by step") && short.contains("rollout.max_new_tokens = 40"), "{short}");
    let worked = |words: usize, limit: u32| {
        line(|c| {
            c.config.rollout.max_new_tokens = limit;
            c.train.iter_mut().for_each(|r| r["response"] = "side ".repeat(words).into());
        })
    };
    assert!(worked(400, 300).contains("raise it"));
    let mut brief = usual();
    brief.train.iter_mut().for_each(|r| r["response"] = "side ".repeat(8).into());
    assert_eq!(warnings(&brief), Vec::<String>::new(), "reasoning is longer than they are");
    brief.config.data.suffix = " Put the answer in \\boxed{}.".into();
    assert!(warnings(&brief)[0].contains("a lower limit"));
}

#[test]
fn the_learning_rate_fits_what_learns() {
    let small = line(|c| c.parameters = 1_200_000);
    assert!(small.contains("1e-6 is low for a model of 1.2 M") && small.contains("1e-4"), "{small}");
    let large = line(|c| c.config.optim.learning_rate = 1e-4);
    assert!(large.contains("high") && large.contains("8.29 B"), "{large}");
    let adapters = line(|c| c.config.train.lora.rank = 16);
    assert!(adapters.contains("low for adapters"), "{adapters}");
}

#[test]
fn held_out_questions_are_held_out_and_of_the_same_kind() {
    let known = line(|c| {
        c.test[0] = c.train[3].clone();
        c.test[0]["question"] = c.train[3]["question"].as_str().unwrap().replace(' ', "  ").into();
    });
    assert!(known.starts_with("1 of 10 rows of data.test"), "{known}");
    let other = line(|c| {
        c.test.iter_mut().for_each(|r| r["question"] = "What do both digits of this picture add up to?".into());
    });
    assert!(other.contains("data.test shares only") && other.contains("--test PATH"), "{other}");
}

#[test]
fn a_few_rows_of_the_tests_kind_are_no_other_kind() {
    let mut case = usual();
    let ask = |word: usize| {
        let things = ["apples", "pencils", "marbles", "stickers", "coins", "buttons", "stamps", "shells"];
        format!("How many {}?", things.map(|thing| format!("{thing}{}", "x".repeat(word))).join(" "))
    };
    for (row, question) in case.test.iter_mut().enumerate() {
        question["question"] = ask(row).into();
    }
    for (row, question) in case.train.iter_mut().enumerate() {
        question["question"] = format!("{} {row}", ask(0)).into();
    }
    let found = warnings(&case);
    assert!(!found.iter().any(|warning| warning.contains("another kind")), "{found:?}");
}

#[test]
fn diagrams_are_not_to_be_turned() {
    let tmp = tempfile::tempdir().unwrap();
    let path = tmp.path().join("triangle.png");
    let drawn = image::RgbImage::from_fn(64, 64, |x, y| image::Rgb(if x == y { [0; 3] } else { [255; 3] }));
    drawn.save(&path).unwrap();
    let bytes = {
        use base64::Engine;
        base64::engine::general_purpose::STANDARD.encode(std::fs::read(&path).unwrap())
    };
    let pictured = |augmentations: u32, rotate: f32| {
        let mut c = usual();
        c.config.view.count = augmentations;
        c.config.view.rotate = rotate;
        c.train.iter_mut().chain(&mut c.test).for_each(|r| r["image"] = bytes.clone().into());
        warnings(&c)
    };
    let turned = pictured(8, 8.0);
    assert_eq!(turned.len(), 1, "{turned:?}");
    assert!(turned[0].contains("view.rotate = 0") && turned[0].contains("16 of 16"), "{turned:?}");
    assert!(pictured(8, 0.0).is_empty());
    assert!(pictured(1, 8.0).is_empty());
}

#[test]
fn gates_and_parameters_of_rewards_that_do_nothing_are_named() {
    assert!(line(|c| c.config.vote.soft_power = 0.7).starts_with("vote.soft_power has no effect"));
    assert!(line(|c| c.config.vote.margin_lead = 0.2).contains("for rollout.reward = \"margin\""));
    let shadowed = line(|c| (c.config.vote.band_low, c.config.objective.negative_below) = (0.5, 0.5));
    assert!(shadowed.starts_with("objective.negative_below has no effect"), "{shadowed}");
    assert!(line(|c| c.config.rollout.blind_share = 0.5).ends_with("no question has an image"));
}
