//! Answers made of words: option letters, products of letters, yes and no, and plain text.

use super::super::lex::{Token, TokenKind};
use super::super::parse::is_function;
use super::{Reading, is_comma, number_or_infinity, text_key, unwrap};

/// Returns the letter of an option such as `(B) 12`, `B. 12`, `B: 12`, `Option B` or `选B`.
/// A bare letter must be a capital, and no operator may follow.
pub(in crate::answer) fn choice(tokens: &[Token]) -> Option<String> {
    let tokens = unwrap(tokens);
    let (tokens, named) = match tokens {
        [w, rest @ ..] if !rest.is_empty() && is_option_word(w) => (rest, true),
        _ => (tokens, false),
    };
    let (tokens, named) = match tokens {
        [rest @ .., w] if !rest.is_empty() && w.word().is_some_and(|w| matches!(w, "选项" | "项")) => (rest, true),
        _ => (tokens, named),
    };
    if let [one] = tokens
        && let Some(w) = one.word()
    {
        let letter = w
            .strip_prefix("选项")
            .or_else(|| w.strip_prefix('选'))
            .or_else(|| w.strip_suffix("选项"))
            .or_else(|| w.strip_suffix('项'));
        return letter.and_then(option_letter).or_else(|| option_letter(w).filter(|_| named));
    }
    let opened = tokens.first()?.is('(');
    let tokens = &tokens[usize::from(opened)..];
    let word = tokens.first()?.word()?;
    let letter = if named { option_letter(&word.to_uppercase())? } else { option_letter(word)? };
    let (mark, rest) = tokens.get(1..)?.split_first()?;
    let content = match rest {
        [colon, rest @ ..] if opened && (colon.is(':') || colon.is('.')) => rest,
        _ => rest,
    };
    let is_marked = match &mark.kind {
        TokenKind::Sym(')') => true,
        TokenKind::Sym('.' | ':') if !opened => content.first().is_none_or(|t| t.space || t.text),
        _ => false,
    };
    let goes_on = content.first().is_some_and(|t| match &t.kind {
        TokenKind::Sym(c) => !matches!(c, '$' | '"' | '-' | '{' | '.') || (*c == '-' && !t.space),
        TokenKind::Cmd(c) => matches!(c.as_str(), "cup" | "cap" | "times" | "cdot" | "in" | "to" | "land" | "lor"),
        TokenKind::Word(w) => matches!(w.to_ascii_lowercase().as_str(), "and" | "or" | "to"),
        TokenKind::Num(_) => false,
    });
    // `(A)B` is a product, `(A) 12` an option.
    let apart = content.first().is_none_or(|t| t.space || t.text || !opened || mark.text);
    (is_marked && !goes_on && apart && (named || !content.is_empty() || opened || !mark.is(':'))).then_some(letter)
}

fn is_option_word(t: &Token) -> bool {
    t.word().is_some_and(|w| {
        matches!(w.to_lowercase().as_str(), "option" | "choice" | "answer" | "选" | "选择" | "选项" | "答案")
    })
}

fn option_letter(w: &str) -> Option<String> {
    let mut letters = w.chars();
    match (letters.next(), letters.next()) {
        (Some(c @ 'A'..='Z'), None) => Some(c.to_ascii_lowercase().to_string()),
        _ => None,
    }
}

