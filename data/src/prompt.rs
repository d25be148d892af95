//! From a question to the text the model sees: image placeholders and the suffix.
//! The chat template is the model's business.

use crate::fault::Fault;
pub use quorum_core::config::ImagePlacement;
use quorum_core::text::MENTIONED_IMAGE;
use std::borrow::Cow;

/// Stands in a question where an image goes.
pub const IMAGE_PLACEHOLDER: &str = "<image>";

/// The method's suffix, which `data.suffix = "method"` stands for.
pub const METHOD_SUFFIX: &str = "\nPlease reason step by step, and put your final answer within \\boxed{}.";

/// The question with one placeholder for each of `images` images.
///
/// # Errors
/// `Fault::IMAGE_COUNT`, with a suggested fix, if the numbers of placeholders and images differ.
pub fn place_images(question: &str, images: usize, placement: ImagePlacement) -> Result<String, Fault> {
    let found = question.matches(IMAGE_PLACEHOLDER).count();
    let before = |text: &str| IMAGE_PLACEHOLDER.repeat(images) + text;
    match placement {
        ImagePlacement::First => Ok(before(&question.replace(IMAGE_PLACEHOLDER, ""))),
        _ if found == images => Ok(question.to_string()),
        ImagePlacement::FirstIfNone if found == 0 => Ok(before(question)),
        _ => {
            let cure = match found {
                0 => "add `<image>` where each image goes, or set data.image_placement=\"first_if_none\"",
                _ => "write `<image>` once for each image, or set data.image_placement=\"first\"",
            };
            let reason = format!("the question has {found} `<image>` but the row has {images} image(s): {cure}");
            Err(Fault::new(Fault::IMAGE_COUNT, reason))
        }
    }
}

/// Replaces each `<image>` that the question speaks of by [`MENTIONED_IMAGE`]. `None` if there is none. `images` is the
/// number of the row's images, unless its cell is empty.
///
/// One in quotes, or before a word such as "tag", is a mention. So is one within a sentence, if the others are just as
/// many as the images.
pub(crate) fn mark_mentions(question: &str, images: Option<usize>) -> Option<String> {
    const NOUNS: [&str; 5] = [" tag", " element", " token", " placeholder", " marker"];
    const QUOTES: [char; 5] = ['`', '"', '\'', '“', '”'];

    let places = Vec::from_iter(question.match_indices(IMAGE_PLACEHOLDER).map(|(at, _)| at));
    let surround = |at: usize| (&question[..at], &question[at + IMAGE_PLACEHOLDER.len()..]);
    let is_named = |at: usize| {
        let (before, after) = surround(at);
        let has_noun = before.ends_with(' ') && NOUNS.iter().any(|noun| after.starts_with(noun));
        has_noun || before.ends_with(QUOTES) && after.starts_with(QUOTES)
    };
    let is_in_sentence = |at: usize| {
        let (before, after) = surround(at);
        let follows_word = before.strip_suffix(' ').is_some_and(|text| text.ends_with(char::is_alphabetic));
        is_named(at) || follows_word && !after.is_empty() && !after.starts_with('\n')
    };
    let in_sentences = Vec::from_iter(places.iter().copied().filter(|&at| is_in_sentence(at)));
    let mentions = if images == Some(places.len() - in_sentences.len()) {
        in_sentences
    } else {
        places.into_iter().filter(|&at| is_named(at)).collect()
    };

    let mut marked = (!mentions.is_empty()).then(|| question.to_owned())?;
    for at in mentions.into_iter().rev() {
        marked.replace_range(at..at + IMAGE_PLACEHOLDER.len(), MENTIONED_IMAGE);
    }
    Some(marked)
}

/// Turns numbered markers (`<image1>`, `<image_1>`, `<image 1>`) into placeholders and orders the images to match,
/// repeating any that is named twice. Images that are not named come first. Nothing changes if a number has no image,
/// or the question has unnumbered placeholders.
pub fn number_images<T: Clone>(question: &str, images: Vec<T>) -> (String, Vec<T>) {
    let found = numbered(question);
    let fits = |(_, n): &(std::ops::Range<usize>, usize)| (1..=images.len()).contains(n);
    if found.is_empty() || question.contains(IMAGE_PLACEHOLDER) || !found.iter().all(fits) {
        return (question.to_string(), images);
    }
    let named = |i: usize| found.iter().any(|(_, n)| *n == i + 1);
    let unnamed: Vec<T> =
        images.iter().enumerate().filter(|(i, _)| !named(*i)).map(|(_, image)| image.clone()).collect();
    let mut text = IMAGE_PLACEHOLDER.repeat(unnamed.len());
    let mut at = 0;
    for (marker, _) in &found {
        text += question.get(at..marker.start).unwrap_or_default();
        text += IMAGE_PLACEHOLDER;
        at = marker.end;
    }
    text += question.get(at..).unwrap_or_default();
    let in_order = found.iter().filter_map(|(_, n)| images.get(n - 1).cloned());
    (text, unnamed.into_iter().chain(in_order).collect())
}

