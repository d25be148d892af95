//! LaTeX commands grouped by how the lexer treats them, and non-ASCII symbols.

use super::token::TokenKind;

/// Commands that only affect style and are ignored.
pub(super) const STYLE: &[&str] = &[
    "displaystyle",
    "textstyle",
    "scriptstyle",
    "limits",
    "tiny",
    "small",
    "normalsize",
    "large",
    "Large",
    "LARGE",
    "huge",
    "Huge",
    "left",
    "right",
    "big",
    "Big",
    "bigg",
    "Bigg",
    "bigl",
    "bigr",
    "Bigl",
    "Bigr",
    "mleft",
    "mright",
    "bf",
    "rm",
    "it",
    "boxed",
    "fbox",
    "mathbf",
    "mathit",
    "mathsf",
    "boldsymbol",
    "bm",
    "underline",
    "emph",
    "mathord",
    "$",
    "pounds",
];
/// Commands whose argument is text.
pub(super) const TEXT: &[&str] =
    &["text", "textbf", "textit", "textrm", "textnormal", "mbox", "hbox", "textsf", "texttt"];
/// Commands that are dropped together with their first argument.
pub(super) const DROPPED: &[&str] = &["hspace", "vspace", "phantom", "hphantom", "color", "textcolor"];
/// Spacing commands.
pub(super) const SPACE: &[&str] =
    &[",", ";", ":", " ", "quad", "qquad", "thinspace", "enspace", "newline", "\n", "\t", ">"];

/// Maps a supported non-ASCII symbol to the equivalent command or character.
pub(super) fn sign(c: char) -> Option<TokenKind> {
    let cmd = |s: &str| Some(TokenKind::Cmd(s.to_owned()));
    match c {
        '−' => Some(TokenKind::Sym('-')),
        '×' => cmd("times"),
        '÷' => cmd("div"),
        'π' => cmd("pi"),
        '≤' | '⩽' => cmd("le"),
        '≥' | '⩾' => cmd("ge"),
        '≠' => cmd("ne"),
        '≈' => cmd("approx"),
        '±' => cmd("pm"),
        '∪' => cmd("cup"),
        '∩' => cmd("cap"),
        '∈' => cmd("in"),
        '∅' => cmd("emptyset"),
        '∠' => cmd("angle"),
        'α' => cmd("alpha"),
        'β' => cmd("beta"),
        'γ' => cmd("gamma"),
        'δ' => cmd("delta"),
        'θ' => cmd("theta"),
        'λ' => cmd("lambda"),
        'μ' => cmd("mu"),
        'ρ' => cmd("rho"),
        'σ' => cmd("sigma"),
        'φ' => cmd("phi"),
        'ω' => cmd("omega"),
        _ => None,
    }
}
