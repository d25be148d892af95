//! Tokenises LaTeX or plain text. Drops style, spacing and math delimiters, and interprets nothing.

mod number;
mod tables;
mod token;

use tables::{DROPPED, SPACE, STYLE, TEXT, sign};
pub(super) use token::{Token, TokenKind};

/// Whether the last tokens are `\circ`, `\degree` or `{\circ}`.
pub(super) fn ends_in_degree(tokens: &[Token]) -> bool {
    match tokens {
        [.., sign, last] if last.is('}') => sign.cmd() == Some("circ"),
        _ => tokens.last().is_some_and(|last| matches!(last.cmd(), Some("circ" | "degree"))),
    }
}

/// Tokens of `s`, with braces balanced: stray closing ones are dropped, missing ones added at the end.
pub(super) fn lex(s: &str) -> Vec<Token> {
    let matrix = s.contains("matrix") || s.contains("{array}") || s.contains("{cases}");
    let mut lexer = Lexer {
        chars: s.chars().map(narrow).collect(),
        at: 0,
        space: false,
        out: Vec::new(),
        bracketed: false,
        matrix,
    };
    lexer.run();
    lexer.out
}

/// Converts a full-width digit or letter to ASCII.
fn narrow(c: char) -> char {
    match c {
        '０'..='９' | 'Ａ'..='Ｚ' | 'ａ'..='ｚ' => char::from_u32(c as u32 - 0xFEE0).unwrap_or(c),
        _ => c,
    }
}

struct Lexer {
    chars: Vec<char>,
    at: usize,
    space: bool,
    out: Vec<Token>,
    /// Whether an opening bracket has been seen, after which a comma separates items rather than thousands.
    bracketed: bool,
    /// Whether the input has a matrix, where `\\` ends a row instead of starting a command.
    matrix: bool,
}

impl Lexer {
    fn peek(&self, ahead: usize) -> Option<char> {
        self.chars.get(self.at + ahead).copied()
    }

    fn push(&mut self, kind: TokenKind, text: bool) {
        self.bracketed |= matches!(kind, TokenKind::Sym('(' | '['));
        self.bracketed |= matches!(&kind, TokenKind::Cmd(c) if c == "{");
        self.out.push(Token { kind, space: std::mem::take(&mut self.space), text });
    }

    fn run(&mut self) {
        // For each open brace: whether it is in text mode, and whether it is emitted as a token (a text command's
        // braces are not).
        let mut open: Vec<(bool, bool)> = Vec::new();
        let mut text_next = false;
        while let Some(c) = self.peek(0) {
            let text = open.last().is_some_and(|(text, _)| *text);
            match c {
                '{' => {
                    self.at += 1;
                    open.push((text || text_next, !text_next));
                    if !text_next {
                        self.push(TokenKind::Sym('{'), text);
                    }
                }
                '}' => {
                    self.at += 1;
                    if let Some((text, true)) = open.pop() {
                        self.push(TokenKind::Sym('}'), text);
                    }
                }
                '$' => self.at += 1,
                c if c.is_whitespace() || (c == '~' && text) => {
                    self.space = true;
                    self.at += 1;
                    continue;
                }
                '\\' => {
                    if self.command(text) {
                        text_next = true;
                        continue;
                    }
                }
                c if c.is_ascii_digit() || (c == '.' && self.peek(1).is_some_and(|d| d.is_ascii_digit())) => {
                    self.number(text);
                }
                c => {
                    if let Some(kind) = sign(c) {
                        self.at += 1;
                        self.push(kind, text);
                    } else if c.is_alphabetic() {
                        self.word(text);
                    } else {
                        self.at += 1;
                        self.push(TokenKind::Sym(c), text);
                    }
                }
            }
            text_next = false;
        }
        while let Some((text, shown)) = open.pop() {
            if shown {
                self.push(TokenKind::Sym('}'), text);
            }
        }
    }

