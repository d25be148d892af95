//! Literals: plain numbers, mixed numbers, repeating decimals.

use super::super::expr::{Expr, number};
use super::super::lex::{Token, TokenKind};
use super::Parser;

impl Parser {
    /// A literal, a repeating decimal (`0.1\overline{6}`, `0.\dot{3}`, `0.333…`), or a mixed number (`3 1/4`,
    /// `3\frac{1}{4}`).
    pub(super) fn after_number(&mut self, n: &str) -> Option<Expr> {
        if n.contains('.') {
            if matches!(self.cmd(), Some("overline" | "bar" | "dot")) {
                return self.marked_period(n);
            }
            if n.ends_with('.') && self.sym('(') && !self.peek()?.space {
                return self.bracketed_period(n);
            }
            if self.eat_ellipsis() {
                return continued(n);
            }
        }
        let e = number(n)?;
        if !n.bytes().all(|b| b.is_ascii_digit()) {
            return Some(e);
        }
        let start = self.at;
        match self.proper_fraction() {
            Some(part) => Some(Expr::Sum(vec![e, part])),
            None => {
                self.at = start;
                Some(e)
            }
        }
    }

    /// Consumes a command and returns its argument: digits in braces, or a single digit.
    fn digits_of_command(&mut self) -> Option<String> {
        self.at += 1;
        if !self.sym('{') {
            return self.first_digit();
        }
        self.at += 1;
        let digits = self.digits()?;
        self.eat('}').then_some(digits)
    }

    fn digits(&mut self) -> Option<String> {
        let Some(Token { kind: TokenKind::Num(n), .. }) = self.peek() else { return None };
        let n = n.clone();
        self.at += 1;
        n.bytes().all(|b| b.is_ascii_digit()).then_some(n)
    }

    /// `\overline{09}`, or dots over the first and the last digit: `\dot{1}4285\dot{7}`.
    fn marked_period(&mut self, head: &str) -> Option<Expr> {
        let dots = self.cmd() == Some("dot");
        let mut period = self.digits_of_command()?;
        if dots {
            let start = self.at;
            let is_number = matches!(self.peek(), Some(Token { kind: TokenKind::Num(_), .. }));
            let middle = if is_number { self.digits() } else { Some(String::new()) };
            if self.cmd() == Some("dot") {
                period.push_str(&middle?);
                period.push_str(&self.digits_of_command()?);
            } else {
                self.at = start;
            }
        }
        repeating(head, &period)
    }

    /// `0.(3)`.
    fn bracketed_period(&mut self, head: &str) -> Option<Expr> {
        self.at += 1;
        let period = self.digits()?;
        self.eat(')').then_some(())?;
        repeating(head, &period)
    }

    fn eat_ellipsis(&mut self) -> bool {
        if self.eat_cmd(&["ldots", "dots", "cdots", "dotsc", "dotsb"]) {
            return true;
        }
        let dots = (0..3).all(|k| self.tokens.get(self.at + k).is_some_and(|t| t.is('.')));
        self.at += if dots { 3 } else { 0 };
        dots
    }

    /// Parses the fraction of a mixed number, ` 1/4` after a space or `\frac{1}{4}`.
    /// It must have only digits and be below 1.
    fn proper_fraction(&mut self) -> Option<Expr> {
        let slash = matches!(self.peek(), Some(Token { kind: TokenKind::Num(_), space: true, .. }));
        let (n, d) = if slash {
            let n = self.digits()?;
            self.eat('/').then_some(())?;
            (n, self.digits()?)
        } else if self.eat_cmd(&["frac"]) {
            (self.whole_argument()?, self.whole_argument()?)
        } else {
            return None;
        };
        let small = n.parse::<u64>().ok()?;
        let large = d.parse::<u64>().ok()?;
        (small < large).then_some(())?;
        Some(Expr::quotient(number(&n)?, number(&d)?))
    }

    fn whole_argument(&mut self) -> Option<String> {
        if self.eat('{') {
            let n = self.digits()?;
            return self.eat('}').then_some(n);
        }
        self.first_digit()
    }

    pub(super) fn whole(&mut self) -> Option<String> {
        self.digits()
    }

    /// `\frac12` takes one digit at a time.
    pub(super) fn first_digit(&mut self) -> Option<String> {
        let Some(Token { kind: TokenKind::Num(n), .. }) = self.tokens.get_mut(self.at) else { return None };
        if n.len() == 1 || !n.bytes().all(|b| b.is_ascii_digit()) {
            return self.digits();
        }
        let first = n.remove(0);
        Some(first.to_string())
    }
}

/// The decimal `head` followed by `period` repeated forever.
fn repeating(head: &str, period: &str) -> Option<Expr> {
    let places = head.split_once('.')?.1.len() as i64;
    if period.is_empty() || period.len() > 60 || places > 60 {
        return None;
    }
    let nines = number(&"9".repeat(period.len()))?;
    let scale = number(&format!("1e-{places}"))?;
    let tail = Expr::Product(vec![(number(period)?, false), (nines, true), (scale, false)]);
    let whole = head.trim_end_matches('.');
    Some(Expr::Sum(vec![number(if whole.is_empty() { "0" } else { whole })?, tail]))
}

/// Parses `0.333…` using the shortest period that ends the digits twice (three times for a single digit); `None` if
/// there is none.
fn continued(n: &str) -> Option<Expr> {
    let (whole, part) = n.split_once('.')?;
    if part.len() > 60 || part.is_empty() {
        return None;
    }
    for len in 1..=part.len() / 2 {
        let period = &part[part.len() - len..];
        let times = part.as_bytes().rchunks(len).take_while(|c| *c == period.as_bytes()).count();
        if times >= if len == 1 { 3 } else { 2 } {
            let head = &part[..part.len() - len * times];
            return repeating(&format!("{whole}.{head}"), period);
        }
    }
    None
}
