//! Text formatting for messages: plurals, line wrapping, error chains and durations. Pure.

use comfy_table::{CellAlignment, ColumnConstraint, Table, Width, presets};

/// The word `<image>` in a question that speaks of it. An invisible word joiner tells it from the place of an image.
pub const MENTIONED_IMAGE: &str = "<\u{2060}image>";

/// A piece of a prompt without any places of images, as the model gets it.
pub fn restore_mentions(text: &str) -> String {
    text.replace(MENTIONED_IMAGE, "<image>")
}

/// Part of the message of every run that fails because a repeated step gave other weights.
pub const REWIND_ADVICE: &str = "`quorum rewind RUN_DIR` takes back the steps behind the checkpoint";

/// `1 step`, `2 steps`, `0 batches`.
pub fn count(n: u64, noun: &str) -> String {
    format!("{n} {}", plural(n, noun))
}

/// Returns `noun`, in the plural unless `n` is 1.
pub fn plural(n: u64, noun: &str) -> String {
    let ending = match noun {
        _ if n == 1 => "",
        _ if noun.ends_with(['s', 'x']) || noun.ends_with("ch") || noun.ends_with("sh") => "es",
        _ => "s",
    };
    format!("{noun}{ending}")
}

/// Wraps `head` followed by `text` at `width` characters without splitting words.
/// Lines after the first are indented by `indent` spaces.
pub fn hanging(head: &str, text: &str, indent: usize, width: usize) -> String {
    let mut out = head.to_owned();
    let mut used = head.chars().count();
    let mut begun = false;
    for word in text.split(' ') {
        let length = word.chars().count();
        if begun && used + 1 + length > width {
            out.truncate(out.trim_end_matches(' ').len());
            out.push('\n');
            out.extend(std::iter::repeat_n(' ', indent));
            used = indent;
        } else if begun {
            out.push(' ');
            used += 1;
        }
        out.push_str(word);
        used += length;
        begun = true;
    }
    out.push('\n');
    out
}

/// An error and its causes on one line, without the causes that the text already contains.
pub fn one_line(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source()).map(ToString::to_string);
    causes.fold(error.to_string(), |text, cause| if text.contains(&cause) { text } else { format!("{text}: {cause}") })
}

/// `59 s`, `1 min 1 s`, `2 h 1 min`.
pub fn duration(seconds: f64) -> String {
    let s = if seconds.is_finite() { seconds.max(0.0).round() as u64 } else { 0 };
    match (s / 3600, s / 60 % 60, s % 60) {
        (0, 0, s) => format!("{s} s"),
        (0, m, s) => format!("{m} min {s} s"),
        (h, m, _) => format!("{h} h {m} min"),
    }
}

/// How many rows a second, a minute or an hour.
pub fn row_rate(rows: f64, seconds: f64) -> String {
    let each = rows / seconds.max(1e-9);
    let (rate, unit) =
        [(each, "s"), (60.0 * each, "min")].into_iter().find(|(rate, _)| *rate >= 1.0).unwrap_or((3600.0 * each, "h"));
    format!("{rate:.0$} rows/{unit}", usize::from(rate < 10.0))
}

/// How far a job of `all` rows is after `seconds`, the time left and the rate.
pub fn progress(done: u64, all: u64, seconds: f64) -> String {
    let left = duration(seconds * all.saturating_sub(done) as f64 / done.max(1) as f64);
    format!("{done} of {all}, {left} left, {}", row_rate(done as f64, seconds))
}

/// How a column of a table is aligned, with its least width.
#[derive(Clone, Copy)]
pub enum Column {
    Left(u16),
    Right(u16),
}

/// The lines of a table without borders, whose columns are `gap` spaces apart. The last of `columns` stands for any
/// further ones too.
pub fn format_table(columns: &[Column], gap: u16, rows: &[impl AsRef<[String]>]) -> Vec<String> {
    let mut table = Table::new();
    table.load_preset(presets::NOTHING).add_rows(rows.iter().map(|row| row.as_ref()));
    for (index, column) in table.column_iter_mut().enumerate() {
        let (alignment, width) = match columns.get(index).or(columns.last()) {
            Some(&Column::Right(width)) => (CellAlignment::Right, width),
            Some(&Column::Left(width)) => (CellAlignment::Left, width),
            None => (CellAlignment::Left, 0),
        };
        let gap = if index == 0 { 0 } else { gap };
        column.set_padding((gap, 0)).set_constraint(ColumnConstraint::LowerBoundary(Width::Fixed(width + gap)));
        column.set_cell_alignment(alignment);
    }
    table.lines().map(|line| line.trim_end().to_owned()).collect()
}

/// As [`format_table`], with the first column on the left and the others on the right.
pub fn align_columns(rows: &[Vec<String>]) -> Vec<String> {
    format_table(&[Column::Left(0), Column::Right(0)], 2, rows)
}

/// Appends the lines of [`format_table`] to a text.
pub fn write_table(text: &mut String, columns: &[Column], gap: u16, rows: &[impl AsRef<[String]>]) {
    text.extend(format_table(columns, gap, rows).into_iter().map(|line| line + "\n"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_takes_the_shortest_time_that_has_a_row() {
        let rates = [0.5, 4.0, 120.0].map(|seconds| row_rate(1.0, seconds));
        assert_eq!(rates, ["2.0 rows/s", "15 rows/min", "30 rows/h"]);
    }

    #[test]
    fn nouns_follow_their_numbers() {
        assert_eq!([0, 1, 2].map(|n| count(n, "step")), ["0 steps", "1 step", "2 steps"]);
        assert_eq!([1, 3].map(|n| count(n, "gradient batch")), ["1 gradient batch", "3 gradient batches"]);
    }

    #[test]
    fn lines_hang_below_their_text() {
        assert_eq!(hanging("- ", "a bc def", 2, 6), "- a bc\n  def\n");
        assert_eq!(hanging("- ", "abcdefgh i", 2, 6), "- abcdefgh\n  i\n", "a word is never cut");
        assert_eq!(hanging("", "'a  b'", 4, 80), "'a  b'\n", "a path keeps its blanks");
    }
}
