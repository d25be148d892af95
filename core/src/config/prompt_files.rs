//! Reads the prompts that settings give as files or as Jinja, and turns them into Quorum's own keys.
//!
//! This happens once, when a configuration is loaded. A run stores the resulting text, so it does not need the files.

use super::error::ConfigError;
use super::merge::at;
use super::overlay::Overlay;
use minijinja::{Environment, ErrorKind, UndefinedBehavior};
use regex::{Captures, Regex};
use std::path::{Path, PathBuf};
use toml::Value;

const EXTENSIONS: [&str; 6] = [".jinja", ".jinja2", ".j2", ".txt", ".md", ".prompt"];
/// Jinja that prints the question, whole or trimmed.
const QUESTION: &str = r"\{\{(-?)\s*(?:content|question|problem|prompt)\s*(\|\s*trim|\.strip\(\))?\s*(-?)\}\}";
/// Stand for the question while the rest of a template is rendered. They are private-use characters.
const WHOLE: char = '\u{e000}';
const TRIMMED: char = '\u{e001}';
/// Bounds the instructions that a template may execute.
const FUEL: u64 = 100_000;
const MAX_JINJA_BYTES: usize = 64 << 10;
/// The compiler of Jinja recurses once for each operator, of which a template of that size has at most half as many.
const JINJA_STACK_BYTES: usize = 256 << 20;

/// Replaces file names and Jinja in the overlays from `first` on. Returns the files that were read.
pub(super) fn resolve(overlays: &mut [Overlay], first: usize, mistakes: &mut Vec<ConfigError>) -> Vec<PathBuf> {
    let has_suffix = overlays.iter().any(|overlay| overlay.has("data", "suffix"));
    let mut reader = PromptReader { files: Vec::new(), has_suffix };
    let overlays = &mut overlays[first..];
    mistakes.extend(reader.resolve_system(overlays).err());
    mistakes.extend(reader.resolve_template(overlays).err());
    reader.files
}

struct PromptReader {
    files: Vec<PathBuf>,
    /// Whether any source sets `data.suffix`.
    has_suffix: bool,
}

impl PromptReader {
    fn resolve_system(&mut self, overlays: &mut [Overlay]) -> Result<(), ConfigError> {
        let key = "template.system";
        let Some(overlay) = overlays.iter_mut().rfind(|overlay| overlay.has("template", "system")) else {
            return Ok(());
        };
        if let Some(value) = at(&overlay.table, key).and_then(Value::as_str) {
            let text = self.read(value).map_err(|message| ConfigError::Value { key: key.into(), message })?;
            overlay.set(key, text.into());
        }
        Ok(())
    }

    /// Only the last template counts. EasyR1's `data.format_prompt` is another name for it.
    fn resolve_template(&mut self, overlays: &mut [Overlay]) -> Result<(), ConfigError> {
        let mut last = None;
        for (index, overlay) in overlays.iter_mut().enumerate() {
            if let Some(Value::String(value)) = at(&overlay.table, "data.template") {
                last = Some((index, "data.template", value.clone()));
            }
            if let Some(Value::String(value)) = overlay.take("data", "format_prompt") {
                last = Some((index, "data.format_prompt", value));
            }
        }
        let Some((index, key, value)) = last else { return Ok(()) };
        let wrong = |message| ConfigError::Value { key: key.into(), message };
        let text = self.read(&value).map_err(wrong)?;

        let keeps_suffix = overlays[index..].iter().any(|overlay| overlay.has("data", "suffix"));
        let sets_columns = overlays.iter().any(|overlay| overlay.has("data", "add_columns"));
        let sets_phrase = overlays.iter().any(|overlay| at(&overlay.table, "vote.extract.phrase").is_some());
        let overlay = &mut overlays[index];
        let rendered = if is_jinja(&value, &text) {
            render_around_question(&text).map_err(wrong)?
        } else if key == "data.format_prompt" {
            // MM-UPT appends plain text after a space.
            format!("{WHOLE} {}", text.trim()).trim_end().to_owned()
        } else {
            if shows_columns(&text) && !self.has_suffix {
                overlay.set("data.suffix", "".into());
            }
            overlay.set(key, text.into());
            return Ok(());
        };
        if !sets_columns {
            overlay.set("data.add_columns", false.into());
        }

        // What follows the question is the suffix, so that a row's options come before it.
        let after_question = rendered.rfind([WHOLE, TRIMMED]).map_or(0, |at| at + WHOLE.len_utf8());
        let (template, suffix) = rendered.split_at(if keeps_suffix { rendered.len() } else { after_question });
        let template = template.replace('{', "{{").replace('}', "}}");
        overlay.set("data.template", template.replace(WHOLE, "{question}").replace(TRIMMED, "{question:trim}").into());
        if !keeps_suffix {
            overlay.set("data.suffix", suffix.into());
        }
        if asks_for_phrase(&rendered) && !sets_phrase {
            overlay.set("vote.extract.phrase", true.into());
        }
        Ok(())
    }