/// The byte range and number of each numbered image marker, in order.
fn numbered(text: &str) -> Vec<(std::ops::Range<usize>, usize)> {
    let at = |(start, _): (usize, &str)| {
        let rest = text.get(start + "<image".len()..)?;
        let digits = rest.strip_prefix(['_', ' ', '-']).unwrap_or(rest);
        let (number, _) = digits.split_once('>')?;
        let end = text.len() - digits.len() + number.len() + 1;
        Some((start..end, number.parse().ok().filter(|_| number.bytes().all(|b| b.is_ascii_digit()))?))
    };
    text.match_indices("<image").filter_map(at).collect()
}

/// The user's turn: question and `data.suffix`, where "method" stands for [`METHOD_SUFFIX`].
pub fn prompt(question: &str, suffix: &str) -> String {
    let suffix = if suffix == "method" { METHOD_SUFFIX } else { suffix };
    format!("{question}{suffix}")
}

/// The user's turn for one augmentation: 0 leaves it unchanged, the others cycle through `data.paraphrases`.
/// Leading image placeholders stay in front.
pub fn paraphrase<'a>(text: &'a str, augmentation: u32, paraphrases: &[String]) -> Cow<'a, str> {
    let turn = (augmentation as usize).checked_sub(1).and_then(|i| paraphrases.get(i % paraphrases.len().max(1)));
    let Some(template) = turn else { return Cow::Borrowed(text) };
    let question = text.trim_start_matches(IMAGE_PLACEHOLDER);
    let images = text.strip_suffix(question).unwrap_or_default();
    Cow::Owned(images.to_owned() + &template.replacen("{question}", question, 1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ImagePlacement::{AsWritten, First, FirstIfNone};

    #[test]
    fn a_question_keeps_its_own_placeholders_unless_told_otherwise() {
        for placement in [AsWritten, FirstIfNone] {
            assert_eq!(place_images("a <image> b", 1, placement).unwrap(), "a <image> b");
            assert!(place_images("<image>Why?", 2, placement).unwrap_err().reason.contains("once for each image"));
        }
        assert_eq!(place_images("a <image>b", 2, First).unwrap(), "<image><image>a b");
        assert_eq!(place_images("no image", 0, First).unwrap(), "no image");
    }

    #[test]
    fn missing_placeholders_are_added_unless_the_text_must_have_them() {
        let reason = place_images("Why?", 2, AsWritten).unwrap_err().reason;
        assert!(
            reason.contains("0 `<image>`") && reason.contains("data.image_placement=\"first_if_none\""),
            "{reason}"
        );
        assert_eq!(place_images("Why?", 2, FirstIfNone).unwrap(), "<image><image>Why?");
        assert!(place_images("<image>Why?", 0, FirstIfNone).unwrap_err().reason.contains("0 image(s)"));
    }

    #[test]
    fn a_question_may_speak_of_the_placeholder() {
        let mark = |text, images| mark_mentions(text, images).map(|text| text.replace(MENTIONED_IMAGE, "WORD"));
        assert_eq!(mark("What does the <image> tag do?", Some(1)).unwrap(), "What does the WORD tag do?");
        assert_eq!(mark("Explain `<image>`.", None).unwrap(), "Explain `WORD`.");
        assert_eq!(mark("<image>What is <image> in SVG?", Some(1)).unwrap(), "<image>What is WORD in SVG?");
        assert_eq!(mark("What is <image> in SVG?", Some(0)).unwrap(), "What is WORD in SVG?");
        for (text, images) in [
            ("See <image> here.", Some(1)),
            ("Is <image> like <image> too?", Some(1)),
            ("<image>Why?", Some(0)),
            ("See <image> here.", None),
        ] {
            assert_eq!(mark(text, images), None, "{text}");
        }
    }

    #[test]
    fn numbered_places_take_their_images() {
        let of = |text: &str, n: usize| number_images(text, (1..=n).collect::<Vec<_>>());
        assert_eq!(
            of("see <image_2>, <image 1> and <image2>", 3),
            ("<image>see <image>, <image> and <image>".into(), vec![3, 2, 1, 2])
        );
        for (text, n) in [
            ("<image1> or <image2>", 1),
            ("<image> <image1>", 1),
            ("<image0>", 1),
            ("<image_x> <images1>", 2),
            ("<image1", 1),
        ] {
            assert_eq!(of(text, n), (text.to_string(), (1..=n).collect()), "{text}");
        }
    }

    #[test]
    fn views_read_the_question_in_other_words() {
        let paraphrases = ["Look closely. {question}", "{question} Look again."].map(str::to_owned);
        let read = |augmentation| paraphrase("<image>Why? {question}", augmentation, &paraphrases).into_owned();
        assert_eq!(read(0), "<image>Why? {question}");
        assert_eq!(read(1), "<image>Look closely. Why? {question}");
        assert_eq!((read(2), read(3)), ("<image>Why? {question} Look again.".into(), read(1)));
        assert_eq!(paraphrase("See <image>?", 1, &paraphrases), "Look closely. See <image>?");
        assert_eq!(paraphrase("Why?", 5, &[]), "Why?");
    }

    #[test]
    fn the_suffix_may_be_named() {
        assert_eq!(prompt("<image>Why?", "\nThink."), "<image>Why?\nThink.");
        assert!(prompt("Why?", "method").ends_with("step by step, and put your final answer within \\boxed{}."));
    }
}