/// Strips a trailing qualifier on the variables: `(k\in\mathbb{Z})`, `, k \in \mathbb{Z}`, `\text{ for any } c`.
pub(super) fn without_qualifier(tokens: &[Token]) -> &[Token] {
    let is = |t: &Token, words: &[&str]| t.word().is_some_and(|w| words.contains(&w.to_ascii_lowercase().as_str()));
    let integers = |t: &[Token]| {
        matches!(t, [k, member, set @ ..]
            if k.is_letter() && member.cmd() == Some("in") && set.first().and_then(Token::cmd) == Some("mathbb"))
    };
    let tokens = match tokens {
        [rest @ .., only] if !rest.is_empty() && is(only, &["only"]) => rest,
        _ => tokens,
    };
    for i in 1..tokens.len() {
        let (before, rest) = tokens.split_at(i);
        let inner = match rest {
            [open, inner @ .., close] if open.is('(') && close.is(')') => inner,
            [comma, inner @ ..] if is_comma(comma) => inner,
            _ => rest,
        };
        let inner = match inner {
            [w, rest @ ..] if is(w, &["where", "with", "for"]) => rest,
            _ => inner,
        };
        let has_domain = rest.len() > inner.len() && integers(inner);
        let whatever =
            matches!(rest, [f, w, ..] if is(f, &["for", "where"]) && is(w, &["any", "all", "some", "every", "each"]));
        let integer = rest.len() > inner.len()
            && matches!(inner, [k, w, .., last] if k.is_letter() && is(w, &["is", "an", "any"]) && is(last, &["integer", "constant"]));
        if has_domain || whatever || integer {
            let comma = before.last().is_some_and(is_comma);
            return &before[..before.len() - usize::from(comma)];
        }
    }
    tokens
}

/// The key of a phrase with a mathematical meaning ("no solution"), or of yes or no followed by an explanation.
pub(super) fn phrase(tokens: &[Token]) -> Option<String> {
    let tokens = match tokens {
        [rest @ .., stop] if stop.is('.') => rest,
        _ => tokens,
    };
    if let [first, comma, rest @ ..] = tokens
        && let Some(w) = first.word().map(str::to_lowercase)
        && matches!(w.as_str(), "yes" | "no")
        && is_comma(comma)
        && rest.first().is_some_and(|t| t.word().is_some())
    {
        return Some(text_key(&w));
    }
    if tokens.len() > 8 {
        return None;
    }
    let words: Option<Vec<String>> = tokens.iter().map(|t| t.word().map(str::to_lowercase)).collect();
    let canonical = match words?.join(" ").as_str() {
        "no solution"
        | "no solutions"
        | "no real solution"
        | "no real solutions"
        | "there is no solution"
        | "there are no solutions"
        | "empty set"
        | "the empty set"
        | "has no solution"
        | "无解"
        | "空集" => "{}",
        "dne" | "does not exist" | "不存在" => "t:doesnotexist",
        "all real numbers"
        | "all reals"
        | "all real"
        | "any real number"
        | "the set of all real numbers"
        | "real numbers"
        | "every real number"
        | "all real numbers x"
        | "全体实数" => "(-inf;inf)",
        "noon" => "clock:12:00pm",
        "midnight" => "clock:12:00am",
        "positive infinity" => "inf",
        "negative infinity" | "minus infinity" => "-inf",
        _ => return None,
    };
    Some(canonical.to_owned())
}

/// Letters only, bare or in one pair of brackets: an option letter, a product such as AB, or text.
pub(super) fn key(tokens: &[Token], r: Reading<'_>) -> Option<Option<String>> {
    let inner = match tokens {
        [a, inner @ .., b] if (a.is('(') && b.is(')')) || (a.is('[') && b.is(']')) => unwrap(inner),
        _ => tokens,
    };
    let inner = match inner {
        [name, rest @ ..] if name.cmd() == Some("triangle") && rest.iter().all(|t| t.word().is_some()) => rest,
        _ => inner,
    };
    let all: Option<Vec<&str>> = inner.iter().map(Token::word).collect();
    let all = all.filter(|w| !w.is_empty())?;
    if all.iter().any(|w| matches!(*w, "pi" | "inf" | "infinity" | "Infinity" | "sqrt") || is_function(w)) {
        return None;
    }
    // Space-separated letters are a product (`x y`); space-separated words are a sentence.
    let word: String = all.concat();
    let mut letters = word.chars();
    if let (Some(c), None) = (letters.next(), letters.next())
        && c.is_ascii()
    {
        return Some(Some(c.to_ascii_lowercase().to_string()));
    }
    if let [from, to, until] = all.as_slice()
        && matches!(*to, "to" | "至" | "到")
    {
        return Some(Some(text_key(&format!("{}-{}", from.to_lowercase(), until.to_lowercase()))));
    }
    if is_product(&word) {
        return Some(number_or_infinity(inner, r));
    }
    Some(Some(sentence(&all)))
}