    /// The text of the file that `value` names, or else `value` itself.
    fn read(&mut self, value: &str) -> Result<String, String> {
        let path = Path::new(value);
        let has_extension = EXTENSIONS.iter().any(|extension| value.ends_with(extension));
        let is_one_word = !value.contains(char::is_whitespace) && !value.contains('{');
        let is_file_name =
            if path.is_file() { has_extension || value.contains('/') } else { has_extension && is_one_word };
        if !is_file_name {
            return Ok(value.to_owned());
        }
        let text =
            crate::encoding::read_text(path).map_err(|error| format!("cannot read the file {value}: {error}"))?;
        self.files.push(std::path::absolute(path).unwrap_or_else(|_| path.to_owned()));
        let text = text.replace("\r\n", "\n");
        match text.trim() {
            "" => Err(format!("the file {value} is empty")),
            trimmed => Ok(trimmed.to_owned()),
        }
    }
}

/// Whether a template is a prompt around the data's own text. Any other is a question, which gets the usual suffix.
fn shows_columns(template: &str) -> bool {
    let template = template.replace("{{", "");
    // After a letter, a brace begins an argument of LaTeX.
    let column = Regex::new(r"(^|[^\p{L}}])\{\??[\p{L}_]");
    template.contains("{question") || column.is_ok_and(|column| column.is_match(&template))
}

/// Whether a prompt asks for the answer after a phrase, as DAPO's does, and not in a box or in tags.
fn asks_for_phrase(prompt: &str) -> bool {
    let has_any = |marks: [&str; 2]| marks.iter().any(|mark| prompt.contains(mark));
    has_any(["Answer:", "####"]) && !has_any(["\\boxed", "<answer>"])
}

/// In Quorum's own templates `{{` is a brace, so Jinja is known by its file's name, a statement or a spaced variable.
fn is_jinja(value: &str, text: &str) -> bool {
    let has_statement = Regex::new(r"(^|[^{])\{%").is_ok_and(|statement| statement.is_match(text));
    let variable = Regex::new(r"\{\{-?(\s*content\b|\s+(question|problem|prompt)\b)");
    let is_jinja_file = value != text && EXTENSIONS[..3].iter().any(|extension| value.ends_with(extension));
    is_jinja_file || has_statement || variable.is_ok_and(|variable| variable.is_match(text))
}

/// Renders Jinja with a mark for the question. Any use of the question but printing it is an error, because the result
/// would differ from row to row.
fn render_around_question(source: &str) -> Result<String, String> {
    if source.len() > MAX_JINJA_BYTES {
        return Err(format!("this Jinja is larger than the limit of {} KiB", MAX_JINJA_BYTES >> 10));
    }
    let question = Regex::new(QUESTION).map_err(|error| error.to_string())?;
    let marked = question.replace_all(source.trim(), |found: &Captures| {
        let mark = if found.get(2).is_some() { TRIMMED } else { WHOLE };
        format!("{{{{{} '{mark}' {}}}}}", &found[1], &found[3])
    });

    let render = || {
        let mut environment = Environment::new();
        environment.set_undefined_behavior(UndefinedBehavior::Strict);
        environment.set_fuel(Some(FUEL));
        environment.render_str(&marked, ())
    };
    let rendered = std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(JINJA_STACK_BYTES).spawn_scoped(scope, render);
        thread.ok().and_then(|thread| thread.join().ok()).ok_or("this Jinja cannot be rendered")
    })?;
    let rendered = rendered.map_err(|error| {
        let uses_row = error.kind() == ErrorKind::UndefinedError;
        let reason = if uses_row { "it tests or changes the question, or names another variable".into() } else { error.to_string() };
        format!(
            "this Jinja cannot be used ({reason}). It may print the question as {{{{ content }}}} or {{{{ content | trim \
             }}}}; for other columns, write a template such as \"{{hint}} {{question}}\""
        )
    })?;
    if !rendered.contains([WHOLE, TRIMMED]) {
        return Err("this Jinja drops the data's questions; write {{ content }} where the question goes".to_owned());
    }
    Ok(rendered)
}

