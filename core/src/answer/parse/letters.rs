//! Identifiers: which words are functions, which commands are letters, and when a run of letters is a product.

use super::super::lex::{Token, TokenKind};

/// Functions of one argument.
const FUNCTIONS: &[&str] = &[
    "sin", "cos", "tan", "cot", "sec", "csc", "arcsin", "arccos", "arctan", "sinh", "cosh", "tanh", "exp", "log", "ln",
    "lg",
];
/// Commands that are letters.
const GREEK: &[&str] = &[
    "alpha",
    "beta",
    "gamma",
    "delta",
    "epsilon",
    "varepsilon",
    "zeta",
    "eta",
    "theta",
    "vartheta",
    "iota",
    "kappa",
    "lambda",
    "mu",
    "nu",
    "xi",
    "rho",
    "sigma",
    "tau",
    "phi",
    "varphi",
    "chi",
    "psi",
    "omega",
    "Gamma",
    "Delta",
    "Theta",
    "Lambda",
    "Sigma",
    "Phi",
    "Psi",
    "Omega",
    "ell",
];
/// Common English words, which are not read as products of letters.
const PROSE: &[&str] = &[
    "is", "are", "was", "be", "the", "of", "to", "in", "on", "at", "by", "for", "if", "no", "not", "any", "all", "and",
    "or", "but", "as", "so", "its", "it", "has", "can", "am", "pm", "than", "with", "from", "only", "when", "where",
    "odd", "even", "per", "then", "does", "an", "up", "off", "out", "one", "two", "six", "ten",
];

/// True for names of functions.
pub(in crate::answer) fn is_function(name: &str) -> bool {
    FUNCTIONS.contains(&name)
}

/// True for commands that are letters.
pub(in crate::answer) fn is_greek(name: &str) -> bool {
    GREEK.contains(&name)
}

/// True for words that no formula contains.
fn is_prose(t: &Token, w: &str) -> bool {
    let long = w.chars().count() > 1;
    (t.text && long) || (t.space && long && PROSE.contains(&w.to_ascii_lowercase().as_str())) || !w.is_ascii()
}

/// Splits words of up to three letters into products, except for function names and `pi`. Longer words are one
/// variable. With `wide`, digits directly after a letter are its subscript (`x1` is `x_1`). `None` if the tokens
/// contain prose.
pub(super) fn letters_apart(tokens: &[Token], wide: bool) -> Option<Vec<Token>> {
    let mut out: Vec<Token> = Vec::with_capacity(tokens.len());
    let mut i = 0;
    while let Some(t) = tokens.get(i) {
        i += 1;
        let Some(w) = t.word() else {
            out.push(t.clone());
            continue;
        };
        let named = FUNCTIONS.contains(&w) || matches!(w, "sqrt" | "pi");
        if !named && is_prose(t, w) {
            return None;
        }
        if named || w.chars().count() > 3 {
            out.push(t.clone());
        } else {
            for (k, c) in w.chars().enumerate() {
                out.push(Token { kind: TokenKind::Word(c.to_string()), space: k == 0 && t.space, text: t.text });
            }
        }
        let glued =
            |t: &&Token| matches!(&t.kind, TokenKind::Num(n) if !t.space && n.bytes().all(|b| b.is_ascii_digit()));
        if let Some(digits) = tokens.get(i).filter(glued)
            && !matches!(w, "sqrt" | "pi")
        {
            i += 1;
            match (named, out.last_mut()) {
                // The public graders treat `x1` and `x_1` as different.
                (false, Some(Token { kind: TokenKind::Word(w), .. })) if !wide => {
                    if let TokenKind::Num(n) = &digits.kind {
                        w.push_str(n);
                    }
                }
                (false, _) => {
                    out.push(Token { kind: TokenKind::Sym('_'), space: false, text: false });
                    out.push(digits.clone());
                }
                // `sin2x` is the sine of 2x.
                (true, _) => out.push(digits.clone()),
            }
        }
    }
    Some(out)
}
