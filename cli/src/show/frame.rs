//! The text that a run put around every question, which an export must keep.

use quorum_core::config::{DataSection, ImagePlacement};
use quorum_data::IMAGE_PLACEHOLDER;
use quorum_data::schema::Schema;
use quorum_data::template::{Shown, Template};
use quorum_model::PromptFrame;

/// A private-use character that stands for the question.
const QUESTION: &str = "\u{e000}";

/// The template's text and the suffix. A template that shows other columns is left out, since only the user has those.
pub(crate) fn find_frame(data: &DataSection) -> PromptFrame {
    let mut frame = find_template_frame(data).unwrap_or_default();
    frame.after += &quorum_data::prompt("", &data.suffix);
    frame
}

/// The template's text alone, or `None` if it shows other columns, or has no one place for the question.
pub(crate) fn find_template_frame(data: &DataSection) -> Option<PromptFrame> {
    if let Some(schema) = Schema::from_section(data) {
        return Some(PromptFrame { question: schema.prompt(), ..PromptFrame::default() });
    }
    let template = Template::parse(&data.template, |_| false);
    if template.columns().iter().any(|column| column != "none") {
        return None;
    }

    let text = template.render(|column| (column != "none").then(|| Shown::Text(QUESTION.to_owned())));
    let has_images_first = data.image_placement == ImagePlacement::First
        || !text.trim_start_matches(IMAGE_PLACEHOLDER).contains(IMAGE_PLACEHOLDER);
    let text = if has_images_first { text.replace(IMAGE_PLACEHOLDER, "") } else { text };
    match Vec::from_iter(text.split(QUESTION))[..] {
        [question] if has_images_first => Some(PromptFrame { question: question.to_owned(), ..PromptFrame::default() }),
        [before, after] => Some(PromptFrame { before: before.into(), after: after.into(), question: String::new() }),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_has_all_text_that_is_the_same_for_every_row() {
        for (template, expected) in [
            ("{question}", ["", "!", ""]),
            ("{question}{none}", ["", "!", ""]),
            ("<image>\nQ {{x}}: {question:trim}\nA:", ["\nQ {x}: ", "\nA:!", ""]),
            ("Which fruit?", ["", "!", "Which fruit?"]),
            ("{question}\n<image>", ["", "\n<image>!", ""]),
            ("{question} Again: {question}", ["", "!", ""]),
            ("Hint: {hint}\n{question}", ["", "!", ""]),
        ] {
            let data = DataSection { template: template.into(), suffix: "!".into(), ..DataSection::default() };
            let PromptFrame { before, after, question } = find_frame(&data);
            assert_eq!([before, after, question], expected, "{template}");
        }
    }
}
