//! The gRPC methods, and the roles that may call each.

use quorum_cluster::certificate::Roles;

type Permits = fn(Roles) -> bool;

const METHODS: [(&[&str], Permits); 5] = [
    (&["Status"], |_| true),
    (&["Join", "Heartbeat", "Leave", "FetchBlob", "FetchWeights", "FetchFrozen"], |roles| roles.take_part()),
    (&["LocateWeights", "ReportWeights", "BroadcastWeights"], |roles| roles.take_part()),
    (&["Lease", "SubmitBatch"], |roles| roles.worker),
    (&["FormGroup", "NextBatch", "Publish", "Commit", "Refuse"], |roles| roles.learner),
];

/// The name of the called method, for interceptors, which cannot see the path.
#[derive(Clone)]
pub(super) struct Method(pub &'static str);

/// Maps a path to a known method name, so that callers cannot create metric labels.
pub(super) fn name_of(path: &str) -> &'static str {
    let last = path.rsplit('/').next().unwrap_or_default();
    METHODS.into_iter().flat_map(|(names, _)| names).copied().find(|name| *name == last).unwrap_or("other")
}

/// An unknown method requires the learner role, which is the most trusted.
pub(super) fn may_call(roles: Roles, method: &str) -> bool {
    METHODS.into_iter().find(|(names, _)| names.contains(&method)).map_or(roles.learner, |(_, permits)| permits(roles))
}
