//! A run's prompt as chat templates for llama.cpp and Ollama.
//!
//! Both hand a template plain text with a mark for each image, so the model's own template would take the prompt for
//! one without images. These templates are instead made of the pieces that the model's template puts around the
//! messages.

use crate::show::card::text::quote;
use anyhow::Context;
use quorum_data::IMAGE_PLACEHOLDER;
use quorum_model::Processor;
use serde_json::{Value, json};

/// Private-use characters that stand for the texts of the system, the user and the assistant.
const SYSTEM: &str = "\u{e000}";
const USER: &str = "\u{e001}";
const ASSISTANT: &str = "\u{e002}";

#[derive(Debug, PartialEq)]
pub(super) struct Pieces {
    /// Before the first question: with the run's system message, if any, and around another one.
    head: String,
    around_system: [String; 2],
    /// Before a question that does not begin with an image.
    before_text: String,
    /// The server itself puts the model's special tokens around an image.
    after_image: String,
    /// After a question, and after a response.
    tail: String,
    between_turns: String,
}

impl Pieces {
    /// `suffix` follows every question.
    pub fn from_processor(processor: &Processor, suffix: &str) -> anyhow::Result<Self> {
        let split = |text: &str, at: &str| {
            let (before, after) = text.split_once(at).context("the model's chat template leaves out a message")?;
            anyhow::Ok([before.to_owned(), after.to_owned()])
        };
        let [plain, tail] = split(&processor.render_prompt(None, USER, 0)?, USER)?;
        let seeing = match processor.image_processor() {
            Some(_) => {
                split(&processor.render_prompt(None, &format!("{IMAGE_PLACEHOLDER}{USER}"), 1)?, USER)?[0].clone()
            }
            None => plain.clone(),
        };
        let shared: usize =
            plain.chars().zip(seeing.chars()).take_while(|(a, b)| a == b).map(|(a, _)| a.len_utf8()).sum();
        let before_text = &plain[shared..];
        let image = &seeing[shared..];
        let opening = |text: &str| text.strip_suffix(before_text).unwrap_or(text).to_owned();
        let [before_system, rest] = split(&processor.render_prompt(Some(SYSTEM), USER, 0)?, SYSTEM)?;
        let turns = |content: fn(&str) -> Value| {
            let turns = [("user", "?"), ("assistant", ASSISTANT), ("user", USER)];
            let text = processor
                .render(&Value::from_iter(turns.map(|(role, text)| json!({"role": role, "content": content(text)}))))?;
            split(&split(&text, ASSISTANT)?[1], USER)
        };
        let [between_turns, _] =
            turns(|text| json!(text)).or_else(|_| turns(|text| json!([{"type": "text", "text": text}])))?;
        Ok(Self {
            head: opening(&plain),
            around_system: [before_system, opening(&split(&rest, USER)?[0])],
            before_text: before_text.to_owned(),
            after_image: image[image.trim_end().len()..].to_owned(),
            tail: format!("{suffix}{tail}"),
            between_turns: opening(&between_turns),
        })
    }

    /// Replaces each `@NAME` with that piece as a string literal.
    fn filled(&self, template: &str) -> String {
        let pieces = [
            ("HEAD", &self.head),
            ("BEFORE_SYSTEM", &self.around_system[0]),
            ("AFTER_SYSTEM", &self.around_system[1]),
            ("BEFORE_TEXT", &self.before_text),
            ("AFTER_IMAGE", &self.after_image),
            ("TAIL", &self.tail),
            ("BETWEEN_TURNS", &self.between_turns),
        ];
        let fill = |part: &str| {
            pieces
                .iter()
                .find_map(|(name, text)| Some(quote(text) + part.strip_prefix(name)?))
                .unwrap_or(part.to_owned())
        };
        template.split('@').map(fill).collect()
    }

    /// For llama.cpp, which marks an image as `<__media…__>`.
    pub fn jinja(&self) -> String {
        self.filled(
            "{% if messages[0].role == 'system' %}{{ @BEFORE_SYSTEM + messages[0].content + @AFTER_SYSTEM \
             }}{% else %}{{ @HEAD }}{% endif %}{% for m in messages %}{% if m.role == 'user' %}{% if not \
             m.content.startswith('<__media') %}{{ @BEFORE_TEXT }}{% endif %}{{ m.content | replace('__>', '__>' + \
             @AFTER_IMAGE) }}{{ @TAIL }}{% elif m.role == 'assistant' %}{{ m.content + @BETWEEN_TURNS \
             }}{% endif %}{% endfor %}",
        )
    }

    /// For Ollama, which marks an image as `[img-N]`. Its OpenAI API adds an empty line, which is taken out again.
    pub fn go(&self) -> String {
        self.filled(
            "{{ if .System }}{{ @BEFORE_SYSTEM }}{{ .System }}{{ @AFTER_SYSTEM }}{{ else }}{{ @HEAD }}{{ end }}\
             {{ range .Messages }}{{ if eq .Role \"user\" }}{{ $text := .Content }}\
             {{ if and (ge (len $text) 7) (eq (slice $text 0 5) \"[img-\") (eq (slice $text 6 7) \"]\") }}\
             {{ slice $text 0 7 }}{{ @AFTER_IMAGE }}{{ $text = slice $text 7 }}\
             {{ if and (ge (len $text) 2) (eq (slice $text 0 2) \"\\n\\n\") }}{{ $text = slice $text 2 }}{{ end }}\
             {{ else }}{{ @BEFORE_TEXT }}{{ end }}{{ $text }}{{ @TAIL }}\
             {{ else if eq .Role \"assistant\" }}{{ .Content }}{{ @BETWEEN_TURNS }}{{ end }}{{ end }}",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use minijinja::context;
    use quorum_core::RunConfig;
    use quorum_model::Checkpoint;
    use std::path::Path;

    #[test]
    fn the_template_gives_the_runs_prompt_in_every_family() {
        let families = [
            ("smolvlm", "<image>"),
            ("qwen2_5_vl", "<|vision_start|><|image_pad|><|vision_end|>"),
            ("internvl", "<IMG_CONTEXT>"),
        ];
        for (family, image) in families {
            let mut config = RunConfig::default();
            config.template.system = "Say \"é\" @TAIL {{ x }}.".into();
            let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures").join(family);
            let model = Checkpoint::open(&dir).unwrap().configured(&config).unwrap();
            let template = Pieces::from_processor(&model.processor, "\nBriefly.").unwrap().jinja();
            let mut environment = minijinja::Environment::new();
            environment.set_unknown_method_callback(minijinja_contrib::pycompat::unknown_method_callback);
            for (system, images) in [(None, 1), (Some("Other."), 1), (None, 0)] {
                let system_turn = system.map(|content| context! { role => "system", content });
                let user = context! { role => "user", content => "<__media_x__>".repeat(images) + "Why?" };
                let messages = minijinja::Value::from_iter(system_turn.into_iter().chain([user]));
                let served = environment.render_str(&template, context! { messages }).unwrap();
                let trained =
                    model.processor.render_prompt(system, &("<image>".repeat(images) + "Why?\nBriefly."), images);
                assert_eq!(served.replace("<__media_x__>", image), trained.unwrap(), "{family}");
            }
        }
    }
}
