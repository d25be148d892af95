//! The syntax tree of an expression. The `value` module evaluates it.

/// One node. Sums and products are flat, so that a tree is only as deep as its brackets.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Expr {
    /// Decimal digits (without leading zeros) times 10^exponent.
    Num {
        digits: String,
        exponent: i64,
    },
    /// A variable by its full name, subscript included.
    Var(String),
    Pi,
    Euler,
    Neg(Box<Expr>),
    Sum(Vec<Expr>),
    /// Factors, each with a flag that is true for a divisor.
    Product(Vec<(Expr, bool)>),
    Pow(Box<Expr>, Box<Expr>),
    /// The n-th root.
    Root(u32, Box<Expr>),
    Abs(Box<Expr>),
    Factorial(Box<Expr>),
    Binomial(Box<Expr>, Box<Expr>),
    /// `Log(base, argument)`.
    Log(Box<Expr>, Box<Expr>),
    /// A named function of one argument.
    Call(String, Box<Expr>),
}

impl Expr {
    pub fn int(n: u32) -> Self {
        Expr::Num { digits: n.to_string(), exponent: 0 }
    }

    pub fn quotient(n: Expr, d: Expr) -> Self {
        Expr::Product(vec![(n, false), (d, true)])
    }

    /// Whether this node is a root or a power.
    pub fn is_power(&self) -> bool {
        matches!(self, Expr::Root(..) | Expr::Pow(..))
    }

    /// Adds the names of all variables, in order of appearance, each once.
    pub fn variables<'a>(&'a self, into: &mut Vec<&'a str>) {
        match self {
            Expr::Var(v) => {
                if !into.contains(&v.as_str()) {
                    into.push(v);
                }
            }
            Expr::Num { .. } | Expr::Pi | Expr::Euler => {}
            Expr::Neg(a) | Expr::Root(_, a) | Expr::Abs(a) | Expr::Factorial(a) | Expr::Call(_, a) => a.variables(into),
            Expr::Sum(terms) => terms.iter().for_each(|t| t.variables(into)),
            Expr::Product(factors) => factors.iter().for_each(|(f, _)| f.variables(into)),
            Expr::Pow(a, b) | Expr::Binomial(a, b) | Expr::Log(a, b) => {
                a.variables(into);
                b.variables(into);
            }
        }
    }
}

/// Parses a literal such as `007.250e3`; `None` if it has no digit or its exponent is longer than 18 characters.
pub(super) fn number(text: &str) -> Option<Expr> {
    let (mantissa, exponent) = match text.find(['e', 'E']) {
        Some(i) => (&text[..i], text[i + 1..].trim_start_matches('+')),
        None => (text, "0"),
    };
    if exponent.len() > 18 {
        return None;
    }
    let mut exponent: i64 = exponent.parse().ok()?;
    let (whole, part) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    if whole.is_empty() && part.is_empty() {
        return None;
    }
    let part = part.trim_end_matches('0');
    exponent -= part.len() as i64;
    let digits = format!("{whole}{part}");
    let digits = digits.trim_start_matches('0');
    let digits = if digits.is_empty() { "0" } else { digits };
    Some(Expr::Num { digits: digits.to_owned(), exponent })
}
