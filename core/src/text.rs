//! Text formatting for messages: plurals, line wrapping, error chains and durations. Pure.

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

/// The lines of a table, with its first column on the left and the others on the right.
pub fn align_columns(rows: &[Vec<String>]) -> Vec<String> {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let measure = |at: usize| rows.iter().filter_map(|row| Some(row.get(at)?.chars().count())).max().unwrap_or(0);
    let widths = Vec::from_iter((0..columns).map(measure));
    let pad = |(at, cell): (usize, &String)| match at {
        0 => format!("{cell:<0$}", widths[at]),
        _ => format!("  {cell:>0$}", widths[at]),
    };
    rows.iter().map(|row| row.iter().enumerate().map(pad).collect()).collect()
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
