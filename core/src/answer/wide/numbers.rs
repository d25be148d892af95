//! Numbers and times in words.

const ONES: &[&str] = &[
    "zero",
    "one",
    "two",
    "three",
    "four",
    "five",
    "six",
    "seven",
    "eight",
    "nine",
    "ten",
    "eleven",
    "twelve",
    "thirteen",
    "fourteen",
    "fifteen",
    "sixteen",
    "seventeen",
    "eighteen",
    "nineteen",
];
const TENS: &[&str] = &["twenty", "thirty", "forty", "fifty", "sixty", "seventy", "eighty", "ninety"];

/// The answer in digits, if it starts with words for a number: `twenty-four`, `seven cubes`, `two thirds`,
/// `half past three`.
pub(in crate::answer) fn spelt(text: &str) -> Option<String> {
    if text.len() > 80 || !text.starts_with(|c: char| c.is_ascii_alphabetic()) || text.contains(['\\', '$', '=']) {
        return None;
    }
    let lower = text.to_ascii_lowercase();
    let words: Vec<&str> = lower.split(|c: char| c == '-' || c.is_whitespace()).filter(|w| !w.is_empty()).collect();
    if let Some(time) = time(&words) {
        return Some(time);
    }
    if let Some(d) = words.get(1).and_then(|w| denominator(w)) {
        let n = if words[0] == "a" { 1 } else { below_hundred(&words[..1])? };
        return (words.len() == 2).then(|| format!("{n}/{d}"));
    }
    let (n, used) = number(&words)?;
    let rest = &words[used..];
    let simple = rest.iter().all(|w| w.bytes().all(|b| b.is_ascii_alphabetic()));
    let joined = rest.first().is_some_and(|w| matches!(*w, "and" | "or" | "to" | "of"));
    (simple && !joined).then(|| if rest.is_empty() { n.to_string() } else { format!("{n} {}", rest.join(" ")) })
}

/// The number that the words start with, and how many words it takes.
fn number(words: &[&str]) -> Option<(u64, usize)> {
    let mut total: u64 = 0;
    let mut current: Option<u64> = None;
    let mut used: usize = 0;
    for (i, word) in words.iter().enumerate() {
        let next = match (*word, current) {
            ("hundred", Some(n @ 1..=99)) => Some(n * 100),
            ("thousand", Some(n @ 1..=999)) if total.is_multiple_of(1_000_000) => {
                total += n * 1_000;
                Some(0)
            }
            ("million", Some(n @ 1..=999)) if total == 0 => {
                total += n * 1_000_000;
                Some(0)
            }
            ("and", Some(n))
                if n % 100 == 0
                    && (n > 0 || total > 0)
                    && words.get(i + 1).is_some_and(|w| word_value(w).is_some()) =>
            {
                Some(n)
            }
            (w, c) => match (word_value(w), c) {
                (Some(n), None | Some(0)) if c.is_none() || total > 0 => Some(n),
                (Some(n @ 1..=9), Some(t)) if t % 10 == 0 && t % 100 >= 20 => Some(t + n),
                (Some(n @ 1..=99), Some(t)) if t % 100 == 0 && t > 0 => Some(t + n),
                _ => None,
            },
        };
        let Some(n) = next else { break };
        current = Some(n);
        used = i + 1;
    }
    current.map(|n| (total + n, used))
}

fn word_value(word: &str) -> Option<u64> {
    let one = ONES.iter().position(|x| *x == word).map(|i| i as u64);
    one.or_else(|| TENS.iter().position(|x| *x == word).map(|i| 20 + 10 * i as u64))
}

fn below_hundred(words: &[&str]) -> Option<u64> {
    number(words).filter(|(n, used)| *n < 100 && *used == words.len()).map(|(n, _)| n)
}

fn denominator(w: &str) -> Option<u64> {
    Some(match w.strip_suffix('s').unwrap_or(w) {
        "half" | "halve" => 2,
        "third" => 3,
        "quarter" | "fourth" => 4,
        "fifth" => 5,
        "sixth" => 6,
        "seventh" => 7,
        "eighth" => 8,
        "ninth" => 9,
        "tenth" => 10,
        _ => return None,
    })
}

/// `half past three`, `quarter to four`, `ten past six`, `three o'clock`.
fn time(words: &[&str]) -> Option<String> {
    if let [hour, "o'clock"] = words {
        return Some(format!("{}:00", below_hundred(&[hour])?));
    }
    let words = words.strip_prefix(&["a"]).unwrap_or(words);
    let (minutes, rest) = words.split_at(words.iter().position(|w| matches!(*w, "past" | "to"))?);
    let minutes = match minutes {
        ["half"] => 30,
        ["quarter"] => 15,
        [n @ .., "minutes"] | n => below_hundred(n)?,
    };
    let [direction, hour] = rest else { return None };
    let hour = below_hundred(&[hour]).filter(|h| (1..=12).contains(h))?;
    match *direction {
        "past" if minutes < 60 => Some(format!("{hour}:{minutes:02}")),
        // `three to four` may be a ratio or a range.
        "to" if words.first().is_some_and(|w| matches!(*w, "quarter" | "half")) => {
            Some(format!("{}:{:02}", if hour == 1 { 12 } else { hour - 1 }, 60 - minutes))
        }
        _ => None,
    }
}
