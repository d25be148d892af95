//! `--recipe sft` learns the user's responses, and GRPO goes on from it.

use super::{Ending, Lab, PORTS};
use serde_json::{Value, json};
use std::fs;

const SFT: &str = "--model assets/model --recipe sft";

impl Lab {
    fn train_sft(&self, flags: &str) -> Ending {
        self.run(&format!("train {SFT} --out @run {PORTS} --set data.max_pixels=9408 {flags}"))
    }

    /// What `data show` says that SFT reads of one row.
    fn show_row(&self, row: Value, flags: &str) -> Ending {
        self.write_rows("row.jsonl", [row]);
        self.run(&format!("data show @row.jsonl {SFT} {flags}"))
    }
}

fn make_chat(texts: &[&str]) -> Value {
    let roles = ["user", "assistant"].into_iter().cycle();
    Value::from_iter(roles.zip(texts).map(|(role, text)| json!({"role": role, "content": text})))
}

#[test]
fn it_chooses_its_settings_holds_rows_out_and_grpo_goes_on_from_it() {
    let lab = Lab::new();
    lab.write_questions("rows.jsonl", 40, |row| Some(json!({"solution": format!("It is {}", row % 2), "answer": "1"})));
    let command = format!("train @rows.jsonl {SFT} --out @run {PORTS}");
    let said = lab.run(&command).expect(0, "held-out loss per token, n = 2");
    assert!(said.contains("It is ") && !said.contains("boxed"), "{said}");

    let config = lab.read_settings("run");
    assert_eq!((config.train.lora.rank, config.optim.learning_rate, config.run.steps), (16, 5e-4, 10));
    assert!(config.vote.extract.whole && config.data.suffix.is_empty());
    let loss = &lab.report()["held_out_loss"];
    assert!(loss["after"].as_f64().unwrap() < 0.8 * loss["before"].as_f64().unwrap(), "{loss}");

    for (name, reward) in [("labels", "--reward ground_truth"), ("vote", "--set teacher.samples=0")] {
        let flags = format!("--steps 1 --set sentinel.on_trip=note --out @{name} {PORTS} {reward}");
        lab.run(&format!("train @rows.jsonl --model @run {flags}")).expect(0, "the model is that of step 10");
        let config = lab.read_settings(name);
        assert!(config.objective.kind.samples() && config.vote.extract.whole && config.data.suffix.is_empty());
    }
}

#[test]
fn the_held_out_loss_is_that_of_the_test_s_chats_with_all_their_turns() {
    let lab = Lab::new();
    lab.write_questions("unused.jsonl", 2, |_| Some(json!({})));
    let chat = |n: usize| {
        let texts = ["<image>What is it?", "3", "And <image>?", &"7 ".repeat(n + 1), "Sum?", "10"];
        json!({"images": ["0.png", "1.png"], "messages": make_chat(&texts)})
    };
    lab.write_rows("chats.jsonl", (0..8).map(chat));
    let flags = "@chats.jsonl --test @chats.jsonl --steps 3 --set eval.every=2";
    lab.train_sft(flags).expect(0, "its accuracy is not measured");

    // Each step has all eight rows, so it trains on what the step before it has measured.
    let read = |key| Vec::from_iter(lab.read_column("run/metrics.jsonl", key).iter().map(Value::as_f64));
    let trained = read("loss");
    let held_out = read("held_out_loss");
    let is_close = |a: Option<f64>, b: Option<f64>| (a.unwrap() - b.unwrap()).abs() < 1e-4;
    assert!(is_close(read("held_out_loss_before")[0], trained[0]) && is_close(held_out[1], trained[2]));
    assert!(held_out[0].is_none() && held_out[2] < held_out[1], "{held_out:?}");
    assert_eq!(read("samples"), [Some(24.0); 3]);

    lab.run("extend @run --steps 4").expect(0, "");
    lab.run("resume @run").expect(0, "held-out loss per token, n = 8");
    fs::rename(lab.at("run"), lab.at("first")).unwrap();
    lab.train_sft(&format!("{flags} --set data.all_turns=false --set eval.loss=false --set eval.enabled=false"))
        .expect(0, "the first of each is read");
    assert_eq!((read("samples"), read("held_out_loss")), (vec![Some(8.0); 3], vec![None; 3]));
}

#[test]
fn responses_are_found_wherever_people_put_them() {
    let lab = Lab::new();
    let chat = make_chat(&["Why?", "Because"]);
    for (row, flags, response) in [
        (json!({"prompt": "Why?", "completion": "So"}), "", "So"),
        (json!({"prompt": make_chat(&["Why?"]), "completion": [chat[1]]}), "", "Because"),
        (json!({"instruction": "Why?", "output": "So<|im_end|>"}), "", "So"),
        (json!({"question": "Sum?", "answer": "1 and 2 #### 3"}), "", "1 and 2 #### 3"),
        (json!({"question": "Which?", "choices": ["odd", "even"], "answer": 1}), "", "B"),
        (json!({"question": "Which?", "choices": ["300", "500"], "answer": "500"}), "", "B"),
        (json!({"question": "Which?", "answer": ["cat", "dog", "dog"]}), "", "dog"),
        (json!({"prompt": make_chat(&["Why?", "The answer is "]), "ground_truth": "7"}), "", "The answer is 7"),
        (json!({"messages": chat, "solution": "7"}), "", "Because"),
        (json!({"messages": chat, "mine": "So"}), "--set data.response_column=mine", "So"),
        (json!({"messages": make_chat(&["Why?", "The answer is"])}), "", "The answer is"),
    ] {
        lab.show_row(row, flags).expect(0, &format!("<|im_start|>assistant | {response}<|im_end|> images"));
    }
}

