//! MM-UPT on a field that the model can only guess.

use super::super::LIMIT;
use super::project_with;
use serde_json::json;
use std::fs;

#[test]
fn a_field_that_collapses_is_named_in_the_outcome() {
    let colours = ["a", "b", "c"];
    let project = project_with(24, json!({"c": {"enum": colours}, "n": {"type": ["integer", "null"]}}));
    // Each image comes with every number, and three times with none.
    let number = |i: usize| (i % 10 > 2).then_some(i % 10);
    let row = |i: usize| json!({"image": format!("{}.png", i / 10), "c": colours[i / 10 % 3], "n": number(i)});
    fs::write(project.at("rows.jsonl"), String::from_iter((0..240).map(|i| format!("{}\n", row(i))))).unwrap();
    let train = "train --schema schema.json --workers 1 --set data.tiles=false --set checkpoint.every=1000";
    let teach = "--model model --data rows.jsonl --recipe mm_upt_lora --set objective.kind=sft --set train.lora.rank=0 \
                 --set optim.learning_rate=1e-2 --set run.steps=90 --set rollout.prompts_per_step=4";
    project.train("start", &format!("{train} {teach}"));
    project.output_of("export start --dtype f32 --to guesser");

    let vote = "--model guesser --data photos --recipe mm_upt_views --set run.steps=50 --set optim.learning_rate=5e-3";
    let report = project.start("run", &format!("{train} {vote} --set sentinel.on_trip=note")).finish(LIMIT);
    assert!(report["warnings"][0].as_str().is_some_and(|warning| warning.contains("`n`")), "{report}");
    assert!(project.read("run.log").contains("`n` ("), "{}", project.read("run.log"));
}