#[cfg(test)]
mod tests {
    use crate::config::{RunConfig, from_toml, load, to_toml};

    fn with(set: &[&str]) -> Result<RunConfig, String> {
        let set = Vec::from_iter(["model.path=m"].iter().chain(set).map(|setting| (*setting).to_owned()));
        load(None, &set).map_err(|error| error.to_string())
    }

    fn prompt(set: &[&str]) -> [String; 2] {
        let data = with(set).unwrap().data;
        [data.template, data.suffix]
    }

    #[test]
    fn jinja_becomes_a_template_and_a_suffix() {
        assert_eq!(
            prompt(&[r"data.template={{ content | trim }} Use \boxed{}."]),
            ["{question:trim}", r" Use \boxed{}."]
        );
        assert_eq!(prompt(&["data.template=Q {x}: {{content}}"]), ["Q {{x}}: {question}", ""]);
        assert_eq!(
            prompt(&["data.template={% set n = 2 %}In {{ n }} words: {{- question }}"])[0],
            "In 2 words:{question}"
        );
        assert_eq!(prompt(&["data.template={{ content }}!", "data.suffix=?"]), ["{question}!", "?"]);
        assert_eq!(prompt(&["data.format_prompt=Be brief."]), ["{question}", " Be brief."]);
    }

    #[test]
    fn a_template_around_the_question_gets_no_instruction() {
        assert_eq!(prompt(&["data.template={question} {{a}}"]), ["{question} {{a}}", ""]);
        assert_eq!(prompt(&["data.preset=geometry3k", "data.template=Q: {text}"]), ["Q: {text}", ""]);
        assert_eq!(prompt(&["data.suffix=method", "data.template={question}"]), ["{question}", "method"]);
        assert_eq!(prompt(&[r"data.template=What is \sqrt{x}, {{y}}?"])[1], "method");
    }

    #[test]
    fn jinja_cannot_overflow_the_stack() {
        let sum = |terms: usize| with(&[&format!("data.template={{{{ 1{} }}}}{{{{ content }}}}", "+1".repeat(terms))]);
        assert!(sum(200_000).unwrap_err().contains("64 KiB"));
        assert_eq!(sum(32_000).unwrap().data.template, "32001{question}");
    }

    #[test]
    fn the_phrase_that_a_format_prompt_asks_for_is_read() {
        let reads_phrase = |set: &[&str]| with(set).unwrap().vote.extract.phrase;
        let asking = "data.template={{ content }} End with Answer: X";
        assert!(reads_phrase(&[asking]) && !reads_phrase(&["vote.extract.phrase=false", asking]));
        assert!(!reads_phrase(&[r"data.template={{ content }} End with Answer: \boxed{X}"]));
    }

    #[test]
    fn jinja_that_depends_on_the_row_is_refused() {
        for source in
            ["{{ content | upper }}", "{% if 'a' in content %}b{% endif %}{{ content }}", "{{ content }}{{ x }}"]
        {
            assert!(with(&[&format!("data.template={source}")]).unwrap_err().contains("cannot be used"), "{source}");
        }
        assert!(with(&["data.template={% if true %}a{% endif %}"]).unwrap_err().contains("drops the data's questions"));
    }

    #[test]
    fn files_are_read_once() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("system prompt.txt");
        std::fs::write(&file, "\u{feff}Be careful.\r\nBe brief.\r\n").unwrap();
        let setting = format!("template.system={}", file.display());
        assert_eq!(with(&[&setting]).unwrap().template.system, "Be careful.\nBe brief.");
        assert!(with(&["data.template=gone.jinja"]).unwrap_err().contains("cannot read the file gone.jinja"));

        let mut stored = with(&[]).unwrap();
        stored.template.system = file.display().to_string();
        assert_eq!(from_toml(&to_toml(&stored).unwrap(), "stored").unwrap(), stored);
    }
}