#[test]
fn what_cannot_be_learned_is_named() {
    let lab = Lab::new();
    let change = |key: &str, value: Value| {
        let mut chat = make_chat(&["Why?", "So", "And?", "No"]);
        chat[3][key] = value;
        json!({"messages": chat})
    };
    lab.show_row(change("weight", json!(1)), "").expect(0, "No<|im_end|>");
    lab.show_row(change("weight", json!(0)), "").expect(1, "has a turn with `weight`");
    lab.show_row(change("tool_calls", json!([{"name": "f"}])), "").expect(1, "has a turn with `tool_calls`");
    lab.show_row(change("content", json!(" ")), "").expect(1, "has an empty response");
    let chat = make_chat(&["Why?", "So", "And?", "No"]);
    let completion = &chat.as_array().unwrap()[1..];
    lab.show_row(json!({"prompt": [chat[0]], "completion": completion}), "").expect(1, "has several turns");
    lab.show_row(json!({"messages": chat, "response": "Mine"}), "").expect(0, "column `response` is ignored");
    lab.show_row(json!({"question": "Why?"}), "").expect(1, "--recipe rejection_sampling");
}

#[test]
fn a_template_that_always_begins_a_response_is_refused() {
    let lab = Lab::new();
    lab.write_rows("rows.jsonl", [json!({"question": "Why?", "response": "So"})]);
    quorum_tests::copy_model(&lab.at("model"));
    let turns = "{% for turn in messages %}{{ turn.role }}: {{ turn.content }}END{% endfor %}";
    for (end, beginning, status, said) in [
        ("<|im_end|>", "<|im_start|>assistant:", 1, "inside {% if add_generation_prompt %}"),
        (" [done] ", "assistant:", 1, "inside {% if add_generation_prompt %}"),
        (" [done] ", "{% if add_generation_prompt %}assistant:{% endif %}", 0, "So [done]"),
        ("<|im_end|>", "", 0, "So<|im_end|>"),
    ] {
        let template = json!({"chat_template": turns.replace("END", end) + beginning});
        fs::write(lab.at("model/chat_template.json"), template.to_string()).unwrap();
        lab.run("data show @rows.jsonl --model @model --recipe sft").expect(status, said);
    }
}

#[test]
fn answers_are_read_in_the_way_that_finds_the_labels_in_the_responses() {
    let lab = Lab::new();
    for (row, reading) in [
        (json!({"question": "Sum?", "answer": "1 and 2 #### 3"}), "what follows \"the answer is\" is read"),
        (json!({"question": "Sum?", "response": "1 and 2. So it is 3", "answer": "3"}), "the last number is read"),
        (json!({"question": "Sum?", "response": "1 and 2 make 3 apples."}), "the last number is read"),
        (json!({"question": "Sum?", "response": "The answer is 3"}), "what follows \"the answer is\" is read"),
        (json!({"question": "Sum?", "answer": "3"}), "the whole response is read"),
    ] {
        lab.show_row(row, "").expect(0, reading);
    }
}

#[test]
fn bare_labels_of_a_test_give_no_loss_for_worked_solutions() {
    let lab = Lab::new();
    let worked = |n: usize| json!({"messages": make_chat(&[&format!("{n}?"), "It is 3"]), "answer": "3"});
    lab.write_rows("chats.jsonl", (0..20).map(worked));
    lab.write_rows("test.jsonl", (20..23).map(|n| json!({"question": format!("{n}?"), "answer": "3"})));
    lab.train_sft("@chats.jsonl --test @test.jsonl --steps 1").expect(0, "1 row held out of training");
}

#[test]
fn responses_that_do_not_mark_their_answer_are_not_called_wrong() {
    let lab = Lab::new();
    let row =
        |n: usize| json!({"question": format!("{n}?"), "response": if n == 0 { "" } else { "This is an apple." }});
    lab.write_rows("rows.jsonl", (0..41).map(row));
    lab.write_rows("test.jsonl", [json!({"question": "Fruit?", "answer": "apple"})]);
    lab.run(&format!("plan @rows.jsonl {SFT} --test @test.jsonl")).expect(0, "2 epochs of 38 rows");
    let said = lab.train_sft("@rows.jsonl --test @test.jsonl").expect(0, "the responses do not mark their answer");
    assert!(said.contains("38 training rows (1 skipped)") && said.contains("the accuracy is unknown"), "{said}");

    lab.run("export @run --to @trained").expect(0, "");
    assert!(fs::read_to_string(lab.at("trained/README.md")).unwrap().contains("The held-out loss per token went from"));
}

#[test]
fn the_system_message_of_the_chats_also_goes_with_the_test_and_with_later_questions() {
    let lab = Lab::new();
    lab.write_rows("rows.jsonl", [json!({"system": "Be terse.", "question": "Sum?", "response": "3"})]);
    lab.write_rows("test.jsonl", [json!({"question": "Product?", "answer": "2"})]);
    lab.run(&format!("data show @rows.jsonl {SFT} --test @test.jsonl"))
        .expect(0, "Be terse.<|im_end|> | <|im_start|>user | Product?");
    let said = lab.train_sft("@rows.jsonl --test @test.jsonl --steps 1").expect(0, "");
    assert!(!said.contains("template.system is not used"), "{said}");
    assert_eq!(lab.read_settings("run").template.system, "Be terse.");

    let said = lab.run("data show @test.jsonl --model @run").expect(0, "Be terse.");
    assert!(!said.contains("2<|im_end|>"), "{said}");
}
