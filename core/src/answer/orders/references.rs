//! Finds the options that would change their meaning if they moved.

use crate::answer::pattern::pattern;

/// An option's letter that stands in a text as a word of its own.
pub(super) struct NamedLetter {
    pub byte: usize,
    pub option: usize,
}

/// The indices of the options that can trade places.
pub(super) fn list_movable(question: &str, options: &[String]) -> Vec<usize> {
    // "None of the above" must keep the same options above it, so nothing moves past it.
    let end = options.iter().position(|option| refers_to_places(option)).unwrap_or(options.len());
    let mut is_fixed = vec![false; options.len()];
    for (index, option) in options.iter().enumerate() {
        // "Both A and B" needs A and B to stay. "Point B" is a letter in the image, and "A. Point B" invites mistakes.
        for named in list_named_options(option, options.len()) {
            is_fixed[index] = true;
            is_fixed[named] = true;
        }
        // The images keep their order.
        is_fixed[index] |= option.contains("<image");
    }
    let mentions = pattern!(r"(?:\b(?i:option|choice)s? |选项 ?)\(?([A-Z])\b").captures_iter(question);
    // A worked example gives its answer as a letter.
    let examples = pattern!(r"(?m)\b(?i:answer):? \(?([A-Z])\)?\.?$").captures_iter(question);
    for found in mentions.chain(examples) {
        for named in list_named_options(&found[1], options.len()) {
            is_fixed[named] = true;
        }
    }
    (0..end).filter(|&index| !is_fixed[index]).collect()
}

/// Whether an option speaks of the others by their places, as "none of the above" does.
fn refers_to_places(option: &str) -> bool {
    let phrases = [
        pattern!(r"(?i)\b(?:of|as) (?:the )?(?:(?:option|choice|answer|other)s? )?(?:above|below)\b"),
        pattern!(
            r"(?i)\b(?:all|none|both|neither|either|any) (?:of )?(?:the )?(?:above|these|them|following|others)\b"
        ),
        pattern!(r"(?i)\b(?:all|none|both) (?:of )?(?:the )?(?:two|three|four) above\b|前[两三四]项"),
        pattern!(r"(?i)\b(?:other|above|previous|preceding|first two|last two) (?:option|choice|answer)s?\b"),
        pattern!(r"(?i)\bthe (?:former|latter|foregoing|previous|preceding)\W*$"),
        pattern!(r"(?i)\b(?:option|choice)s? \(?\d"),
        pattern!(r"(?i)^(?:all|none|both|neither)\W*$"),
        pattern!(
            r"(?i)以上(?:都|皆|均|全|答案|选项|说法)|上述|上記|\banteriores\b|ci-dessus|\bgenannten\b|вышеперечисл"
        ),
    ];
    phrases.iter().any(|phrase| phrase.is_match(option))
}

/// The options whose letters a text names, in capitals or as in "both a and b" and "(c)".
fn list_named_options(text: &str, options: usize) -> Vec<usize> {
    let mut named = Vec::from_iter(find_named_letters(text, options).iter().map(|letter| letter.option));
    let lower_case = pattern!(r"\b[a-h]\)?(?:(?:,? and |,? or | ?& ?|, ?)\(?[a-h]\b\)?)+|\([a-h]\)|^[a-h]$");
    for found in lower_case.find_iter(text) {
        let letters = find_named_letters(&found.as_str().to_uppercase().replace(' ', ","), options);
        named.extend(letters.iter().map(|letter| letter.option));
    }
    // "AB" is two options, or a segment in the image.
    for word in pattern!(r"[A-Za-z]{2,}").find_iter(text) {
        let letters = Vec::from_iter(word.as_str().bytes().map(|letter| usize::from(letter - b'A')));
        if letters.iter().all(|&letter| letter < options) {
            named.extend(letters);
        }
    }
    named
}

/// Finds the capital letters of the first `options` options.
pub(super) fn find_named_letters(text: &str, options: usize) -> Vec<NamedLetter> {
    let mut found = Vec::new();
    for (byte, letter) in text.char_indices().filter(|(_, letter)| letter.is_ascii_uppercase()) {
        let option = usize::from(letter as u8 - b'A');
        if option < options && stands_alone(&text[..byte], letter, &text[byte + 1..]) {
            found.push(NamedLetter { byte, option });
        }
    }
    found
}

/// Rules out letters of words, of "D.C." and of "20 °C", and the words "A" and "I".
fn stands_alone(before: &str, letter: char, after: &str) -> bool {
    // Chinese has no spaces, so only letters that have a case continue a word.
    let is_in_word = |c: char| c.is_ascii_digit() || c.is_lowercase() || c.is_uppercase();
    let continues_word = before.ends_with(|c| is_in_word(c) || matches!(c, '°' | '.' | '\\'));
    let begins_word = after.strip_prefix(['.', '\'']).unwrap_or(after).starts_with(is_in_word);
    if continues_word || begins_word {
        return false;
    }
    let is_before_word = pattern!(r"^ (?:[a-z\d]|[A-Z][a-z])").is_match(after);
    let is_named = pattern!(r"^ (?:and|or|nor|but|only|is|has|was|because|since)\b").is_match(after);
    !matches!(letter, 'A' | 'I') || !is_before_word || is_named
}
