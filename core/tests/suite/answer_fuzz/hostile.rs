//! Generates adversarial answers: symbols, commands and words in any order, deep nesting, and randomly corrupted
//! answers.

use super::{below, pick};
use rand_chacha::ChaCha8Rng;

/// The fragments that answers are built from.
const ATOMS: &[&str] = &[
    "1",
    "2",
    "10",
    "0",
    "3.5",
    "1,000",
    "007",
    ".5",
    "1e9",
    "x",
    "y",
    "n",
    "e",
    "i",
    "a",
    "AB",
    "pi",
    "\\pi",
    "\\theta",
    "+",
    "-",
    "\\pm",
    "*",
    "\\cdot ",
    "/",
    "^",
    "_",
    "!",
    "%",
    "=",
    "<",
    ">",
    "\\le ",
    "\\ne ",
    "\\in ",
    "\\approx ",
    "\\equiv ",
    "(",
    ")",
    "[",
    "]",
    "{",
    "}",
    "\\{",
    "\\}",
    "|",
    ":",
    ";",
    ",",
    " ",
    ".",
    "...",
    "\\ldots",
    "&",
    "\\\\",
    "$",
    "'",
    "\"",
    "~",
    "\\frac",
    "\\sqrt",
    "\\text{",
    "\\textbf{",
    "\\mathrm{",
    "\\overline{",
    "\\dot",
    "\\boxed{",
    "\\cup ",
    "\\cap ",
    "\\setminus ",
    "\\infty",
    "\\emptyset",
    "\\mathbb{R}",
    "^\\circ",
    "°",
    "\\log",
    "\\ln ",
    "\\sin",
    "\\tan^{-1}",
    "\\binom",
    "\\begin{pmatrix}",
    "\\end{pmatrix}",
    "\\left(",
    "\\right)",
    "\\color{",
    "cm",
    " km/h",
    "and",
    " or ",
    " to ",
    "million",
    "half past ",
    " AM",
    "Option ",
    "the answer is ",
    "more",
    "apples",
    "no solution",
    "all real numbers",
    "厘米",
    "万",
    "答案",
    "选",
    "，",
    "½",
    "²",
    "√",
    "π",
    "∪",
    "≤",
    "–",
    "\u{202e}",
    "🙂",
    "\\",
    "\u{0}",
];

/// An adversarial answer: a sequence of atoms, a deeply nested one, or a mutation of `before`.
pub fn hostile(rng: &mut ChaCha8Rng, before: &str) -> String {
    match below(rng, 10) {
        0 => nested(rng),
        1 | 2 => mutated(rng, before),
        3 => pick(rng, ATOMS).repeat(1 + below(rng, 300)),
        _ => (0..below(rng, 24)).map(|_| pick(rng, ATOMS)).collect(),
    }
}

fn nested(rng: &mut ChaCha8Rng) -> String {
    const NESTS: &[(&str, &str)] = &[
        ("(", ")"),
        ("{", "}"),
        ("\\{", "\\}"),
        ("[", ")"),
        ("|", "|"),
        ("2^{", "}"),
        ("2^{x+", "}"),
        ("x^{x+", "}"),
        ("(2^x)^{", "}"),
        ("e^{x\\ln ", "}"),
        ("\\sqrt{x+", "}"),
        ("\\sqrt[3]{", "}"),
        ("\\frac{1}{x+", "}"),
        ("\\sin(x+", ")"),
        ("\\ln(x+", ")"),
        ("(1,", ",2)"),
        ("\\{1,", "\\}"),
        ("x=(", ")"),
        ("x<(", ")"),
        ("(0,1)\\cup(", ")"),
        ("\\{x\\mid x>", "\\}"),
        ("\\begin{pmatrix}", "&1\\end{pmatrix}"),
        ("\\text{", "}"),
        ("1:(", ")"),
        ("-", "!"),
    ];
    let (open, close) = NESTS[below(rng, NESTS.len())];
    let most = if below(rng, 4) == 0 { 300 } else { 30 };
    let n = 1 + below(rng, most);
    let core = pick(rng, ATOMS);
    format!("{}{core}{}", open.repeat(n), close.repeat(n))
}

fn mutated(rng: &mut ChaCha8Rng, before: &str) -> String {
    let mut chars: Vec<char> = before.chars().collect();
    for _ in 0..1 + below(rng, 3) {
        let at = below(rng, chars.len() + 1);
        match below(rng, 3) {
            0 if at < chars.len() => drop(chars.remove(at)),
            1 => drop(chars.splice(at..at, pick(rng, ATOMS).chars())),
            _ if at < chars.len() => chars.truncate(at),
            _ => {}
        }
    }
    chars.into_iter().collect()
}
