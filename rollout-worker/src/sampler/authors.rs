//! Maps the weight labels that a server reports to the versions that sampled a response's tokens.

use super::dialect::{Labelled, Wrong};
use quorum_core::config::MOST_LAG;
use quorum_core::types::Span;
use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

/// Number and label of the versions most recently sent to a server.
#[derive(Default)]
pub(super) struct Handed(Mutex<VecDeque<(u64, String)>>);

impl Handed {
    /// Records a version, and forgets those that no step can still be sampled with.
    pub fn add(&self, version: u64, label: &str) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|(known, _)| *known != version && known.abs_diff(version) <= 2 * u64::from(MOST_LAG));
        all.push_back((version, label.to_owned()));
    }

    /// Returns the first version after `version` with this label. Identical weights share a label.
    fn after(&self, version: u64, label: &str) -> Option<u64> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().filter(|(known, its)| *known > version && its == label).map(|(known, _)| *known).min()
    }
}

/// The weights that may answer a prompt.
#[derive(Clone, Copy)]
pub(super) struct Authors<'a> {
    pub version: u64,
    pub label: &'a str,
    /// Later versions that may take over mid-response.
    pub later: Option<&'a Handed>,
}

impl Authors<'_> {
    /// Returns the spans of a response that later versions sampled.
    pub fn spans(&self, reported: &[Labelled]) -> Result<Vec<Span>, Wrong> {
        if reported.is_empty() {
            return Err(Wrong::Server("a response does not say by which weights it was sampled: it is too old".into()));
        }
        let mut spans = Vec::new();
        let mut before = (self.version, self.label);
        for Labelled { version: label, start } in reported {
            if label != before.1 {
                let foreign = || Wrong::Passing("its weights are no longer ours: does another run use it?".into());
                let version = self.later.and_then(|handed| handed.after(before.0, label)).ok_or_else(foreign)?;
                spans.push(Span { start: *start, version });
                before = (version, label);
            }
        }
        Ok(spans)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_become_rising_versions_where_later_ones_may_answer() {
        let handed = Handed::default();
        for (version, label) in [(3, "c"), (4, "d"), (5, "e"), (6, "d")] {
            handed.add(version, label);
        }
        let of = |later, reported: &[(&str, u32)]| {
            let reported: Vec<_> =
                reported.iter().map(|&(label, start)| Labelled { version: label.into(), start }).collect();
            let spans = Authors { version: 4, label: "d", later }.spans(&reported)?;
            Ok(spans.into_iter().map(|span| (span.start, span.version)).collect::<Vec<_>>())
        };
        assert_eq!(of(Some(&handed), &[("d", 0), ("e", 7), ("d", 9)]), Ok(vec![(7, 5), (9, 6)]));
        assert_eq!((of(Some(&handed), &[("e", 0)]), of(None, &[("d", 0)])), (Ok(vec![(0, 5)]), Ok(vec![])));
        for (later, label) in [(None, "e"), (Some(&handed), "c"), (Some(&handed), "default")] {
            assert!(matches!(of(later, &[("d", 0), (label, 1)]), Err(Wrong::Passing(_))), "{label}");
        }
        assert!(matches!(of(None, &[]), Err(Wrong::Server(_))));
    }
}
