//! Chat templates as training tools leave them, beside those of `text.rs`.

use crate::fixture;
use quorum_model::{ChatTemplate, Checkpoint};
use serde_json::{Map, json};

fn render(source: &str) -> Result<String, String> {
    let messages = json!([{"role": "user", "content": "Hi"}, {"role": "assistant", "content": "Yo"}]);
    let template = ChatTemplate::parse(source).map_err(|e| e.to_string())?;
    template.render(&messages, false, &Map::new()).map_err(|e| e.to_string())
}

/// Source and what transformers 5.23 renders of it.
const AS_TRANSFORMERS: [(&str, &str); 12] = [
    ("{% for m in messages %}{% generation %}{{ m.content }}{% endgeneration %}{% endfor %}", "HiYo"),
    ("{%- for m in messages -%} {%- generation -%} {{ m.content }} {%- endgeneration -%} {%- endfor -%}", "HiYo"),
    ("{% generation %}\n  a\n{% endgeneration %}\nb", "  a\nb"),
    ("{% set x = 1 %}{% generation %}{% set x = 2 %}{{ x }}{% endgeneration %}{{ x }}", "21"),
    ("{% for m in messages %}{% if loop.index == 2 %}{% break %}{% endif %}{{ m.content }}{% endfor %}", "Hi"),
    ("{% for m in messages %}{% if loop.first %}{% continue %}{% endif %}{{ m.content }}{% endfor %}", "Yo"),
    ("{{ {'b': 'é', 'a': [1, 2]} | tojson(sort_keys=true, ensure_ascii=true) }}", r#"{"a": [1, 2], "b": "\u00e9"}"#),
    ("{{ [1, {'a': '😀'}] | tojson(separators=(',', ':'), ensure_ascii=True) }}", r#"[1,{"a":"\ud83d\ude00"}]"#),
    ("{{ [1, 2] | tojson(indent=1) }}", "[\n 1,\n 2\n]"),
    ("{{ tools is defined }} {{ tools is none }} {{ documents is none }}", "True True True"),
    ("a\r\n{% if true %}\r\nb\r\n{% endif %}\r\n", "a\nb\n"),
    (
        "{% if not date is defined %}{% if strftime_now is defined %}now{% else %}26 Jul 2024{% endif %}{% endif %}",
        "26 Jul 2024",
    ),
];

#[test]
fn what_transformers_renders_is_rendered() {
    for (source, expected) in AS_TRANSFORMERS {
        assert_eq!(render(source).as_deref(), Ok(expected), "{source}");
    }
}

#[test]
fn a_template_that_asks_for_the_date_is_refused_by_name() {
    let error = render("{{ strftime_now('%d %b %Y') }}").unwrap_err();
    assert!(error.contains("asks for the date (strftime_now)") && error.contains("chat_template.jinja"), "{error}");
}

#[test]
fn the_published_training_template_renders() {
    let source = std::fs::read_to_string(fixture("checkpoints/qwen2_5_vl_training.jinja")).unwrap();
    let template = ChatTemplate::parse(&source).unwrap();
    let messages = json!([
        {"role": "user", "content": [{"type": "image"}, {"type": "text", "text": "What?"}]},
        {"role": "assistant", "content": "A cat."},
        {"role": "user", "content": "Sure?"}
    ]);
    let expected = "<|im_start|>system\nYou are a helpful \
                    assistant.<|im_end|>\n<|im_start|>user\n<|vision_start|><|image_pad|><|vision_end|>What?<|im_end|>\n<|im_start|>assistant\nA \
                    cat.<|im_end|>\n<|im_start|>user\nSure?<|im_end|>\n<|im_start|>assistant\n";
    assert_eq!(template.render(&messages, true, &Map::new()).unwrap(), expected);
}

#[test]
fn templates_are_taken_from_where_transformers_takes_them() {
    let rendered = |family: &str, files: &[(&str, String)]| {
        let mut all = Checkpoint::open(&fixture(family)).unwrap().side_files().clone();
        all.remove("chat_template.json");
        all.extend(files.iter().map(|(name, text)| ((*name).to_owned(), text.clone().into_bytes())));
        let checkpoint = Checkpoint::from_files(&all).map_err(|e| e.to_string())?;
        checkpoint.processor.render(&json!([])).map_err(|e| e.to_string())
    };
    let named = |text: &str| json!({"chat_template": text}).to_string();
    let jinja = ("chat_template.jinja", "raw".to_owned());
    let legacy = ("chat_template.json", named("legacy"));
    let pre = ("processor_config.json", named("processor"));
    assert_eq!(rendered("qwen2_5_vl", &[jinja.clone(), legacy.clone()]).as_deref(), Ok("legacy"));
    assert_eq!(rendered("qwen2_5_vl", &[jinja.clone(), legacy.clone(), pre]).as_deref(), Ok("processor"));
    assert_eq!(rendered("qwen2_text", &[jinja, legacy.clone()]).as_deref(), Ok("raw"));
    let list = |name: &str| {
        (
            "tokenizer_config.json",
            json!({"eos_token": "<|im_end|>", "chat_template": [{"name": name, "template": "one"}]}).to_string(),
        )
    };
    assert_eq!(rendered("qwen2_text", &[legacy.clone(), list("default")]).as_deref(), Ok("one"));
    let error = rendered("qwen2_text", &[list("tool_use")]).unwrap_err();
    assert!(error.contains("no template named \"default\" (but tool_use)"), "{error}");
}
