//! The coordinator's log filter, in which `quorum_coordinator` also covers the libraries that this crate re-exports.

use quorum_cluster::logging::{self, LogSpec};

/// Each re-exported module, and the log target of its code.
const TARGETS: [(&str, &str); 16] = [
    ("bundled", "quorum_hub::bundled"),
    ("hub", "quorum_hub"),
    ("launcher", "quorum_server::launcher"),
    ("ledger", "quorum_store::ledger"),
    ("mirror", "quorum_store::mirror"),
    ("plan", "quorum_preflight::plan"),
    ("prepare", "quorum_preflight::prepare"),
    ("questions", "quorum_labels"),
    ("record", "quorum_store::record"),
    ("run", "quorum_server::run"),
    ("rundir", "quorum_store::rundir"),
    ("service", "quorum_server::service"),
    ("state", "quorum_scheduler"),
    ("trace", "quorum_server::trace"),
    ("web", "quorum_server::web"),
    ("weights", "quorum_server::weights"),
];

/// Starts logging as `--log` asks.
pub fn init_logging(spec: &LogSpec) {
    let spec = LogSpec { filter: spec.filter.as_deref().map(extend_to_libraries), ..*spec };
    logging::init(&spec, "coordinator", "warn");
}

/// Repeats each directive for the targets that it covers by their re-exported paths.
fn extend_to_libraries(filter: &str) -> String {
    let mut directives: Vec<_> = filter.split(',').map(split_directive).collect();
    directives.retain(|(prefix, _)| prefix.starts_with("quorum_co"));
    // Of two directives for one target, the later wins.
    directives.sort_by_key(|(prefix, _)| prefix.len());

    let mut added = String::new();
    for (prefix, rest) in directives {
        for (module, target) in TARGETS {
            let path = format!("quorum_coordinator::{module}");
            if let Some(inner) = prefix.strip_prefix(&path)
                && inner.starts_with("::")
            {
                added += &format!("{target}{inner}{rest},");
            } else if path.starts_with(prefix) {
                added += &format!("{target}{rest},");
            }
        }
    }
    added + filter
}

/// Splits `target[span]=level` after the target.
fn split_directive(directive: &str) -> (&str, &str) {
    let end = directive.find(['[', '=']).unwrap_or(directive.len());
    directive.split_at(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directive_covers_the_modules_below_its_path() {
        let one = extend_to_libraries("warn,quorum_coordinator::run::leases=debug");
        assert_eq!(one, "quorum_server::run::leases=debug,warn,quorum_coordinator::run::leases=debug");
        let all = extend_to_libraries("quorum_coordinator::state=off,quorum_coordinator=debug");
        assert!(TARGETS.iter().all(|(_, target)| all.contains(&format!("{target}=debug,"))), "{all}");
        assert!(all.rfind("quorum_scheduler=off") > all.rfind("quorum_scheduler=debug"), "{all}");
        assert_eq!(extend_to_libraries("info,quorum_core=trace"), "info,quorum_core=trace");
    }
}
