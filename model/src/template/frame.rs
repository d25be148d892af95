//! The text that a run put around every question, as statements at the beginning of a chat template. With them, any
//! program that applies an export's template asks as the run did.
//!
//! Quorum itself skips these statements. It has the same text in its settings, where the user can change it.

use crate::processor::IMAGE_MARK;
use serde_json::json;

/// A private-use character that stands for the question.
const QUESTION: char = '\u{e000}';
const BEGIN: &str = "{# Begin of the prompt that Quorum trained with. #}\n";
const END: &str = "{# End of the prompt that Quorum trained with. #}\n";

/// Rewrites the user's messages, which hold a string or a list of parts. It loops over `parts`, because vLLM takes a
/// loop over a message's content to mean that the model's template needs a list.
const STATEMENTS: &str = "\
{% set framed = namespace(messages=[], parts=[], before='') %}
{% for message in messages %}
    {% if message['role'] == 'user' %}
        {% set is_string = message['content'] is string %}
        {% set parts = [{'type': 'text', 'text': message['content']}] if is_string else message['content'] | list %}
        {% set asked = parts | selectattr('text', 'string') | map(attribute='text') | join %}
        {% set has_before = asked.startswith(frame.before) or asked.startswith(frame.before | trim or frame.before) %}
        {% set has_after = asked.endswith(frame.after) or (asked | trim).endswith(frame.after | trim or frame.after) %}
        {% set framed.before = '' if has_before else frame.before %}
        {% set after = ('' if asked | trim else frame.question) + ('' if has_after else frame.after) %}
        {% set framed.parts = [] %}
        {% set ends_with_text = parts and parts[-1]['text'] is string %}
        {% for part in (parts if ends_with_text else parts + [{'type': 'text', 'text': ''}]) %}
            {% if part['text'] is string %}
                {% set text = framed.before + part['text'] + (after if loop.last else '') %}
                {% set framed.parts = framed.parts + [{'type': 'text', 'text': text}] %}
                {% set framed.before = '' %}
            {% else %}
                {% set framed.parts = framed.parts + [part] %}
            {% endif %}
        {% endfor %}
        {% set images = parts | rejectattr('text', 'string') | list %}
        {% set is_bare = not (frame.before and has_before) and not (frame.after | trim and has_after) %}
        {% if is_bare and images and images | length == frame.pieces | length - 1 %}
            {% set framed.parts = [] %}
            {% for piece in frame.pieces %}
                {% set text = piece | join(asked or frame.question) %}
                {% set framed.parts = framed.parts + ([{'type': 'text', 'text': text}] if text else []) %}
                {% set framed.parts = framed.parts + ([] if loop.last else [images[loop.index0]]) %}
            {% endfor %}
        {% endif %}
        {% set content = framed.parts[0]['text'] if is_string else framed.parts | list %}
        {% set framed.messages = framed.messages + [{'role': 'user', 'content': content}] %}
    {% else %}
        {% set framed.messages = framed.messages + [message] %}
    {% endif %}
{% endfor %}
{% set messages = framed.messages | list %}
";

/// The text around a question. Each part is added only to a message that lacks it. The images of a bare question
/// go where `before` and `after` have `<image>` marks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PromptFrame {
    pub before: String,
    pub after: String,
    /// The question for a message without text, if the run asked the same about every image.
    pub question: String,
}

impl PromptFrame {
    /// How many images have their place in the frame.
    pub fn count_images(&self) -> usize {
        self.before.matches(IMAGE_MARK).count() + self.after.matches(IMAGE_MARK).count()
    }

    /// The text alone, for a question whose images stay where they are.
    #[must_use]
    pub fn without_images(&self) -> Self {
        Self {
            before: self.before.replace(IMAGE_MARK, ""),
            after: self.after.replace(IMAGE_MARK, ""),
            question: self.question.clone(),
        }
    }

    /// The template `source` with this frame in place of any earlier one.
    pub(crate) fn add_to(&self, source: &str) -> String {
        let source = remove_frame(source);
        if *self == Self::default() {
            return source;
        }
        // The texts between the images, each cut where the question goes.
        let whole = format!("{}{QUESTION}{}", self.before, self.after);
        let pieces = Vec::from_iter(whole.split(IMAGE_MARK).map(|piece| Vec::from_iter(piece.split(QUESTION))));
        let Self { before, after, question } = self.without_images();
        let frame = json!({"before": before, "after": after, "question": question, "pieces": pieces});
        format!("{BEGIN}{{% set frame = {frame} %}}\n{STATEMENTS}{END}{source}")
    }
}

