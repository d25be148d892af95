//! The text that a run put around every question, as statements at the beginning of a chat template. With them, any
//! program that applies an export's template asks as the run did.
//!
//! Quorum itself skips these statements. It has the same text in its settings, where the user can change it.

use serde_json::json;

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
        {% set asked = parts | selectattr('type', 'equalto', 'text') | map(attribute='text') | join %}
        {% set has_before = asked.startswith(frame.before) or asked.startswith(frame.before | trim or frame.before) %}
        {% set has_after = asked.endswith(frame.after) or (asked | trim).endswith(frame.after | trim or frame.after) %}
        {% set framed.before = '' if has_before else frame.before %}
        {% set after = ('' if asked | trim else frame.question) + ('' if has_after else frame.after) %}
        {% set framed.parts = [] %}
        {% set ends_with_text = parts and parts[-1]['type'] == 'text' %}
        {% for part in (parts if ends_with_text else parts + [{'type': 'text', 'text': ''}]) %}
            {% if part['type'] == 'text' %}
                {% set text = framed.before + part['text'] + (after if loop.last else '') %}
                {% set framed.parts = framed.parts + [{'type': 'text', 'text': text}] %}
                {% set framed.before = '' %}
            {% else %}
                {% set framed.parts = framed.parts + [part] %}
            {% endif %}
        {% endfor %}
        {% set content = framed.parts[0]['text'] if is_string else framed.parts | list %}
        {% set framed.messages = framed.messages + [{'role': 'user', 'content': content}] %}
    {% else %}
        {% set framed.messages = framed.messages + [message] %}
    {% endif %}
{% endfor %}
{% set messages = framed.messages | list %}
";

/// The text around a question. Each part is added only to a message that lacks it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PromptFrame {
    pub before: String,
    pub after: String,
    /// The question for a message without text, if the run asked the same about every image.
    pub question: String,
}

impl PromptFrame {
    /// The template `source` with this frame in place of any earlier one.
    pub(crate) fn add_to(&self, source: &str) -> String {
        let source = remove_frame(source);
        if *self == Self::default() {
            return source;
        }
        let frame = json!({"before": self.before, "after": self.after, "question": self.question});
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
