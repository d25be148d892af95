//! A source file whose mutants are branches.

use super::{Mutant, Position};
use anyhow::Result;
use std::collections::HashMap;
use std::ops::Range;
use syn::spanned::Spanned;
use syn::visit::{Visit, visit_expr_binary, visit_expr_match, visit_expr_unary};

/// A mutant in the text that was written.
pub struct Branch {
    pub number: usize,
    /// Bytes of the new text.
    pub text: Range<usize>,
}

/// What is put before and after a part of the original.
struct Wrap {
    number: usize,
    part: Range<usize>,
    before: String,
    after: String,
}

/// `text` with a branch for each of `numbers`; mutants of kinds that have no branch, or whose code a macro hides, are
/// left out.
pub fn branched(text: &str, mutants: &[Mutant], numbers: &[usize]) -> Result<(String, Vec<Branch>)> {
    let mut index = SourceIndex { lines: lines(text), text, expressions: HashMap::new(), arms: HashMap::new() };
    index.visit_file(&syn::parse_file(text)?);
    let mut wraps: Vec<Wrap> = numbers.iter().filter_map(|&n| index.wrap(n, &mutants[n])).collect();
    wraps.sort_by_key(|w| (w.part.start, std::cmp::Reverse(w.part.end)));

    let mut out = String::with_capacity(2 * text.len());
    let mut at = 0;
    let mut branches = Vec::new();
    // Those that are open, the innermost last, each with its start in `out`.
    let mut open: Vec<(&Wrap, usize)> = Vec::new();
    let mut close_until = |end: usize, open: &mut Vec<(&Wrap, usize)>, out: &mut String, at: &mut usize| {
        while let Some((wrap, start)) = open.pop_if(|(wrap, _)| wrap.part.end <= end) {
            out.push_str(&text[*at..wrap.part.end]);
            *at = wrap.part.end;
            out.push_str(&wrap.after);
            branches.push(Branch { number: wrap.number, text: start..out.len() });
        }
    };
    for wrap in &wraps {
        close_until(wrap.part.start, &mut open, &mut out, &mut at);
        out.push_str(&text[at..wrap.part.start]);
        at = wrap.part.start;
        open.push((wrap, out.len()));
        out.push_str(&wrap.before);
    }
    close_until(text.len(), &mut open, &mut out, &mut at);
    out.push_str(&text[at..]);
    Ok((out, branches))
}

/// Byte at which each line starts.
fn lines(text: &str) -> Vec<usize> {
    std::iter::once(0).chain(text.match_indices('\n').map(|(i, _)| i + 1)).collect()
}

/// Where the expressions are that a mutant's operator belongs to, and the guards of match arms.
struct SourceIndex<'a> {
    text: &'a str,
    lines: Vec<usize>,
    /// By the start of the operator.
    expressions: HashMap<usize, Range<usize>>,
    /// Arms that a match can do without, by their start: the end of its pattern, and its guard.
    arms: HashMap<usize, (usize, Option<Range<usize>>)>,
}

impl SourceIndex<'_> {
    fn offset(&self, position: Position) -> usize {
        let start = self.lines[position.line - 1];
        let line = &self.text[start..];
        start + line.char_indices().nth(position.column - 1).map_or(line.len(), |(i, _)| i)
    }

    fn range(&self, of: &impl Spanned) -> Range<usize> {
        let offset_of = |at: proc_macro2::LineColumn| self.offset(Position { line: at.line, column: at.column + 1 });
        offset_of(of.span().start())..offset_of(of.span().end())
    }

    fn wrap(&self, number: usize, mutant: &Mutant) -> Option<Wrap> {
        let span = self.offset(mutant.span.start)..self.offset(mutant.span.end);
        let on = format!("crate::mutant_is_on({number})");
        let other = &mutant.replacement;
        // The original comes first, so that types that differ are blamed on the change and not on a mutant inside the
        // original.
        let either = |part, changed: &str| (part, format!("(if !{on} {{ "), format!(" }} else {{ {changed} }})"));
        let (part, before, after) = match mutant.genre.as_str() {
            // Two branches cannot return two types.
            "FnValue" if mutant.name.contains(" -> impl ") => return None,
            "FnValue" => (span.start..span.start, format!("if {on} {{ return {other}; }} "), String::new()),
            "BinaryOperator" | "UnaryOperator" => {
                let whole = self.expressions.get(&span.start)?.clone();
                let changed =
                    format!("{}{other}{}", &self.text[whole.start..span.start], &self.text[span.end..whole.end]);
                either(whole, &changed)
            }
            "MatchArmGuard" => either(span, other),
            "MatchArm" => match self.arms.get(&span.start)? {
                (_, Some(guard)) => (guard.clone(), format!("!{on} && ("), ")".into()),
                (end, None) => (*end..*end, format!(" if !{on} "), String::new()),
            },
            _ => return None,
        };
        Some(Wrap { number, part, before, after })
    }
}

/// Whether it is a `let` or a chain with one.
/// A branch around it would hide its names, and the mutants that use them would be blamed.
fn binds(e: &syn::Expr) -> bool {
    matches!(e, syn::Expr::Let(_)) || matches!(e, syn::Expr::Binary(chain) if binds(&chain.left) || binds(&chain.right))
}

impl<'ast> Visit<'ast> for SourceIndex<'_> {
    fn visit_expr_binary(&mut self, e: &'ast syn::ExprBinary) {
        if !binds(&e.left) && !binds(&e.right) {
            self.expressions.insert(self.range(&e.op).start, self.range(e));
        }
        visit_expr_binary(self, e);
    }

    fn visit_expr_unary(&mut self, e: &'ast syn::ExprUnary) {
        self.expressions.insert(self.range(&e.op).start, self.range(e));
        visit_expr_unary(self, e);
    }

    fn visit_expr_match(&mut self, e: &'ast syn::ExprMatch) {
        let has_rest = e.arms.iter().any(|arm| matches!(arm.pat, syn::Pat::Wild(_)) && arm.guard.is_none());
        for arm in e.arms.iter().filter(|arm| has_rest || arm.guard.is_some()) {
            let guard = arm.guard.as_ref().map(|(_, guard)| self.range(guard));
            self.arms.insert(self.range(arm).start, (self.range(&arm.pat).end, guard));
        }
        visit_expr_match(self, e);
    }
}
