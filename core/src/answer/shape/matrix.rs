//! Matrices and determinants, with a factor before them.

use super::super::lex::Token;
use super::super::value::Value;
use super::{Reading, closing, element, split, unwrap, value, value_key};

/// `\begin{pmatrix} … \end{pmatrix}`; the kind of bracket does not matter, but a determinant is not a matrix.
pub(super) fn key(tokens: &[Token], r: Reading<'_>) -> Option<String> {
    let begin = tokens.iter().position(|t| t.cmd() == Some("begin"))?;
    let (before, tokens) = tokens.split_at(begin);
    let (before, tokens) = without_brackets(before, tokens);
    let before = match before {
        [head @ .., sign] if sign.is('*') || matches!(sign.cmd(), Some("cdot" | "times")) => head,
        _ => before,
    };
    let factor = match before {
        [] => None,
        [minus] if minus.is('-') => Some(Value::int(-1)),
        _ => Some(value(unwrap(before), r)?.1),
    };
    let [_, open, name, close, body @ .., end, _, _, _] = tokens else { return None };
    if !open.is('{') || !close.is('}') || end.cmd() != Some("end") {
        return None;
    }
    let (tag, body) = match name.word()? {
        "pmatrix" | "bmatrix" | "matrix" | "Bmatrix" | "smallmatrix" => ("M", body),
        "vmatrix" if factor.is_none() => ("V", body),
        "array" if body.first()?.is('{') => ("M", body.get(closing(body)? + 1..)?),
        _ => return None,
    };
    let is_row_end = |t: &Token| t.cmd() == Some("\\");
    let body = if body.last().is_some_and(is_row_end) { &body[..body.len() - 1] } else { body };
    let mut rows = Vec::new();
    for row in split(body, |all, i| is_row_end(&all[i]))? {
        let cells = split(without_spacing(row), |all, i| all[i].is('&'))?;
        rows.push(cells.iter().map(|c| cell(c, factor.as_ref(), r)).collect::<Option<Vec<_>>>()?.join(","));
    }
    Some(format!("{tag}[{}]", rows.join(";")))
}

/// Strips the brackets of `\left( \begin{array} … \end{array} \right)`.
fn without_brackets<'t>(before: &'t [Token], tokens: &'t [Token]) -> (&'t [Token], &'t [Token]) {
    match (before, tokens) {
        ([head @ .., open], [body @ .., close])
            if (open.is('(') && close.is(')')) || (open.is('[') && close.is(']')) =>
        {
            (head, body)
        }
        _ => (before, tokens),
    }
}

/// Strips spacing such as `[4pt]` after a row separator.
fn without_spacing(row: &[Token]) -> &[Token] {
    match row {
        [open, number, unit, close, rest @ ..]
            if open.is('[')
                && close.is(']')
                && number.word().is_none()
                && matches!(unit.word(), Some("pt" | "em" | "ex" | "mm" | "cm" | "in")) =>
        {
            rest
        }
        _ => row,
    }
}

fn cell(tokens: &[Token], factor: Option<&Value>, r: Reading<'_>) -> Option<String> {
    let Some(factor) = factor else { return Some(element(tokens, r)) };
    let (expr, v) = value(tokens, r)?;
    let product = factor.mul(&v);
    value_key(&expr, &product, r)
}