/// The template without the statements of a frame.
pub(super) fn remove_frame(source: &str) -> String {
    let Some((before, rest)) = source.split_once(BEGIN) else { return source.to_owned() };
    match rest.rsplit_once(END) {
        Some((_, after)) => format!("{before}{after}"),
        None => source.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::template::ChatTemplate;
    use serde_json::Value;

    const TEMPLATE: &str = "{% for m in messages %}{{ m['role'] }}:{% if m['content'] is string %}{{ m['content'] }}\
                            {% else %}{% for p in m['content'] %}[{{ p['text'] | default('image') }}]{% endfor %}\
                            {% endif %};{% endfor %}";

    fn render(frame: &PromptFrame, content: Value) -> String {
        let messages = json!([{"role": "system", "content": "S"}, {"role": "user", "content": content}]);
        let template = ChatTemplate::parse(&frame.add_to(TEMPLATE)).unwrap();
        template.render(&messages, true, &Default::default()).unwrap().replace("system:S;user:", "")
    }

    #[test]
    fn a_question_gets_the_parts_that_it_lacks() {
        let frame = PromptFrame { before: "Q: ".into(), after: "\n\"\\boxed{}\" %}".into(), question: String::new() };
        let image = json!({"type": "image"});
        let text = |text: &str| json!({"type": "text", "text": text});
        for (content, expected) in [
            (json!("Why?"), "Q: Why?\n\"\\boxed{}\" %};"),
            (json!("Q: Why? \"\\boxed{}\" %}\n"), "Q: Why? \"\\boxed{}\" %}\n;"),
            (json!([image, text("Why?")]), "[image][Q: Why?\n\"\\boxed{}\" %}];"),
            (json!([text("Why?"), image]), "[Q: Why?][image][\n\"\\boxed{}\" %}];"),
        ] {
            assert_eq!(render(&frame, content), expected);
        }
    }

    #[test]
    fn the_images_of_a_bare_question_go_where_they_were_in_training() {
        let image = json!({"image": "a.jpg"});
        let text = |text: &str| json!({"text": text});
        for (before, after, content, expected) in [
            ("See <image> Q: ", "!", json!([image, text("Why?")]), "[See ][image][ Q: Why?!];"),
            ("See <image> Q: ", "!", json!([text("See "), image, text(" Q: Why?!")]), "[See ][image][ Q: Why?!];"),
            ("See <image> Q: ", "!", json!("Why?"), "See  Q: Why?!;"),
            ("", "\n<image>", json!([image, text("Why?")]), "[Why?\n][image];"),
            ("A<image>B<image>", "", json!([image, image, text("Why?")]), "[A][image][B][image][Why?];"),
        ] {
            let frame = PromptFrame { before: before.into(), after: after.into(), question: String::new() };
            assert_eq!(render(&frame, content), expected);
        }
    }

    #[test]
    fn white_space_is_part_of_the_prompt() {
        let frame = PromptFrame { before: "\n".into(), after: " ".into(), question: String::new() };
        assert_eq!(render(&frame, json!("Why?")), "\nWhy? ;");
        assert_eq!(render(&frame, json!("\nWhy? ")), "\nWhy? ;");
    }

    #[test]
    fn a_fixed_question_is_asked_only_if_the_user_asks_nothing() {
        let frame = PromptFrame { question: "Which fruit?".into(), after: "!".into(), ..PromptFrame::default() };
        assert_eq!(render(&frame, json!([{"type": "image"}])), "[image][Which fruit?!];");
        assert_eq!(render(&frame, json!("Why?")), "Why?!;");
    }

    #[test]
    fn a_later_frame_replaces_an_earlier_one() {
        let first = PromptFrame { after: "A".into(), ..PromptFrame::default() }.add_to(TEMPLATE);
        let second = PromptFrame { after: "B".into(), ..PromptFrame::default() };
        assert_eq!(second.add_to(&first), second.add_to(TEMPLATE));
        assert_eq!(PromptFrame::default().add_to(&first), TEMPLATE);
    }
}
