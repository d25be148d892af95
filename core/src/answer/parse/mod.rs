//! Parses the tokens of one expression into a syntax tree.
//! Anything that is not clearly an expression is rejected and compared as text.

mod letters;
mod number;
mod primary;

use super::expr::Expr;
use super::lex::{Token, TokenKind};
use super::work::Budget;
pub(super) use letters::{is_function, is_greek};

/// Maximum nesting depth, small enough for any thread's stack in an unoptimised build.
const MAX_DEPTH: u32 = 48;
/// Limit on consecutive suffixes: degree, percent and factorial signs, and exponents.
const MAX_SUFFIXES: usize = 6;

/// Parses all tokens as one expression. `plus_minus` is the sign that `\pm` stands for; `wide` makes `^\circ` π/180
/// inside functions, and `x1` x₁.
pub(super) fn parse(tokens: &[Token], plus_minus: i8, wide: bool, work: &Budget) -> Option<Expr> {
    work.spend(tokens.len())?;
    let tokens = letters::letters_apart(tokens, wide)?;
    let mut p = Parser { tokens, at: 0, depth: 0, plus_minus, degrees: wide, in_function: false, in_absolute: false };
    let e = p.sum()?;
    (p.at == p.tokens.len()).then_some(e)
}

struct Parser {
    tokens: Vec<Token>,
    at: usize,
    depth: u32,
    plus_minus: i8,
    degrees: bool,
    in_function: bool,
    /// Whether the parser is inside `|…|`, so that the next bar is a closing one.
    in_absolute: bool,
}

impl Parser {
    fn peek(&self) -> Option<&Token> {
        self.tokens.get(self.at)
    }

    fn sym(&self, c: char) -> bool {
        self.peek().is_some_and(|t| t.is(c))
    }

    fn cmd(&self) -> Option<&str> {
        self.peek().and_then(Token::cmd)
    }

    fn eat(&mut self, c: char) -> bool {
        let yes = self.sym(c);
        self.at += usize::from(yes);
        yes
    }

    fn eat_cmd(&mut self, names: &[&str]) -> bool {
        let yes = self.cmd().is_some_and(|c| names.contains(&c));
        self.at += usize::from(yes);
        yes
    }

    /// Runs `read` one nesting level deeper; `None` beyond `MAX_DEPTH`.
    fn deeper(&mut self, read: impl FnOnce(&mut Self) -> Option<Expr>) -> Option<Expr> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return None;
        }
        let e = read(self);
        self.depth -= 1;
        e
    }

    /// Consumes a sign and returns +1 or −1. `\pm` and `\mp` follow `plus_minus`.
    fn sign(&mut self) -> Option<i8> {
        if self.eat('+') {
            Some(1)
        } else if self.eat('-') {
            Some(-1)
        } else if self.eat_cmd(&["pm"]) {
            Some(self.plus_minus)
        } else if self.eat_cmd(&["mp"]) {
            Some(-self.plus_minus)
        } else {
            None
        }
    }

    fn sum(&mut self) -> Option<Expr> {
        self.deeper(|p| {
            let first = p.product()?;
            let mut terms = vec![first];
            while let Some(s) = p.sign() {
                let right = p.product()?;
                terms.push(if s < 0 { Expr::Neg(right.into()) } else { right });
            }
            Some(if terms.len() == 1 { terms.swap_remove(0) } else { Expr::Sum(terms) })
        })
    }

    fn product(&mut self) -> Option<Expr> {
        let mut factors = vec![(self.factor()?, false)];
        loop {
            let next = if self.eat('*') || self.eat_cmd(&["times", "cdot"]) {
                (self.factor()?, false)
            } else if self.eat('/') || self.eat_cmd(&["div"]) {
                (self.factor()?, true)
            } else if self.starts_factor() {
                (self.power()?, false)
            } else {
                return Some(if factors.len() == 1 { factors.swap_remove(0).0 } else { Expr::Product(factors) });
            };
            factors.push(next);
        }
    }

    /// Whether the next token starts an implicit multiplication. A number may not follow a letter or another number.
    fn starts_factor(&self) -> bool {
        let Some(t) = self.peek() else { return false };
        match &t.kind {
            TokenKind::Num(_) => {
                self.at > 0 && {
                    let before = &self.tokens[self.at - 1];
                    before.is(')') || before.is('}') || before.cmd() == Some("pi")
                }
            }
            TokenKind::Word(w) => t.is_letter() || is_function(w) || matches!(w.as_str(), "sqrt" | "pi") || !t.space,
            TokenKind::Cmd(c) => {
                matches!(c.as_str(), "frac" | "sqrt" | "pi" | "binom") || is_function(c) || is_greek(c)
            }
            TokenKind::Sym('|') => !self.in_absolute,
            TokenKind::Sym(c) => matches!(c, '(' | '[' | '{'),
        }
    }

    fn factor(&mut self) -> Option<Expr> {
        self.deeper(|p| match p.sign() {
            Some(s) => {
                let e = p.factor()?;
                Some(if s < 0 { Expr::Neg(e.into()) } else { e })
            }
            None => p.power(),
        })
    }

    fn power(&mut self) -> Option<Expr> {
        let base = self.primary()?;
        self.suffix(base)
    }

    /// Degrees, percent, factorial and exponents after a primary.
    fn suffix(&mut self, mut e: Expr) -> Option<Expr> {
        for _ in 0..MAX_SUFFIXES {
            if self.eat('%') {
            } else if self.eat('!') {
                e = Expr::Factorial(e.into());
            } else if self.eat_degree() {
                if self.degrees && self.in_function {
                    let half_turn = Expr::quotient(Expr::Pi, Expr::int(180));
                    e = Expr::Product(vec![(e, false), (half_turn, false)]);
                }
            } else if self.eat('^') {
                let exponent = self.exponent()?;
                e = Expr::Pow(e.into(), exponent.into());
            } else {
                return Some(e);
            }
        }
        None
    }

    fn eat_degree(&mut self) -> bool {
        if self.eat_cmd(&["degree", "circ"]) {
            return true;
        }
        let is_circ = |t: Option<&Token>| t.and_then(Token::cmd).is_some_and(|c| c == "circ");
        let t = |k: usize| self.tokens.get(self.at + k);
        let length = if !self.sym('^') {
            0
        } else if is_circ(t(1)) {
            2
        } else if t(1).is_some_and(|t| t.is('{')) && is_circ(t(2)) && t(3).is_some_and(|t| t.is('}')) {
            4
        } else {
            0
        };
        self.at += length;
        length > 0
    }

    fn starts_degree(&self) -> bool {
        self.sym('^') && self.tokens.get(self.at + 1).is_some_and(|t| t.cmd() == Some("circ"))
    }

    /// Right-associative: 3^2^2 = 3^(2^2).
    fn exponent(&mut self) -> Option<Expr> {
        self.deeper(|p| match p.sign() {
            Some(s) => {
                let e = p.exponent()?;
                Some(if s < 0 { Expr::Neg(e.into()) } else { e })
            }
            None => {
                let base = p.primary()?;
                if p.sym('^') && !p.starts_degree() {
                    p.at += 1;
                    Some(Expr::Pow(base.into(), p.exponent()?.into()))
                } else {
                    Some(base)
                }
            }
        })
    }
}

impl Token {
    /// A word of one letter.
    pub fn is_letter(&self) -> bool {
        self.word().is_some_and(|w| w.chars().count() == 1)
    }

    pub(super) fn is_function(&self) -> bool {
        self.word().or(self.cmd()).is_some_and(is_function)
    }
}
