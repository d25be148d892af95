//! Strips the markup around an answer and repairs its LaTeX.

use crate::answer::pattern::pattern;

/// Restores backslashes that were dropped (`frac{1}{2}`) or read as an escape (a form feed and `rac{1}{2}`).
pub(super) fn with_backslashes(answer: &str) -> String {
    let mut text = answer.to_owned();
    for (lost, restored) in [
        (pattern!(r"(?:\x0c|^)(rac\{)|\x0c(rac)"), r"\f$1$2"),
        (pattern!(r"\t(imes|ext(?:bf)?|heta|an|riangle|frac)([^a-z]|$)|^(ext\{)"), r"\t$1$2$3"),
        (pattern!(r"\x08([a-z])"), r"\b$1"),
        (pattern!(r"\x07([a-z])"), r"\a$1"),
        (pattern!(r"\r(ight|ho)\b"), r"\r$1"),
        (pattern!(r"\n(eq)\b"), r"\n$1"),
        (pattern!(r"(\^\{?)(circ)\b"), r"$1\$2"),
        (pattern!(r"([\d})] ?|\b[b-z] )(times|cdot|div|leq|geq|neq)( ?-?\d| [b-z]$)"), r"$1\$2$3"),
        (pattern!(r"(^|[^\\a-z])(left[(\[].*[^\\])(right[)\]])"), r"$1\$2\$3"),
    ] {
        text = lost.replace_all(&text, restored).into_owned();
    }
    let command = pattern!(r"^(?:(?:[dt]?frac|sqrt|text(?:bf)?|math(?:rm|bf)|overline|boxed|binom)\{|sqrt\[|infty.?)$");
    let restore =
        |name: &regex::Captures| format!("{}{}", if command.is_match(&name[0]) { "\\" } else { "" }, &name[0]);
    pattern!(r"\\?[a-zA-Z]+[{\[]?").replace_all(&text, restore).into_owned()
}

/// Strips a code fence, Markdown bold and a leading "The answer is".
pub(in crate::answer) fn unwrapped(answer: &str) -> String {
    let text = pattern!(r"(?s)^```(?:[a-z]*\n)?(.+?)```$").replace(answer, "$1");
    // Asterisks after an operand are powers, not bold: `2**3 + 2**4`.
    let text = pattern!(r"(^|[^\dA-Za-z)}*])\*\*([^*\s][^*]*)\*\*").replace_all(&text, "$1$2");
    let announced = pattern!(
        r"(?s)^(?:(?i:(?:the )?(?:(?:final|correct|best|right) )?(?:answer|option|choice)s?(?: is:?\s| are:?\s|:))|(?:正确|最终)?(?:答案|选项)(?:[是为][:：]?|[:：]))\s*([^\s.].*)"
    );
    announced.replace(text.trim(), "$1").into_owned()
}

/// Returns the visible text, in ASCII where possible, without enclosing quotes and final punctuation.
pub(in crate::answer) fn plain(source: &str) -> String {
    let narrow = |c: char| match c {
        '！'..='～' => char::from_u32(c as u32 - 0xFEE0).unwrap_or(c),
        '。' => '.',
        '–' | '−' | '‐' | '‑' => '-',
        '’' | '‘' | '′' => '\'',
        '“' | '”' | '″' => '"',
        'º' | '˚' => '°',
        '~' | '\u{a0}' | '\u{202f}' | '\u{3000}' => ' ',
        _ => c,
    };
    let mut text: String = source.chars().map(narrow).collect();
    for (markup, shown) in [
        (pattern!(r"\\(?:text(?:bf|it|rm)?|math(?:rm|bf|it)|mbox|boxed)\{([^{}]*)\}"), "$1"),
        (pattern!(r"\^\{\\circ\}|\^\\circ|\\degree"), "°"),
        (pattern!(r"\\(?:left|right)([()\[\]])|\\displaystyle "), "$1"),
        (pattern!(r"^\{([^{}]+)\}$"), "$1"),
        (pattern!(r"\\([%$&])"), "$1"),
        (pattern!(r"(?:\\[,; ]|[ \t])+"), " "),
        // After a number or a variable, the exclamation mark is a factorial.
        (pattern!(r"([A-Za-z]{2}|[^\x00-\x7f])!+[.\s]*$|\.\s*$"), "$1"),
        (pattern!(r#"^(?:\$([^$]+)\$|\\\(([^\\]+)\\\)|"([^"]+?)\.?"|[*_`]+([^*_`]+?)\.?[*_`]+)$"#), "$1$2$3$4"),
    ] {
        text = markup.replace_all(&text, shown).trim().to_owned();
    }
    text
}
