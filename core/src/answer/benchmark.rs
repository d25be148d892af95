//! The metrics of public benchmarks. They compare text as the benchmarks do, and use none of Quorum's own rules.
//!
//! - `vqa`, for VQAv2 and TextVQA, is min(1, matches / 3), averaged over leaving out each reference. Labels must list
//!   all answers, with repeats. Case, punctuation, articles and number words are normalised on both sides.
//! - `anls`, for DocVQA and InfographicVQA, is 1 minus the normalised edit distance to the nearest reference, or 0 if
//!   that is below 0.5.
//! - `relaxed`, for ChartQA, follows Pix2Struct. It accepts a number within 5 %, where `5%` is 0.05, or else the same
//!   text in either case. "Yes." is not "yes".

use super::pattern::{listed, pattern};

/// Contractions that VQA accepts without their apostrophes.
const CONTRACTION: &str = r"^(?:[a-z]+n't(?:'ve)?|[a-z]+(?:'d)?'ve|(?:he|how|it|there|they|where|who|you|someone|something)'d|(?:how|it|they|what|who|why|you|some[a-z]+)'ll|(?:there|they|what|why|you)'re|(?:he|how|that|there|what|when|where|who|why|somebody|someone)'s|o'clock|ma'am|y'all|'twas)$";

/// VQA accuracy (VQAv2, TextVQA): min(1, matches / 3), averaged over all ways to leave one reference out.
/// Repeated references count.
pub fn vqa_accuracy(answer: &str, references: &[String]) -> f64 {
    let answer = vqa_words(answer);
    let all = references.len() as f64;
    let matches = references.iter().filter(|reference| vqa_words(reference) == answer).count() as f64;
    let credit = |others: f64| (others / 3.0).clamp(0.0, 1.0);
    (matches * credit(matches - 1.0) + (all - matches) * credit(matches)) / all.max(1.0)
}

fn vqa_words(text: &str) -> Vec<String> {
    let text = text.trim().replace(['\n', '\t'], " ").to_lowercase();
    let has_thousands = pattern!(r"\d,\d").is_match(&text);
    let spaced = ";/[]\"{}()=+\\_-><@`,?!".chars().fold(text.clone(), |spaced, mark| {
        let vanishes = has_thousands || text.contains(&format!("{mark} ")) || text.contains(&format!(" {mark}"));
        spaced.replace(mark, if vanishes { "" } else { " " })
    });
    let word = |word: &str| match "zero one two three four five six seven eight nine ten"
        .split(' ')
        .position(|name| name == word)
    {
        Some(number) => number.to_string(),
        None if word == "none" => "0".to_owned(),
        None if pattern!(CONTRACTION).is_match(word) => word.replace('\'', ""),
        None => word.to_owned(),
    };
    pattern!(r"(\.\d)|\.")
        .replace_all(&spaced, "$1")
        .split_whitespace()
        .filter(|w| !listed("a an the", w))
        .map(word)
        .collect()
}

/// Normalised Levenshtein similarity to the nearest reference, or 0 below 0.5.
/// Its mean is ANLS (DocVQA, InfographicVQA).
pub fn anls(answer: &str, references: &[String]) -> f64 {
    let folded = |text: &str| text.to_lowercase().split_whitespace().collect::<Vec<_>>().join(" ");
    let similarity = |reference: &String| {
        // The benchmark takes the lengths before it folds white space.
        let length = answer.chars().count().max(reference.chars().count()).max(1);
        1.0 - strsim::levenshtein(&folded(answer), &folded(reference)) as f64 / length as f64
    };
    references.iter().map(similarity).filter(|similarity| *similarity >= 0.5).fold(0.0, f64::max)
}

/// Relaxed accuracy (ChartQA): a number within 5 % of a non-zero reference, where `5%` is 0.05; otherwise the same text
/// in either case.
pub fn relaxed_accuracy(answer: &str, references: &[String]) -> f64 {
    let number = |text: &str| {
        let value: f64 = text.trim_end_matches('%').trim().parse().ok()?;
        Some(if text.ends_with('%') { value / 100.0 } else { value })
    };
    let right = |reference: &String| match (number(answer), number(reference)) {
        (Some(given), Some(expected)) if expected != 0.0 => ((given - expected) / expected).abs() <= 0.05,
        _ => answer.to_lowercase() == reference.to_lowercase(),
    };
    f64::from(references.iter().any(right))
}
