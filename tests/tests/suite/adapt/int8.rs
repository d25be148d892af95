//! `--int8` in whole runs: it reaches the workers, the learner and the voters, and nothing that it is not given to.

use super::{LIMIT, Project};
use quorum_tests::Cluster;

const DATA: &str = "--data rows.jsonl --choices choices.txt";

#[test]
fn a_killed_run_ends_with_the_same_weights_and_the_learner_sees_what_workers_see() {
    let scratch = tempfile::tempdir().unwrap();
    let at = |name: &str| scratch.path().join(name);
    let run = "model.path=tests/fixtures/smolvlm rollout.reward=random vote.extract.whole=true view.count=1 train.lora.rank=4";
    let sets = |int8| Vec::from_iter(run.split(' ').chain(["data.tiles=false", int8]));
    let exact = Cluster::fresh(&at("f32"), 1, &sets("model.int8=false")).finish(LIMIT);
    let whole = Cluster::fresh(&at("whole"), 1, &sets("model.int8=true")).finish(LIMIT);
    let killed = Cluster::killed_three_ways(&at("killed"), &sets("model.int8=true"), LIMIT);
    assert_eq!(whole["mismatch_nats_max"], 0.0);
    assert!(whole["weights_sha256"] == killed["weights_sha256"] && whole["weights_sha256"] != exact["weights_sha256"]);
}

#[test]
fn voters_follow_the_flag_and_a_finished_run_answers_in_f32_without_it() {
    let project = Project::new();
    let new_entries = |line: &str| {
        let entries = || std::fs::read_dir(project.at("cache/vision")).map_or(1, Iterator::count);
        let before = entries();
        assert!(!project.output_of(line).contains("no effect"), "{line}");
        (entries() - before) / super::ROWS
    };
    assert_eq!(
        new_entries(&format!("train --model model {DATA} --voter siglip --set run.epochs=1 --int8 --out run")),
        2
    );
    assert_eq!(new_entries(&format!("label {DATA} --voter siglip --int8 --to rough.csv")), 0);
    assert_eq!(new_entries(&format!("label {DATA} --voter siglip --to exact.csv")), 1);
    assert_eq!(new_entries("answer run --data rows.jsonl --int8 --to rough.jsonl"), 0);
    assert_eq!(new_entries("answer run --data rows.jsonl --to exact.jsonl"), 1);
    project.refuses("resume run --set model.int8=false", "model.int8");
}

#[test]
fn the_user_is_told_when_it_has_no_effect() {
    let project = Project::new();
    let train = "train --model model --data rows.jsonl --short-answers --int8 --set data.tiles=false --set run.steps=1";
    let small = "--recipe mm_upt --set rollout.prompts_per_step=2 --set optim.gradient_batches=1";
    assert!(
        project
            .output_of(&format!("{train} {small}"))
            .contains("--int8 has no effect: this run trains the vision tower")
    );
}
