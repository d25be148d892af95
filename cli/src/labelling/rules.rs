//! Warns if labels were computed under older rules than the current ones.

use quorum_cluster::logging::notify;
use quorum_core::RunConfig;
use quorum_core::config::PoolSection;
use quorum_core::text::count;
use quorum_votes::pool::Labelled;

/// A stored run keeps its rules, and so does a command that is given its configuration.
pub(crate) fn warn_of_older_rules(config: &RunConfig, labelled: &Labelled) {
    let changed = labelled.known.as_ref().map_or(0, |known| known.changed);
    if changed > 0 && !config.pool.expects_corrections() {
        notify(&format!(
            "warning: your labels changed {}, and under this run's older pool.rules that can do harm; for today's \
             rules, repeat `label` with --set pool.rules={}, --known-labels and another output",
            count(changed as u64, "other row"),
            PoolSection::default().rules
        ));
    }
}