/// The key of a sentence, without leading articles or a lead-in such as "the colour is".
fn sentence(words: &[&str]) -> String {
    let lower: Vec<String> = words.iter().map(|w| w.to_lowercase()).collect();
    let article = |w: &String| matches!(w.as_str(), "a" | "an" | "the");
    let mut rest = lower.as_slice();
    if rest.first().is_some_and(|w| matches!(w.as_str(), "the" | "it" | "its"))
        && let Some(at) = rest.iter().take(5).position(|w| matches!(w.as_str(), "is" | "are" | "was" | "were"))
        && at + 1 < rest.len()
        && rest[at + 1] != "not"
    {
        rest = &rest[at + 1..];
    }
    while rest.len() > 1 && article(&rest[0]) {
        rest = &rest[1..];
    }
    text_key(&rest.concat())
}

/// Strips a lead-in such as "the answer is", "answer:" or "therefore".
pub(in crate::answer) fn spoken(tokens: &[Token]) -> &[Token] {
    let mut rest = tokens;
    let word = |t: &Token| t.word().map(str::to_lowercase);
    while let Some(first) = rest.first().and_then(word) {
        let skip = match first.as_str() {
            "thus" | "therefore" | "hence" | "so" | "answer" | "ans" | "approximately" | "approx" | "about"
            | "roughly" | "答案" | "答案是" | "答案为" | "约" | "大约" => 1,
            "the" | "final" | "correct" | "my" | "our" | "its" => {
                let known = |t: &Token| {
                    word(t).is_some_and(|w| {
                        matches!(
                            w.as_str(),
                            "final"
                                | "correct"
                                | "answer"
                                | "option"
                                | "choice"
                                | "value"
                                | "result"
                                | "total"
                                | "solution"
                        )
                    })
                };
                let more = rest[1..].iter().take_while(|t| known(t)).count();
                if more == 0 { return rest } else { 1 + more }
            }
            _ => return rest,
        };
        let mut after = &rest[skip.min(rest.len())..];
        let verb = after
            .first()
            .is_some_and(|t| word(t).is_some_and(|w| matches!(w.as_str(), "is" | "are" | "equals" | "be")));
        let sign = after.first().is_some_and(|t| t.is(':') || t.is(','));
        after = &after[usize::from(verb || sign)..];
        if verb && after.first().is_some_and(|t| t.is(':')) {
            after = &after[1..];
        }
        let needs_verb =
            matches!(first.as_str(), "the" | "final" | "correct" | "my" | "our" | "its" | "answer" | "ans" | "so");
        if after.is_empty() || (needs_verb && !verb && !sign) {
            return rest;
        }
        rest = after;
    }
    rest
}

/// Whether two or three letters are more likely points or variables than a word: they have no vowels, or come from the
/// start of the alphabet.
fn is_product(word: &str) -> bool {
    let all = |f: &dyn Fn(char) -> bool| word.chars().all(f);
    let lower = word.to_ascii_lowercase();
    let mut letters: Vec<char> = lower.chars().collect();
    letters.sort_unstable();
    letters.dedup();
    let distinct = letters.len() == word.len();
    let no_vowel = |but: &str| !letters.iter().any(|c| "aeiou".contains(*c) && !but.contains(*c));
    let clock = matches!(lower.as_str(), "am" | "pm");
    let small = || no_vowel("") || all(&|c| ('a'..='d').contains(&c));
    let capital = || no_vowel("a") || all(&|c| ('A'..='H').contains(&c));
    (2..=3).contains(&word.len())
        && distinct
        && !clock
        && ((all(&|c| c.is_ascii_lowercase()) && small()) || (all(&|c| c.is_ascii_uppercase()) && capital()))
}
