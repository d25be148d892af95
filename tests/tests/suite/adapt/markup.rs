//! Special tokens in labels and responses. The tiny SmolVLM's only markup is `<repo_name>`, with the id 3.

use super::Project;
use serde_json::{Value, json};

#[test]
fn markup_is_learned_and_exported_and_a_control_tokens_spelling_stays_text() {
    let project = Project::new();
    let response = "<repo_name>a <image><end_of_utterance> b";
    project.rows("rows.jsonl", |_| json!({"question": "Tags?", "response": format!("{response}<end_of_utterance>")}));
    let line = "train --model model --data rows.jsonl --recipe mm_upt_lora --short-answers --workers 1 \
                --set objective.kind=sft --set train.lora.rank=0 --set optim.learning_rate=1e-2 --set run.steps=60 \
                --set checkpoint.every=60 --set rollout.prompts_per_step=2 --set rollout.max_new_tokens=40 \
                --set data.tiles=false";
    project.train("run", line);
    let said = project.output_of("answer run --data rows.jsonl --to own.jsonl");
    assert_eq!(project.lines("own.jsonl")[0]["response"], response);
    assert!(!said.contains("forbidden"), "{said}");

    project.output_of("export run --dtype f32 --to trained");
    let generation: Value = serde_json::from_str(&project.read("trained/generation_config.json")).unwrap();
    let suppressed = generation["suppress_tokens"].as_array().unwrap();
    assert_eq!([1, 3].map(|id| suppressed.contains(&json!(id))), [true, false]);

    // Under this name, the token that the model has learnt is a mark of the template.
    let renamed = project.read("trained/tokenizer.json").replace("<repo_name>", "<|vision_start|>");
    std::fs::write(project.at("trained/tokenizer.json"), renamed).unwrap();
    let said = project.output_of("answer --model trained --data rows.jsonl --to renamed.jsonl");
    assert_eq!(said.matches("often wants to write `<|vision_start|>`, which is forbidden").count(), 1, "{said}");
    assert!(!project.read("renamed.jsonl").contains("<|vision_start|>"));
}
