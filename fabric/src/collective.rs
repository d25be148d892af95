//! Timeouts and errors of collective operations, independent of the transport library. An error names the late ranks.

use std::sync::Arc;
use std::time::{Duration, Instant};

/// Polled while a call waits. `Some(reason)` aborts the call.
pub type Interrupt = Arc<dyn Fn() -> Option<String> + Send + Sync>;

/// A call's deadline, and an interrupt that can end it earlier.
#[derive(Clone)]
pub struct Timeout {
    /// Deadline of one call.
    pub deadline: Duration,
    /// Polled several times a second while waiting.
    pub interrupt: Interrupt,
}

impl Timeout {
    /// A timeout of `deadline` with no interrupt.
    pub fn new(deadline: Duration) -> Self {
        Self { deadline, interrupt: Arc::new(|| None) }
    }

    /// Returns `Ok` while a call that began at `start` may keep waiting. `late` lists the missing ranks, if known.
    ///
    /// # Errors
    /// The deadline has passed, or the interrupt fired.
    pub fn check(
        &self,
        operation: &str,
        start: Instant,
        late: impl FnOnce() -> Vec<usize>,
    ) -> Result<(), CollectiveError> {
        if let Some(reason) = (self.interrupt)() {
            return Err(CollectiveError::Interrupted { operation: operation.into(), reason });
        }
        if start.elapsed() < self.deadline {
            return Ok(());
        }
        let late = Late(late());
        Err(CollectiveError::Late { operation: operation.into(), seconds: start.elapsed().as_secs_f64(), late })
    }
}

/// Ranks that are late; empty = the library cannot tell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Late(pub Vec<usize>);

impl std::fmt::Display for Late {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0.as_slice() {
            [] => f.write_str("another rank is late or lost"),
            [one] => write!(f, "rank {one} is late or lost"),
            many => {
                write!(f, "ranks {} are late or lost", many.iter().map(usize::to_string).collect::<Vec<_>>().join(", "))
            }
        }
    }
}

/// Why a collective call failed. The group is unusable afterwards.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum CollectiveError {
    #[error("{operation}: waited {seconds:.1} s, {late}; the group must be rebuilt")]
    Late { operation: String, seconds: f64, late: Late },
    #[error("{operation}: given up, {reason}")]
    Interrupted { operation: String, reason: String },
    #[error("{operation}: {reason} (after {seconds:.1} s); the group must be rebuilt")]
    Failed { operation: String, seconds: f64, reason: String },
    #[error("{operation}: {reason}; please report this")]
    Arguments { operation: &'static str, reason: String },
}

impl CollectiveError {
    /// The error for an operation that began at `start` and failed with `reason`.
    pub fn failed(operation: &str, start: Instant, reason: impl std::fmt::Display) -> Self {
        let seconds = start.elapsed().as_secs_f64();
        Self::Failed { operation: operation.to_owned(), seconds, reason: reason.to_string() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deadline_names_who_is_late() {
        let soon = Timeout::new(Duration::ZERO);
        let error = soon.check("all_gather", Instant::now(), || vec![2, 3]).unwrap_err().to_string();
        assert!(error.contains("all_gather") && error.contains("ranks 2, 3 are late"), "{error}");
        let interrupted = Timeout { deadline: Duration::from_secs(9), interrupt: Arc::new(|| Some("fenced".into())) };
        let error = interrupted.check("barrier", Instant::now(), Vec::new).unwrap_err();
        assert_eq!(error, CollectiveError::Interrupted { operation: "barrier".into(), reason: "fenced".into() });
    }
}
