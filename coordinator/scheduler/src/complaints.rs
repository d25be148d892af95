//! Rate-limits the logging of each caller's errors to a few lines a minute, and counts the suppressed ones.

use crate::Seconds;
use std::collections::HashMap;

/// Maximum log lines per caller in each `WINDOW_SECONDS`.
const MAX_LINES: u32 = 5;
const WINDOW_SECONDS: Seconds = 60.0;
/// Maximum number of callers tracked separately; the rest share one limit.
const MAX_CALLERS: usize = 1024;
/// The key of the window that those other callers share.
const OTHER_CALLERS: &str = "";

#[derive(Debug, Default)]
struct LogWindow {
    since: Seconds,
    lines: u32,
    suppressed: u64,
}

/// Rate-limit state by caller id.
#[derive(Debug, Default)]
pub struct Complaints(HashMap<String, LogWindow>);

impl Complaints {
    /// If an error of `id` should be logged now, returns the number suppressed since its last logged one; otherwise
    /// `None`.
    pub fn about(&mut self, now: Seconds, id: &str) -> Option<u64> {
        let has_own_window = self.0.contains_key(id) || self.0.len() < MAX_CALLERS;
        let key = if has_own_window { id } else { OTHER_CALLERS };
        let window = self.0.entry(key.to_owned()).or_default();

        if window.lines == 0 || now - window.since >= WINDOW_SECONDS {
            window.since = now;
            window.lines = 0;
        }
        if window.lines >= MAX_LINES {
            window.suppressed += 1;
            return None;
        }
        window.lines += 1;
        Some(std::mem::take(&mut window.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_lines_a_minute_each_and_the_rest_is_counted() {
        let mut complaints = Complaints::default();
        let logged = (0..1000).filter_map(|i| complaints.about(f64::from(i) / 100.0, "loud")).collect::<Vec<_>>();
        assert_eq!(logged, [0; 5]);
        assert_eq!(complaints.about(10.0, "quiet"), Some(0), "another caller has lines of its own");
        assert_eq!(complaints.about(60.0, "loud"), Some(995));
        assert_eq!(complaints.about(61.0, "loud"), Some(0));
    }

    #[test]
    fn inventing_names_does_not_help() {
        let mut complaints = Complaints::default();
        let logged = (0..100_000).filter(|i| complaints.about(0.0, &format!("w{i}")).is_some()).count();
        assert_eq!((logged, complaints.0.len()), (MAX_CALLERS + MAX_LINES as usize, MAX_CALLERS + 1));
    }
}
