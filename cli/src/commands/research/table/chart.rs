//! Charts the changes in greedy accuracy: one panel per test set, and one bar with its interval per method and training
//! set.

use super::cells::MethodRow;
use crate::answers::results::Mean;

const NAMES_WIDTH: f64 = 150.0;
const PANEL_WIDTH: f64 = 160.0;
/// The part of a panel's width reserved for the number after a bar.
const NUMBER_WIDTH: f64 = 52.0;
const LINE_HEIGHT: f64 = 18.0;

/// The range of changes that a panel spans.
struct ChartScale {
    low: f64,
    high: f64,
}

impl ChartScale {
    /// The smallest range that holds every interval, zero and a gain of one point.
    fn fit(rows: &[MethodRow], panels: usize) -> Self {
        let mut scale = Self { low: 0.0, high: 0.01 };
        for row in rows {
            for change in (0..panels).filter_map(|panel| greedy_change(row, panel)) {
                scale.low = scale.low.min(change.interval[0]);
                scale.high = scale.high.max(change.interval[1]);
            }
        }
        scale
    }

    /// The horizontal position of a change in a panel.
    fn x(&self, panel: usize, change: f64) -> f64 {
        let left = NAMES_WIDTH + PANEL_WIDTH * panel as f64;
        left + (change - self.low) / (self.high - self.low) * (PANEL_WIDTH - NUMBER_WIDTH)
    }
}

fn greedy_change(row: &MethodRow, column: usize) -> Option<Mean> {
    row.cells.get(column)?.change.get("greedy").copied()
}

/// Draws the chart as an SVG file. All panels have one scale.
pub(super) fn draw_svg(tests: &[&str], rows: &[MethodRow]) -> String {
    let scale = ChartScale::fit(rows, tests.len());
    let mut y = LINE_HEIGHT;
    let mut out = draw_text(8.0, y, "", "Greedy accuracy: points against the start model, with 95 % intervals");
    for block in rows.chunk_by(|a, b| a.train == b.train) {
        y += 1.8 * LINE_HEIGHT;
        out += &draw_text(8.0, y, r#" font-weight="bold""#, &format!("trained on {}", block[0].train));
        for (panel, test) in tests.iter().enumerate() {
            let zero = scale.x(panel, 0.0);
            let length = LINE_HEIGHT * block.len() as f64;
            out += &draw_text(zero, y, r#" font-weight="bold""#, test);
            out += &format!(r##"<path d="M{zero:.1} {:.1}v{length}" stroke="#888"/>"##, y + 5.0);
        }
        for row in block {
            y += LINE_HEIGHT;
            out += &draw_text(16.0, y, "", &row.method);
            for panel in 0..tests.len() {
                if let Some(change) = greedy_change(row, panel) {
                    out += &draw_bar(change, |share| scale.x(panel, share), y);
                }
            }
        }
    }

    let width = NAMES_WIDTH + PANEL_WIDTH * tests.len().max(2) as f64;
    let height = y + LINE_HEIGHT;
    let font = r##"font-family="sans-serif" font-size="12" fill="#222""##;
    let opening = format!(r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height:.0}" {font}>"#);
    let background = r##"<rect width="100%" height="100%" fill="#fff"/>"##;
    format!("{opening}{background}{out}</svg>\n")
}

fn draw_text(x: f64, y: f64, style: &str, content: &str) -> String {
    format!("<text x=\"{x:.1}\" y=\"{y:.1}\"{style}>{content}</text>\n")
}

/// Draws a bar, its interval and its value on the text line at `y`.
fn draw_bar(Mean { mean, interval: [low, high] }: Mean, x: impl Fn(f64) -> f64, y: f64) -> String {
    let stroke = |from: f64, to: f64, colour: &str, width: u8| {
        format!(r#"<path d="M{:.1} {:.1}H{:.1}" stroke="{colour}" stroke-width="{width}"/>"#, x(from), y - 4.0, x(to))
    };
    let number = draw_text(x(high.max(0.0)) + 5.0, y, "", &format!("{:+.1}", 100.0 * mean));
    let colour = if mean < 0.0 { "#dd8f74" } else { "#74a7dd" };
    stroke(0.0, mean, colour, 11) + &stroke(low, high, "#222", 1) + &number
}
