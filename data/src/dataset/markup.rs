//! Other tools' markup in the text of a prompt: rendered chat templates, image tags and media placeholders.

use super::cells::Cell;
use super::chat::turn;
use crate::prompt::IMAGE_PLACEHOLDER;

/// The marks that open a system, user and assistant turn, and those that close a turn.
const TEMPLATES: [([&str; 3], &[&str]); 7] = [
    (["<|im_start|>system", "<|im_start|>user", "<|im_start|>assistant"], &["<|im_end|>"]),
    (
        [
            "<|start_header_id|>system<|end_header_id|>",
            "<|start_header_id|>user<|end_header_id|>",
            "<|start_header_id|>assistant<|end_header_id|>",
        ],
        &["<|eot_id|>"],
    ),
    (["<start_of_turn>system", "<start_of_turn>user", "<start_of_turn>model"], &["<end_of_turn>"]),
    (["<|system|>", "<|user|>", "<|assistant|>"], &["<|end|>", "</s>"]),
    (["System:", "User:", "Assistant:"], &["<end_of_utterance>"]),
    (["SYSTEM:", "USER:", "ASSISTANT:"], &["</s>"]),
    (["[SYSTEM_PROMPT]", "[INST]", "[/INST]"], &["</s>", "[/SYSTEM_PROMPT]"]),
];
const BEGINNINGS: [&str; 5] = ["", "<s>", "<bos>", "<|begin_of_text|>", "<|im_start|>"];
/// How Vicuna's system message begins, which has no mark.
const VICUNA: &str = "A chat between a curious";

/// The turns of a prompt that a chat template has rendered already.
pub(super) fn rendered(text: &str) -> Option<Vec<Cell>> {
    let mut bodies = BEGINNINGS.iter().filter_map(|mark| text.trim_start().strip_prefix(mark)).map(str::trim_start);
    bodies.find_map(|body| TEMPLATES.iter().find_map(|(opens, closes)| turns(body, opens, closes)))
}

fn turns(text: &str, opens: &[&str; 3], closes: &[&str]) -> Option<Vec<Cell>> {
    let [system, user, assistant] = *opens;
    // Plain-text role markers (ending in `:`) may also come from a dialogue that the question quotes.
    let is_certain = || {
        !user.ends_with(':')
            || text.trim_end().ends_with(assistant)
            || text.contains(assistant) && closes.iter().chain(&[IMAGE_PLACEHOLDER]).any(|mark| text.contains(mark))
    };
    if ![system, user, VICUNA].iter().any(|mark| text.starts_with(mark)) || !text.contains(user) || !is_certain() {
        return None;
    }
    let mut marks = vec![(0, 0, "system"), (text.len(), text.len(), "")];
    for (open, role) in opens.iter().zip(["system", "user", "assistant"]) {
        marks.extend(text.match_indices(open).map(|(at, _)| (at, at + open.len(), role)));
    }
    marks.sort_unstable();
    let one = |pair: &[(usize, usize, &str)]| {
        let content = text.get(pair[0].1..pair[1].0)?;
        let content =
            content[..closes.iter().filter_map(|mark| content.find(mark)).min().unwrap_or(content.len())].trim();
        (!content.is_empty()).then(|| turn(pair[0].2, Cell::Text(image_tokens(content))))
    };
    Some(marks.windows(2).filter_map(one).collect())
}

/// Replaces each `open … close` by `<image>` if `take` accepts what is between them.
fn replace_spans(text: &str, open: &str, close: &str, mut take: impl FnMut(&str) -> bool) -> String {
    let mut out = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once(open)
        && let Some((inside, after)) = after.split_once(close)
    {
        out += before;
        if take(inside) {
            out += IMAGE_PLACEHOLDER
        } else {
            out.extend([open, inside, close])
        }
        rest = after;
    }
    out + rest
}

/// Models' own image tokens as `<image>`.
pub(super) fn image_tokens(text: &str) -> String {
    let text = replace_spans(text, "<|vision_start|>", "<|vision_end|>", |inside| inside.contains("image"));
    let text = replace_spans(&text, "<img><IMG_CONTEXT>", "</img>", |_| true);
    let text = replace_spans(&text, "<start_of_image><image_soft_token>", "<end_of_image>", |_| true);
    let text = replace_spans(&text, "<|image_", "|>", |inside| inside.parse::<u8>().is_ok());
    let single =
        ["<|image|>", "<start_of_image>", "<image_placeholder>", "(<image>./</image>)", "<ImageHere>", "[IMG]"];
    single.iter().fold(text, |text, token| text.replace(token, IMAGE_PLACEHOLDER))
}

/// The text with `<image>` for each tag that names an image, and those names. `<img>NAME</img>` always does; HTML and
/// Markdown may be what the question is about, so they count only if `is_image` accepts the name.
pub(super) fn image_tags(text: &str, is_image: impl Fn(&str) -> bool) -> (String, Vec<Cell>) {
    for (open, close) in [("<img>", "</img>"), ("<image>", "</image>"), ("<img ", ">"), ("![", ")")] {
        let mut names = Vec::new();
        let replaced = replace_spans(text, open, close, |inside| {
            let name = match open {
                "<img " => inside.split_once("src=").and_then(|(_, rest)| rest.split(['"', '\'']).nth(1)),
                "![" => inside.split_once("](").map(|(_, name)| name),
                _ => Some(inside.trim()),
            };
            let name = name.filter(|name| !name.is_empty() && (open == "<img>" || is_image(name)));
            names.extend(name.map(|name| Cell::Text(name.to_owned())));
            name.is_some()
        });
        if !names.is_empty() {
            return (replaced, names);
        }
    }
    (text.to_owned(), Vec::new())
}

/// `video` or `audio`, if the text has a placeholder for it. Between two words it is taken for the name of an HTML tag.
pub(super) fn medium(text: &str) -> Option<&'static str> {
    let has = |tag: &str| {
        text.match_indices(tag)
            .any(|(at, _)| !(text[..at].ends_with([' ', '`']) && text[at + tag.len()..].starts_with([' ', '`'])))
    };
    let tags = [("<video>", "video"), ("<|video_pad|><|vision_end|>", "video"), ("<audio>", "audio")];
    tags.into_iter().find(|(tag, _)| has(tag)).map(|(_, medium)| medium)
}
