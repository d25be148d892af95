//! Primary expressions: numbers, variables, functions, roots and brackets.

use super::super::expr::{Expr, number};
use super::super::lex::{Token, TokenKind};
use super::Parser;
use super::letters::{is_function, is_greek};

impl Parser {
    pub(super) fn primary(&mut self) -> Option<Expr> {
        self.deeper(|p| {
            let kind = p.peek()?.kind.clone();
            p.at += 1;
            p.primary_of(kind)
        })
    }

    fn primary_of(&mut self, kind: TokenKind) -> Option<Expr> {
        match kind {
            TokenKind::Num(n) => self.after_number(&n),
            TokenKind::Word(w) => self.named(&w),
            TokenKind::Cmd(c) => match c.as_str() {
                "frac" => Some(Expr::quotient(self.argument()?, self.argument()?)),
                "binom" => Some(Expr::Binomial(self.argument()?.into(), self.argument()?.into())),
                "sqrt" => self.root(),
                "pi" => Some(Expr::Pi),
                c if is_function(c) => self.function(c),
                c if is_greek(c) => self.variable(c),
                _ => None,
            },
            TokenKind::Sym('(') => self.closed(')'),
            TokenKind::Sym('[') => self.closed(']'),
            TokenKind::Sym('{') => self.closed('}'),
            TokenKind::Sym('|') => self.absolute(),
            TokenKind::Sym(_) => None,
        }
    }

    /// Parses up to the closing bracket `end`. Inside brackets, a bar opens a new absolute value: `|x(1-|y|)|`.
    fn closed(&mut self, end: char) -> Option<Expr> {
        let outer = std::mem::replace(&mut self.in_absolute, false);
        let e = self.sum()?;
        self.in_absolute = outer;
        self.eat(end).then_some(e)
    }

    fn absolute(&mut self) -> Option<Expr> {
        let outer = std::mem::replace(&mut self.in_absolute, true);
        let e = self.sum()?;
        self.in_absolute = outer;
        self.eat('|').then(|| Expr::Abs(e.into()))
    }

    /// An argument of a command: a braced group, one digit, one letter or one command.
    fn argument(&mut self) -> Option<Expr> {
        match &self.peek()?.kind {
            TokenKind::Num(_) => {
                let digit = self.first_digit()?;
                number(&digit)
            }
            TokenKind::Sym('{') | TokenKind::Word(_) | TokenKind::Cmd(_) => self.primary(),
            TokenKind::Sym(_) => None,
        }
    }

    fn root(&mut self) -> Option<Expr> {
        let mut order = 2;
        if self.eat('[') {
            let braced = self.eat('{');
            order = self.whole()?.parse().ok().filter(|n| (1..=1000).contains(n))?;
            if braced {
                self.eat('}').then_some(())?;
            }
            self.eat(']').then_some(())?;
        }
        // Accept `\sqrt(3)` for `\sqrt{3}`.
        let of = if self.eat('(') { self.closed(')')? } else { self.argument()? };
        Some(Expr::Root(order, of.into()))
    }

    fn named(&mut self, w: &str) -> Option<Expr> {
        match w {
            "sqrt" if self.eat('(') => Some(Expr::Root(2, self.closed(')')?.into())),
            "pi" => Some(Expr::Pi),
            "e" if !self.sym('_') => Some(Expr::Euler),
            w if is_function(w) => self.function(w),
            w if w.is_ascii() => self.variable(w),
            // Words of other scripts are text.
            _ => None,
        }
    }

    /// A letter with its subscript.
    fn variable(&mut self, name: &str) -> Option<Expr> {
        let mut name = name.to_owned();
        if self.eat('_') {
            name.push('_');
            let braced = self.eat('{');
            let start = name.len();
            while let Some(t) = self.peek() {
                match &t.kind {
                    TokenKind::Num(s) | TokenKind::Word(s) => name.push_str(s),
                    TokenKind::Sym(',') if braced => name.push(','),
                    _ => break,
                }
                self.at += 1;
                if !braced {
                    break;
                }
            }
            if name.len() == start || (braced && !self.eat('}')) {
                return None;
            }
        }
        (!self.sym('\'')).then_some(Expr::Var(name))
    }

    /// `\sin^2 x`, `\sin^{-1} x`, `\log_2 8`, `\ln(x+1)`.
    fn function(&mut self, name: &str) -> Option<Expr> {
        let mut base = None;
        if self.eat('_') {
            base = Some(self.argument()?);
        }
        let mut exponent = None;
        if !self.starts_degree() && self.eat('^') {
            exponent = Some(self.exponent()?);
        }
        let outer = std::mem::replace(&mut self.in_function, true);
        let arg = if self.eat('(') { self.closed(')') } else { self.open_argument() };
        self.in_function = outer;
        let arg = arg?;
        if let Some(Expr::Neg(one)) = &exponent {
            // sin^{-1} is the inverse function. Other negative powers are rejected.
            let inverse = match name {
                "sin" | "cos" | "tan" if **one == Expr::int(1) && base.is_none() => format!("arc{name}"),
                _ => return None,
            };
            return Some(Expr::Call(inverse, arg.into()));
        }
        let e = match (name, base) {
            ("ln", None) => Expr::Log(Expr::Euler.into(), arg.into()),
            ("log" | "lg", None) => Expr::Log(Expr::int(10).into(), arg.into()),
            ("log", Some(b)) => Expr::Log(b.into(), arg.into()),
            (_, None) => Expr::Call(name.to_owned(), arg.into()),
            _ => return None,
        };
        Some(match exponent {
            Some(n) => Expr::Pow(e.into(), n.into()),
            None => e,
        })
    }

    /// Parses a function argument without brackets: the factors up to the next operator or function.
    fn open_argument(&mut self) -> Option<Expr> {
        let mut factors = vec![(self.power()?, false)];
        while self.starts_factor() && !self.peek().is_some_and(Token::is_function) {
            factors.push((self.power()?, false));
        }
        Some(if factors.len() == 1 { factors.swap_remove(0).0 } else { Expr::Product(factors) })
    }
}
