//! Text that fits the terminal width: a progress bar followed by metrics, and word wrapping.

use console::{Term, measure_text_width, truncate_str};
use quorum_core::progress::{make_style, start_bar};

/// Fallback width if the output is not a terminal or its size is unknown.
const DEFAULT_WIDTH: u16 = 80;

/// Maximum and minimum bar width, in columns.
const MAX_BAR_WIDTH: usize = 28;
const MIN_BAR_WIDTH: usize = 6;

/// Columns of stdout or stderr.
pub(crate) fn terminal_width(terminal: &Term) -> usize {
    usize::from(terminal.size_checked().map_or(DEFAULT_WIDTH, |(_, columns)| columns))
}

/// Renders `head`, a bar at `done` of `all`, and as many leading `parts` as fit in `width` columns.
/// There is no bar if `all` is 0.
pub(super) fn render_bar(head: &str, done: u64, all: u64, parts: &[String], width: usize) -> String {
    let head_width = measure_text_width(head);
    for shown in (0..=parts.len()).rev() {
        let rest: String = parts.iter().take(shown).map(|part| format!("  {part}")).collect();
        let free = width.saturating_sub(head_width + 1 + measure_text_width(&rest));
        if all == 0 && (free > 0 || shown == 0) {
            return truncate_str(&format!("{head}{rest}"), width, "…").into_owned();
        }
        if free >= MIN_BAR_WIDTH {
            return format!("{head} {}{rest}", render_strokes(done, all, free.min(MAX_BAR_WIDTH)));
        }
    }
    truncate_str(head, width, "…").into_owned()
}

fn render_strokes(done: u64, all: u64, width: usize) -> String {
    let (sender, frames) = std::sync::mpsc::sync_channel(1);
    let style = make_style(&format!("{{bar:{width}}}")).progress_chars("━╌");
    let bar = start_bar(move |strokes| _ = sender.try_send(strokes.to_owned())).with_style(style);
    bar.update(|state| {
        state.set_len(all.max(1));
        state.set_pos(done);
    });
    frames.try_recv().unwrap_or_default()
}

/// Wraps `text` at `width` columns without splitting words. Continuation lines are indented.
pub(super) fn wrap_words(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if measure_text_width(line) + measure_text_width(word) < width => {
                line.push(' ');
                line.push_str(word);
            }
            Some(_) => lines.push(format!("    {word}")),
            None => lines.push(word.to_owned()),
        }
    }
    lines
}

/// Like [`wrap_words`], for metrics separated by two spaces. A metric is split only if it is too wide on its own.
pub(super) fn wrap_metrics(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for metric in text.split("  ") {
        match lines.last_mut() {
            Some(line) if measure_text_width(line) + 2 + measure_text_width(metric) <= width => {
                line.extend(["  ", metric]);
            }
            Some(_) => lines.extend(wrap_words(&format!("    {metric}"), width)),
            None => lines.extend(wrap_words(metric, width)),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_gives_way_first_then_the_last_figures_do() {
        let parts = ["reward 0.250", "agreement 0.750", "1 h 12 min left", "10.2k tok/s"].map(str::to_owned);
        let at = |width| render_bar("step 1234/5000", 1234, 5000, &parts, width);
        for width in 1..200 {
            assert!(measure_text_width(&at(width)) <= width, "{width}: {}", at(width));
        }
        assert_eq!(
            at(200),
            format!("step 1234/5000 {}  {}", render_strokes(1234, 5000, MAX_BAR_WIDTH), parts.join("  "))
        );
        let usual = at(80);
        assert!(usual.contains("agreement 0.750") && usual.contains("left") && usual.contains('━'), "{usual}");
        assert!(!at(50).contains("tok/s") && at(50).contains("reward 0.250"), "{}", at(50));
        assert_eq!(render_bar("waiting", 0, 0, &["12 s".into()], 80), "waiting  12 s", "an empty count is no full bar");
        assert_eq!(render_strokes(9, 3, 6), "━━━━━━");
    }

    #[test]
    fn sentences_break_between_words() {
        let text = "version 12 on 2048 held-out rows: greedy 60.0 %  mean 50.0 %  mean at low temperature 50.0 \
                    %  vote 50.0 %";
        let lines = wrap_words(text, 79);
        assert_eq!(lines.len(), 2, "{lines:#?}");
        assert!(lines.iter().all(|l| l.chars().count() <= 79), "{lines:#?}");
        assert!(lines.join(" ").split_whitespace().eq(text.split_whitespace()), "{lines:#?}");
        assert_eq!(wrap_words(&"x".repeat(99), 20).len(), 1, "one word stays one");
    }
}
