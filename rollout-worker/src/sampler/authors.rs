//! Maps the weight labels that a server reports to the versions that sampled a response's tokens.

use super::dialect::{Labelled, ServerError};
use quorum_core::config::MOST_LAG;
use quorum_core::types::Span;
use std::sync::{Mutex, PoisonError};

/// The versions most recently sent to a server.
#[derive(Default)]
pub(super) struct SentVersions(Mutex<Vec<SentVersion>>);

struct SentVersion {
    version: u64,
    label: String,
}

impl SentVersions {
    /// Records a version, and forgets those that no step can still be sampled with.
    pub fn add(&self, version: u64, label: &str) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|sent| sent.version != version && sent.version.abs_diff(version) <= 2 * u64::from(MOST_LAG));
        all.push(SentVersion { version, label: label.to_owned() });
    }

    /// Returns the first version after `version` with this label. Identical weights share a label.
    fn find_after(&self, version: u64, label: &str) -> Option<u64> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let matching = all.iter().filter(|sent| sent.version > version && sent.label == label);
        matching.map(|sent| sent.version).min()
    }
}

/// The weights that may answer a prompt.
#[derive(Clone, Copy)]
pub(super) struct AllowedVersions<'a> {
    pub version: u64,
    pub label: &'a str,
    /// Later versions that may take over mid-response.
    pub later: Option<&'a SentVersions>,
}

impl AllowedVersions<'_> {
    /// Returns the spans of a response that later versions sampled.
    pub fn resolve_spans(&self, reported: &[Labelled]) -> Result<Vec<Span>, ServerError> {
        if reported.is_empty() {
            return Err(ServerError::Unusable(
                "a response does not say by which weights it was sampled: it is too old".into(),
            ));
        }

        let mut spans = Vec::new();
        let mut current_version = self.version;
        let mut current_label = self.label;
        for Labelled { version: label, start } in reported {
            if label == current_label {
                continue;
            }
            let Some(version) = self.later.and_then(|sent| sent.find_after(current_version, label)) else {
                return Err(ServerError::Transient("its weights are no longer ours: does another run use it?".into()));
            };
            spans.push(Span { start: *start, version });
            current_version = version;
            current_label = label;
        }
        Ok(spans)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_become_rising_versions_where_later_ones_may_answer() {
        let sent_versions = SentVersions::default();
        for (version, label) in [(3, "c"), (4, "d"), (5, "e"), (6, "d")] {
            sent_versions.add(version, label);
        }
        let resolve = |later, reported: &[(&str, u32)]| {
            let reported: Vec<_> =
                reported.iter().map(|&(label, start)| Labelled { version: label.into(), start }).collect();
            let spans = AllowedVersions { version: 4, label: "d", later }.resolve_spans(&reported)?;
            Ok(spans.into_iter().map(|span| (span.start, span.version)).collect::<Vec<_>>())
        };
        assert_eq!(resolve(Some(&sent_versions), &[("d", 0), ("e", 7), ("d", 9)]), Ok(vec![(7, 5), (9, 6)]));
        assert_eq!(
            (resolve(Some(&sent_versions), &[("e", 0)]), resolve(None, &[("d", 0)])),
            (Ok(vec![(0, 5)]), Ok(vec![]))
        );
        for (later, label) in [(None, "e"), (Some(&sent_versions), "c"), (Some(&sent_versions), "default")] {
            assert!(matches!(resolve(later, &[("d", 0), (label, 1)]), Err(ServerError::Transient(_))), "{label}");
        }
        assert!(matches!(resolve(None, &[]), Err(ServerError::Unusable(_))));
    }
}
