//! Without a recipe, a trial chooses the settings, and the outcome tells the prompt from the training.

use super::{Ending, Lab, PORTS};
use quorum_tests::{Cluster, coordinator, report};
use serde_json::{Value, json};
use std::fs;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(300);

impl Lab {
    /// The plain command on 24 questions about digits.
    fn format_plain_command(&self, name: &str) -> String {
        self.write_questions("rows.jsonl", 24, |_| Some(json!({})));
        self.expand(&format!("train @rows.jsonl --model assets/miniature-model --out @{name} {PORTS}"))
    }

    /// Teaches the bundled model to reply "Apple." to anything, and exports it without its settings as `parrot`.
    fn make_parrot(&self) {
        let suffixes = ["", quorum_data::METHOD_SUFFIX, "\nShort answer:", "\nGive a very brief answer."];
        let to_line = |row: usize| {
            let question = format!("What is fruit {}?{}", row / 4, suffixes[row % 4]);
            format!("{}\n", json!({"question": question, "response": "Apple."}))
        };
        fs::write(self.at("lessons.jsonl"), String::from_iter((0..32).map(to_line))).unwrap();
        self.run(&format!(
            "train @lessons.jsonl --model assets/model --set objective.kind=sft --out @lessons {PORTS} --set data.suffix= --set \
             run.steps=24 --set rollout.prompts_per_step=8 --set optim.learning_rate=2e-3"
        ))
        .expect(0, "");
        self.run("export @lessons --step last --to @parrot").expect(0, "");
        fs::remove_file(self.at("parrot/quorum.json")).unwrap();
        let to_line =
            |row: usize| format!("{}\n", json!({"question": format!("What is fruit {row}?"), "answer": "apple"}));
        fs::write(self.at("fruit.jsonl"), String::from_iter((0..8).map(to_line))).unwrap();
    }
}

#[test]
fn a_run_that_is_killed_in_its_trial_resumes_to_the_same_weights() {
    let lab = Lab::new();
    let said = lab.run(&lab.format_plain_command("run")).expect(0, "prompt: the bare question, because");
    assert!(said.contains("machine: LoRA for one epoch") && said.contains("vote: the start model's"), "{said}");
    assert!(!said.contains("--short-answers"), "{said}");
    let config = lab.read_settings("run");
    assert_eq!((config.train.lora.rank, config.run.steps, config.teacher.samples), (8, 3, 16));
    assert!(!lab.at("run/trial.work").exists());

    let line = lab.format_plain_command("killed");
    let killed = Cluster::start(&lab.at("killed"), &Vec::from_iter(line.split(' ')));
    killed.wait_for("the trial", DEADLINE, |dir| dir.join("trial.work/request.json").exists().then_some(()));
    killed.kill();
    assert!(!lab.at("killed/ledger.db").exists());
    for command in ["status @killed", "export @killed --to @model", "report @killed"] {
        lab.run(command).expect(1, "go on with `quorum resume");
    }
    // The model's path was relative to another folder.
    Ending::wait_for(coordinator(&["resume", "killed"]).current_dir(lab.at(""))).expect(0, "trial:");
    let resumed = report(&lab.at("killed"));
    assert_eq!(resumed["weights_sha256"], lab.report()["weights_sha256"]);
    assert_eq!(resumed["choices"], lab.report()["choices"]);

    let again = lab.run(&format!("{line} --continue")).expect(0, "this run is finished");
    assert!(!again.contains("trial"), "{again}");

    let options = "@rows.jsonl --model assets/miniature-model --json";
    let read_choices = |command: &str| {
        let line = lab.expand(&format!("{command} {options}"));
        let printed = quorum_tests::stdout(&mut coordinator(&Vec::from_iter(line.split(' '))));
        serde_json::from_str::<Value>(&printed).unwrap()["choices"].take()
    };
    assert_eq!(read_choices("probe --prompts 24"), resumed["choices"]);
    let topics = read_choices("plan").as_array().unwrap().iter().map(|one| one["topic"].clone()).collect::<Value>();
    assert_eq!(topics, json!(["machine", "learning_rate"]));
}

