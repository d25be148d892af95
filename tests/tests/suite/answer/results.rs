//! What commands show and write: `data show`, notes, protected inputs, escaped text, and exports.

use super::*;

const TINY: &str = "--config small.toml --set run.steps=1 --set rollout.max_new_tokens=4 --set eval.questions=2";

impl AnswerFolder {
    fn write_rows(&self, name: &str, rows: &[Value]) {
        fs::write(self.at(name), rows.iter().flat_map(|row| [row.to_string(), "\n".into()]).collect::<String>())
            .unwrap();
    }

    fn shown(&self, options: &str) -> Vec<Value> {
        let [out, _] = self.run(&format!("data show --json --limit 0 {options}"), 0);
        out.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }
}

fn row(image: &str, question: &str) -> Value {
    json!({"image": format!("photos/{image}.png"), "question": question, "answer": ["7", "seven"], "camera": 1})
}

#[test]
fn rows_are_shown_as_prompts_and_their_text_stays_text() {
    let work = AnswerFolder::new();
    let odd = "=1+1\x1b[2J\u{9b}";
    work.write_rows("q.jsonl", &[row("a", odd), row("b", "Broken?"), row("c", "Sum?")]);
    let options = format!("{TINY} --data q.jsonl --set template.system=Count. --set data.suffix=!");
    let rows = work.shown(&options);
    assert_eq!((rows.len(), &rows[0]["question"]), (2, &json!(format!("<image>{odd}"))));
    assert_eq!((&rows[1]["images"], &rows[1]["labels"]), (&json!(["photos/c.png"]), &json!(["7", "seven"])));
    let prompt = "<|im_start|>system\nCount.<|im_end|>\n<|im_start|>user\n<|vision_start|><|image_pad|><|vision_end|>Sum?!<|im_end|>\n<|im_start|>assistant\n";
    assert_eq!(rows[1]["prompt"], prompt);
    let [text, _] = work.run(&format!("data show {options} --limit 1"), 0);
    assert!(text.contains(r"=1+1\u001b[2J\u009b") && text.contains("b.png") && !text.contains("Sum?"), "{text}");
    work.refuses(&format!("data show {TINY} --data {odd}"), r"=1+1\u");
    work.run(&format!("answer {options} --to out.csv"), 0);
    assert!(work.read("out.csv").contains(",'=1+1"));
    assert!(text.contains("columns ignored: camera"), "{text}");
}

#[test]
fn every_command_prints_the_notes_on_its_data_once() {
    let work = AnswerFolder::new();
    work.write_rows("q.jsonl", &[row("a", "Sum?"), row("a", "Sum?"), row("b", "Sum?"), row("c", "Sum?")]);
    let set = "[{name = 'q', data = 'q.jsonl'}]";
    let table = format!("config = 'small.toml'\nmethod = [{{name = 'mm_upt'}}]\ntrain = {set}\ntest = {set}");
    fs::write(work.at("table.toml"), table).unwrap();
    let commands = [
        "data show --data",
        "plan --test q.jsonl --data",
        "train --set run.dir=run --test q.jsonl --data",
        "eval --test",
        "answer --to out.csv --data",
        "probe --data",
        "synthesize --each 1 --votes 0 --to new.parquet --data",
    ];
    fs::hard_link(executable("learner"), work.at("learner")).unwrap();
    let lines = commands.map(|command| format!("{TINY} {command} q.jsonl"));
    for line in lines.iter().map(String::as_str).chain(["table table.toml --only-read"]) {
        let out = work.command(line).output().unwrap();
        let output = String::from_utf8([out.stdout, out.stderr].concat()).unwrap();
        assert!(output.matches("repeat an earlier one").count() == 1, "{line}: {output}");
        assert!(output.contains("b.png"), "{line}: {output}");
    }
}

