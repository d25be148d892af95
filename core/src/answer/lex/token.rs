//! The tokens that the lexer produces.

/// One token.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::answer) enum TokenKind {
    /// A number literal: digits, decimal point and exponent, with thousands separators removed.
    Num(String),
    /// A run of letters.
    Word(String),
    /// `\name` without the backslash; `\{` is `{`.
    Cmd(String),
    Sym(char),
}

/// A token with its context.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::answer) struct Token {
    pub kind: TokenKind,
    /// Whether whitespace precedes the token.
    pub space: bool,
    /// Whether the token is inside `\text{…}` or a similar command.
    pub text: bool,
}

impl Token {
    pub fn is(&self, c: char) -> bool {
        self.kind == TokenKind::Sym(c)
    }

    pub fn cmd(&self) -> Option<&str> {
        if let TokenKind::Cmd(c) = &self.kind { Some(c) } else { None }
    }

    pub fn word(&self) -> Option<&str> {
        if let TokenKind::Word(w) = &self.kind { Some(w) } else { None }
    }
}