#[test]
fn a_model_that_boxes_nothing_is_understood_by_every_command() {
    let lab = Lab::new();
    lab.make_parrot();
    lab.run("eval --model @parrot --test @fruit.jsonl --to @graded.jsonl").expect(0, "this uses --short-answers");
    assert_eq!(lab.read_column("graded.jsonl", "greedy"), vec![json!(true); 8]);
    lab.run("answer --model @parrot --data @fruit.jsonl --to @answers.jsonl").expect(0, "this uses --short-answers");
    assert_eq!(lab.read_column("answers.jsonl", "answer"), vec![json!("Apple."); 8]);
    lab.run("eval --model @parrot --test @fruit.jsonl --to @own.jsonl --set data.suffix=method").expect(0, "");
    assert_eq!(lab.read_column("own.jsonl", "greedy"), vec![json!(false); 8]);

    // Every group is unanimous, so there is nothing to learn.
    let said = lab.run(&format!("train @fruit.jsonl --model @parrot --test @fruit.jsonl --out @run {PORTS}")).said;
    assert!(said.contains("the whole response is read as the answer"), "{said}");
    lab.run("export @run --step 0 --to @start").expect(0, "");
    assert!(lab.read("start/README.md").contains("**untrained**"));
    let said = lab.run("eval --model @start --test @fruit.jsonl --to @start.jsonl").expect(0, "");
    assert!(!said.contains("trial"), "{said}");
    assert_eq!(lab.read_column("start.jsonl", "greedy"), vec![json!(true); 8]);

    fs::write(lab.at("pears.jsonl"), lab.read("fruit.jsonl").replace("apple", "pear")).unwrap();
    let said = lab.run(&format!("train @fruit.jsonl --model @parrot --test @pears.jsonl --out @wrong {PORTS}")).said;
    let (before_training, _) = said.split_once("step 1/1").unwrap();
    assert!(before_training.contains("warning: the start model's vote is right on only 0 %"), "{said}");
}

#[test]
fn a_model_without_clear_answers_declines_and_names_the_recipe_that_insists() {
    let lab = Lab::new();
    lab.write_questions("rows.jsonl", 8, |_| Some(json!({})));
    let line =
        format!("train @rows.jsonl --model tests/fixtures/smolvlm --out @run {PORTS} --set rollout.max_new_tokens=8");
    lab.run(&line).expect(3, "--recipe mm_upt_lora");
    lab.run("resume @run").expect(3, "declined: the model has a clear answer to only 0 of 8 questions");
    assert_eq!(lab.read("run/metrics.jsonl"), "");
    lab.run("export @run --to @model").expect(1, "--step 0");
    lab.run("extend @run --steps 3").expect(1, "declined to train");
}

#[test]
fn a_recipe_rotates_options_unless_it_is_the_papers_and_keeps_that_when_it_continues() {
    let lab = Lab::new();
    let row = json!({"question": "Which is larger?", "choices": ["one", "two"]});
    fs::write(lab.at("rows.jsonl"), format!("{row}\n{row}\n")).unwrap();
    for (recipe, expected) in [("mm_upt_lora", (true, 12)), ("mm_upt", (false, 10))] {
        let line = format!(
            "train @rows.jsonl --model assets/model --recipe {recipe} --out @{recipe} {PORTS} --continue --set \
             run.steps=1 --set rollout.max_new_tokens=4 --set sentinel.on_trip=note"
        );
        lab.run(&line).expect(0, "");
        lab.run(&line).expect(0, "this run is finished");
        let config = lab.read_settings(recipe);
        assert_eq!((config.view.rotate_options, config.rollout.group_size), expected);
    }
}
