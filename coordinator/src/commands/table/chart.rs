//! Charts the changes in greedy accuracy: one panel per test set, and one bar with its interval per method and training
//! set.

use super::cells::MethodRow;
use crate::answers::results::Mean;

const NAMES: f64 = 150.0;
const PANEL: f64 = 160.0;
/// The part of a panel's width reserved for the number after a bar.
const NUMBER: f64 = 52.0;
const LINE: f64 = 18.0;

/// An SVG file. All panels have one scale.
pub(super) fn svg(tests: &[&str], rows: &[MethodRow]) -> String {
    let change = |row: &MethodRow, at: usize| row.cells.get(at)?.change.get("greedy").copied();
    let all = rows.iter().flat_map(|row| (0..tests.len()).filter_map(|at| change(row, at)));
    let (low, high) = all.fold((0.0f64, 0.01f64), |(low, high), m| (low.min(m.interval[0]), high.max(m.interval[1])));
    let x = |at: usize, share: f64| NAMES + PANEL * at as f64 + (share - low) / (high - low) * (PANEL - NUMBER);
    let mut y = LINE;
    let mut out = text(8.0, y, "", "Greedy accuracy: points against the start model, with 95 % intervals");
    for block in rows.chunk_by(|a, b| a.train == b.train) {
        y += 1.8 * LINE;
        out += &text(8.0, y, r#" font-weight="bold""#, &format!("trained on {}", block[0].train));
        for (at, test) in tests.iter().enumerate() {
            let zero = x(at, 0.0);
            let length = LINE * block.len() as f64;
            out += &text(zero, y, r#" font-weight="bold""#, test);
            out += &format!(r##"<path d="M{zero:.1} {:.1}v{length}" stroke="#888"/>"##, y + 5.0);
        }
        for row in block {
            y += LINE;
            out += &text(16.0, y, "", &row.method);
            out.extend((0..tests.len()).filter_map(|at| Some(bar(change(row, at)?, |share| x(at, share), y))));
        }
    }
    let width = NAMES + PANEL * tests.len().max(2) as f64;
    let height = y + LINE;
    format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height:.0}" font-family="sans-serif" font-size="12" fill="#222"><rect width="100%" height="100%" fill="#fff"/>{out}</svg>"##
    ) + "\n"
}

fn text(x: f64, y: f64, style: &str, content: &str) -> String {
    format!("<text x=\"{x:.1}\" y=\"{y:.1}\"{style}>{content}</text>\n")
}

/// Draws a bar, its interval and its value on the text line at `y`.
fn bar(Mean { mean, interval: [low, high] }: Mean, x: impl Fn(f64) -> f64, y: f64) -> String {
    let stroke = |from: f64, to: f64, colour: &str, width: u8| {
        format!(r#"<path d="M{:.1} {:.1}H{:.1}" stroke="{colour}" stroke-width="{width}"/>"#, x(from), y - 4.0, x(to))
    };
    let number = text(x(high.max(0.0)) + 5.0, y, "", &format!("{:+.1}", 100.0 * mean));
    stroke(0.0, mean, if mean < 0.0 { "#dd8f74" } else { "#74a7dd" }, 11) + &stroke(low, high, "#222", 1) + &number
}