    /// Reads a command; true if its argument is text.
    fn command(&mut self, text: bool) -> bool {
        self.at += 1;
        // A doubled backslash before a name is an escaping accident, except in a matrix, where it ends a row.
        if !self.matrix && self.peek(0) == Some('\\') && self.peek(1).is_some_and(char::is_alphabetic) {
            self.at += 1;
        }
        let start = self.at;
        while self.peek(0).is_some_and(|c| c.is_ascii_alphabetic()) {
            self.at += 1;
        }
        if self.at == start && self.at < self.chars.len() {
            self.at += 1;
        }
        let name: String = self.chars[start..self.at].iter().collect();
        match name.as_str() {
            "" | "(" | ")" | "[" | "]" => self.space = true,
            "!" => {}
            n if TEXT.contains(&n) => return true,
            n if STYLE.contains(&n) => {
                // `\right.` and `\left.` are invisible.
                if matches!(n, "left" | "right") && self.peek(0) == Some('.') {
                    self.at += 1;
                }
            }
            n if SPACE.contains(&n) => self.space = true,
            n if DROPPED.contains(&n) => self.skip_group(),
            "mathrm" | "operatorname" => return self.roman(),
            "%" => self.push(TokenKind::Sym('%'), text),
            "dfrac" | "tfrac" | "cfrac" => self.push(TokenKind::Cmd("frac".into()), text),
            "dbinom" | "tbinom" => self.push(TokenKind::Cmd("binom".into()), text),
            "leq" | "leqslant" => self.push(TokenKind::Cmd("le".into()), text),
            "geq" | "geqslant" => self.push(TokenKind::Cmd("ge".into()), text),
            "neq" => self.push(TokenKind::Cmd("ne".into()), text),
            "lt" => self.push(TokenKind::Sym('<'), text),
            "gt" => self.push(TokenKind::Sym('>'), text),
            "varnothing" => self.push(TokenKind::Cmd("emptyset".into()), text),
            "lbrace" => self.push(TokenKind::Cmd("{".into()), text),
            "rbrace" => self.push(TokenKind::Cmd("}".into()), text),
            "lvert" | "rvert" | "vert" | "mid" => self.push(TokenKind::Sym('|'), text),
            "ast" => self.push(TokenKind::Sym('*'), text),
            "colon" => self.push(TokenKind::Sym(':'), text),
            _ => self.push(TokenKind::Cmd(name), text),
        }
        false
    }

    /// `\mathrm{cm}` is text, `\mathrm{e}` and `\mathrm{24}` are not.
    fn roman(&self) -> bool {
        let letters = self.chars[self.at.min(self.chars.len())..]
            .iter()
            .take(40)
            .skip_while(|c| matches!(**c, '{' | '~') || c.is_whitespace());
        let letters: String = letters.take_while(|c| c.is_ascii_alphabetic()).collect();
        // `5\mathrm{N}` is five newtons; `\mathrm{e}` and `\mathrm{d}x` are letters.
        let after_number = matches!(self.out.last(), Some(Token { kind: TokenKind::Num(_) | TokenKind::Sym('}'), .. }));
        let units = if after_number { "mgshlLNVAWJKCT" } else { "" };
        // Temperature scales and compass directions.
        let of_degrees = if ends_in_degree(&self.out) { "CFNSEW" } else { "" };
        letters.len() >= 2 || (letters.len() == 1 && (units.contains(&letters) || of_degrees.contains(&letters)))
    }

    /// Skips a `{…}` group that has no nested braces.
    fn skip_group(&mut self) {
        if self.peek(0) == Some('{') {
            // Lengths and colour names are short, so limit the search for the closing brace.
            self.at += self.chars[self.at..].iter().take(40).position(|c| *c == '}').map_or(0, |n| n + 1);
        }
        self.space = true;
    }

    fn word(&mut self, text: bool) {
        let start = self.at;
        while self.peek(0).is_some_and(|c| c.is_alphabetic() && sign(c).is_none()) {
            self.at += 1;
        }
        let word: String = self.chars[start..self.at].iter().collect();
        self.push(TokenKind::Word(word), text);
    }
}

/// Joins tokens in lower case, without spaces or braces. Used as the key of a non-mathematical answer.
pub(super) fn plain(tokens: &[Token]) -> String {
    let mut out = String::new();
    for t in tokens {
        match &t.kind {
            TokenKind::Num(s) => out.push_str(s),
            TokenKind::Word(s) => out.extend(s.chars().flat_map(char::to_lowercase)),
            TokenKind::Cmd(s) => {
                out.push('\\');
                out.push_str(s);
            }
            TokenKind::Sym('{' | '}') => {}
            TokenKind::Sym(c) => out.push(*c),
        }
    }
    out
}
