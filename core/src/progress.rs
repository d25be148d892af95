//! Progress bars that hand their line to a function. Drawn straight to a terminal, they would block the process while
//! it is stopped with Ctrl-S.

use crate::text::{duration, row_rate};
use indicatif::{ProgressDrawTarget, ProgressFinish, ProgressState, ProgressStyle, TermLike};
use std::fmt::{self, Write};
use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

pub use indicatif::ProgressBar;

/// Times a second that a bar is drawn at most.
const REFRESH_RATE: u8 = 10;
/// Wider than any line, which is never wrapped here.
const WIDTH: u16 = 4096;

/// A bar that gives its line to `show`. It needs a style.
pub fn start_bar(show: impl Fn(&str) + Send + Sync + 'static) -> ProgressBar {
    let target = LineTarget { line: Mutex::default(), show: Box::new(show) };
    let target = ProgressDrawTarget::term_like_with_hz(Box::new(target), REFRESH_RATE);
    ProgressBar::with_draw_target(None, target).with_finish(ProgressFinish::AndClear)
}

/// The style of an `indicatif` template, which may also have `{left}`, `{row_rate}` and `{megabyte_rate}`.
pub fn make_style(template: &str) -> ProgressStyle {
    let add_key = |style: ProgressStyle, key, format: fn(&ProgressState) -> String| {
        style.with_key(key, move |state: &ProgressState, line: &mut dyn Write| _ = line.write_str(&format(state)))
    };
    let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
    let style = add_key(style, "left", |state| duration(state.eta().as_secs_f64()));
    let style = add_key(style, "row_rate", |state| row_rate(state.per_sec(), 1.0));
    add_key(style, "megabyte_rate", |state| format!("{:.1} MB/s", state.per_sec() / 1e6))
}

/// Passes on one line after `delay`, and then one in each `interval`. This suits a log.
pub fn throttle(delay: Duration, interval: Duration, show: impl Fn(&str)) -> impl Fn(&str) {
    let due = Mutex::new(Instant::now() + delay);
    move |line| {
        let mut due = due.lock().unwrap_or_else(PoisonError::into_inner);
        if !line.is_empty() && Instant::now() >= *due {
            *due = Instant::now() + interval;
            show(line);
        }
    }
}

/// Collects what `indicatif` writes for one frame.
struct LineTarget {
    line: Mutex<String>,
    show: Box<dyn Fn(&str) + Send + Sync>,
}

impl fmt::Debug for LineTarget {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("LineTarget")
    }
}

/// Implements the movements of the cursor, which one line has no use for.
macro_rules! ignore_movements {
    ($($movement:ident),*) => {
        $(fn $movement(&self, _: usize) -> io::Result<()> {
            Ok(())
        })*
    };
}

impl TermLike for LineTarget {
    ignore_movements!(move_cursor_up, move_cursor_down, move_cursor_left, move_cursor_right);

    fn width(&self) -> u16 {
        WIDTH
    }

    fn write_line(&self, text: &str) -> io::Result<()> {
        self.write_str(text)
    }

    fn write_str(&self, text: &str) -> io::Result<()> {
        self.line.lock().unwrap_or_else(PoisonError::into_inner).push_str(text);
        Ok(())
    }

    fn clear_line(&self) -> io::Result<()> {
        Ok(())
    }

    fn flush(&self) -> io::Result<()> {
        let line = std::mem::take(&mut *self.line.lock().unwrap_or_else(PoisonError::into_inner));
        (self.show)(line.trim());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::sync_channel;

    #[test]
    fn a_log_gets_the_first_line_and_no_other_within_the_interval() {
        let (sender, lines) = sync_channel(9);
        let show =
            throttle(Duration::ZERO, Duration::from_secs(3600), move |line| sender.send(line.to_owned()).unwrap());
        let bar = start_bar(show).with_style(make_style("[{bar:4}] {pos} of {len}").progress_chars("#-"));
        for done in [2, 3] {
            bar.update(|state| {
                state.set_len(4);
                state.set_pos(done);
            });
        }
        drop(bar);
        assert_eq!(Vec::from_iter(lines.try_iter()), ["[##--] 2 of 4"]);
    }
}