#[test]
fn an_export_prompts_as_its_run_did_and_no_command_writes_over_an_input() {
    let work = AnswerFolder::new();
    work.write_rows("q.jsonl", &[row("a", "Sum?"), row("c", "Product?")]);
    fs::hard_link(executable("learner"), work.at("learner")).unwrap();
    let own =
        "--set data.min_pixels=6272 --set data.max_pixels=12544 --set template.system=Count. --set train.lora.rank=2";
    let learn = "--set vote.extract.whole=true --set optim.learning_rate=1e-6 --set objective.kind=sft --set \
                 data.response_column=camera";
    work.run(&format!("train {TINY} {own} {learn} --data q.jsonl --test q.jsonl --set run.dir=run"), 0);
    let [_, warning] = work.run("export run --to rounded --dtype bf16", 0);
    assert!(warning.contains("% of the update") && warning.contains("without --dtype bf16"), "{warning}");
    assert!(work.read("rounded/README.md").contains("% of the update"));
    assert_eq!(work.run("export run --to exact", 0)[1], "");
    let shown = |options: &str| work.shown(&format!("{TINY} --data q.jsonl {options}"));
    assert_eq!(shown("--model exact"), shown(own));
    work.run("export run --to adapter --adapter", 0);
    for file in ["preprocessor_config.json", "chat_template.json", "generation_config.json"] {
        assert_eq!(work.read(&format!("adapter/{file}")), work.read(&format!("exact/{file}")));
    }
    assert!(work.read("exact/generation_config.json").contains("\"max_new_tokens\": 4"));

    for command in ["eval run --to", "report run --to", "ledger run export --parquet", "export run --to"] {
        for input in ["q.jsonl", "photos/a.png", "run/ledger.db", "run/metrics.jsonl"] {
            let before = fs::read(work.at(input)).unwrap();
            work.refuses(&format!("{command} {input}"), input);
            assert_eq!(fs::read(work.at(input)).unwrap(), before);
        }
    }
    work.refuses(&format!("eval {TINY} --to small.toml"), "is the input");
    assert!(work.run("report run --to /dev/stdout", 0)[0].trim_end().ends_with("</html>"));
}

#[test]
fn a_rows_system_message_replaces_the_configured_one_in_workers_and_learner() {
    let work = AnswerFolder::new();
    fs::hard_link(executable("learner"), work.at("learner")).unwrap();
    let turns = [json!({"role": "system", "content": "Count."}), json!({"role": "user", "content": "<image>Sum?"})];
    let [own, configured] =
        [("own", &turns[..], "Other."), ("configured", &turns[1..], "Count.")].map(|(name, turns, system)| {
            work.write_rows(&format!("{name}.jsonl"), &[json!({"prompt": turns, "image": "photos/a.png"})]);
            let set = format!("--set run.dir={name} --set template.system={system} --set eval.enabled=false");
            let learn = "--set vote.extract.whole=true --set vote.min_votes=1 --set rollout.group_size=16 \
                         --set rollout.max_new_tokens=128";
            work.run(&format!("train {TINY} --data {name}.jsonl {set} {learn}"), 0);
            work.read(&format!("{name}/metrics.jsonl"))
        });
    assert_eq!(own, configured);
    assert!(work.column("own/metrics.jsonl", "entropy")[0].as_f64() > Some(0.0), "{own}");
    let [group, _] = work.run("ledger own show 1 0", 0);
    assert!(group.contains("system: Count.\n") && group.contains("photos/a.png"), "{group}");
    work.run("export own --to model", 0);
    assert!(work.read("model/README.md").contains("The system prompt is the data's:\n\n```text\nCount."));
}

#[test]
fn the_ledger_exports_all_that_the_teacher_answered() {
    let work = AnswerFolder::new();
    fs::hard_link(executable("learner"), work.at("learner")).unwrap();
    work.write_rows("q.jsonl", &Vec::from_iter((0..6).map(|n| row("a", &format!("Sum {n}?")))));
    let set = "--set run.steps=3 --set rollout.prompts_per_step=2 --set teacher.samples=2 --set \
               objective.kind=imitation --set objective.beta=0";
    work.run(&format!("train {TINY} {set} --data q.jsonl --answers-only --set run.dir=run"), 0);
    let [output, _] = work.run("ledger run export --parquet all.parquet", 0);
    assert!(output.contains("12 responses to 6 rows"), "{output}");
    let rows = work.shown(&format!("{TINY} --data all.parquet"));
    assert_eq!(rows.len(), 12, "{rows:?}");
    assert!(rows.iter().all(|row| row["images"] == json!(["photos/a.png"])), "{rows:?}");
}
