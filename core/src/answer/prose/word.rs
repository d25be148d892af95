//! Yes and no, and words and codes that would otherwise be read as products or differences.

use super::Form;
use crate::answer::parse::is_function;
use crate::answer::pattern::{listed, pattern};

/// Words and acronyms that have the shape of a segment, a triangle or a product.
const ACRONYMS: &str =
    "tv pc hp lg ny nz dj gm vw mr dr jr ct hd wc tx fl nj kg km cm ml lb ft hr vs bed bag bad cab age had";
/// Products whose letters are not neighbours in the alphabet.
const PRODUCTS: &str = "mgh mhg gmh ghm hmg hgm lwh lhw wlh whl hlw hwl lbh prt";

/// Recognises yes/no or true/false, with or without a reason. `text` is in lower case.
pub(super) fn yes_or_no(text: &str) -> Option<Form> {
    if pattern!(r"^(?:(?:yes|no|true|false|是|否)(?:[,;.\n] ?(?:and |or )?|$)){2,}$").is_match(text) {
        return Some(Form::literal(text));
    }
    let english = pattern!(
        r"^(yes|no|true|false)(?:$|(?:[,;:!\n]|\s?—|\s-|-\s|\s\()(?s:.*)[a-z]{2}|\.\s+(?:[a-z']{2,}(?:[ ,]|$)|[ai] [a-z])| (?:it|there|they|he|she|this|that|the|because|i)[ '])"
    );
    if let Some(found) = english.captures(text) {
        let numbered = pattern!(r"^no\. (?:of\b|[ivx]+$|(?:one|two|three)$|[a-z]+ \d+$)").is_match(text);
        return (!numbered).then(|| Form::spelling(&found[1]));
    }
    let found = pattern!(r"^(是|对|不是|不对|否|不|有|没有|正确|错误)的?(?:$|[,.;:!])").captures(text)?;
    Some(Form::spelling(match &found[1] {
        "是" | "对" => "yes",
        "不是" | "不对" | "否" | "不" => "no",
        other => other,
    }))
}

fn is_mathematical(word: &str) -> bool {
    is_function(word) || listed("pi sqrt inf infinity", word)
}

/// Plates and serial numbers: `XK42B`, `KL-4821`.
pub(super) fn code(text: &str) -> Option<Form> {
    // A chemical formula is the same code with or without subscripts.
    let lowered = |c: char| "₀₁₂₃₄₅₆₇₈₉".chars().zip('0'..).find(|(low, _)| *low == c).map_or(c, |(_, digit)| digit);
    let flat: String = pattern!(r"_(\d)|_\{(\d+)\}").replace_all(text, "$1$2").chars().map(lowered).collect();
    let text = if pattern!(r"^(?:[A-Z][a-z]?\d*)+$").is_match(&flat) { &flat } else { text };
    let shape = pattern!(
        r"^(?:\d*[A-Za-z]+\d[A-Za-z\d]*|[A-Za-z]{2,3}[ -]\d{3,}|[A-Z]{2,3}-\d\d|\d{3,}-[A-Z]{2,3}|[A-Za-z]{2}\d\d [A-Za-z]{3})$"
    );
    let formula = pattern!(
        r"^(?i:\d+(?:[ex]\d+)+|\d+[a-z]{1,2}[23]|(?:[a-z]\d){2}|\d+(?:h|ft|min)\d+[a-z]+|(?:usd|eur|rs|rmb) ?\d+)$"
    );
    let computed = || formula.is_match(text) || text.split(|c: char| !c.is_alphabetic()).any(is_mathematical);
    (text.len() >= 4 && shape.is_match(text) && !computed()).then(|| Form::literal(&text.replace('-', "")))
}

/// Recognises plain words, and strips their hyphens, full stops and brackets.
pub(super) fn words(text: &str) -> Option<Form> {
    if pattern!(r"^[一-龥]+$").is_match(text) {
        return Some(Form::spelling(text));
    }
    let parts: Vec<&str> = text.split(|c: char| !c.is_alphabetic()).filter(|part| !part.is_empty()).collect();
    if parts.iter().any(|part| is_mathematical(part)) {
        return None;
    }
    if pattern!(r"^(?:[A-Za-z]{2,3}|[A-Za-z](?:\.[A-Za-z])+)$").is_match(text) {
        let word = parts.concat();
        // With only its first letter in upper case, a word is never a product.
        let titled = word[..1].to_uppercase() + &word[1..].to_lowercase();
        return Some(Form::spelling(if is_product(&word) { word } else { titled }));
    }
    if !parts.iter().any(|part| part.len() > 2 && !is_product(part)) {
        return None;
    }
    if pattern!(r#"^\[[A-Za-z ,'"]+\]$"#).is_match(text) {
        return Some(Form::Spelling(text.replace(['[', ']', '\'', '"'], ""), parts.join(",").to_lowercase()));
    }
    let in_calendar = |part: &&str| {
        part.ends_with("day")
            || listed("mon tue wed thu fri sat sun", part)
            || super::date::month(&part.to_lowercase()).is_some()
    };
    let phrase = pattern!(r"^[A-Za-z']+(?:(?:[ -]|\. )[A-Za-z']+)*$").is_match(text) && !parts.iter().all(in_calendar);
    // The "A" of "A-frame" is not an article.
    let spelling = pattern!(r"^([Aa])-").replace(text, "$1").replace('-', " ").replace('.', "");
    let unit = super::unit::find(&super::count::in_digits(&text.to_lowercase()));
    (phrase && text.get(1..2) != Some(".")).then_some(Form::Spelling(spelling, unit))
}

/// Whether a short word may be a product of variables or a list of points, so that the order of its letters does not
/// matter.
fn is_product(word: &str) -> bool {
    let lower = word.to_ascii_lowercase();
    let first = lower.bytes().min().unwrap_or(0);
    let last = lower.bytes().max().unwrap_or(0);
    let neighbours = last <= b'h' || last - first <= 3 || (lower.contains('x') && lower.contains('y'));
    !listed(ACRONYMS, word) && (word.len() == 2 || (word.len() == 3 && neighbours) || listed(PRODUCTS, word))
}
