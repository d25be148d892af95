//! The coordinator's log filter, in which `quorum_coordinator` stands for all of the coordinator's own crates.

use quorum_cluster::logging::{self, LogSpec};

const CRATES: [&str; 6] =
    ["quorum_cli", "quorum_hub", "quorum_preflight", "quorum_scheduler", "quorum_store", "quorum_votes"];

/// Starts logging as `--log` asks.
pub fn init_logging(spec: &LogSpec) {
    let spec = LogSpec { filter: spec.filter.as_deref().map(extend_to_all_crates), ..*spec };
    logging::init(&spec, "coordinator", "warn");
}

/// Repeats the level of `quorum_coordinator` for each crate. Of two directives for one target the later wins, so the
/// user's own come last.
fn extend_to_all_crates(filter: &str) -> String {
    let levels = filter.split(',').filter_map(|directive| directive.strip_prefix("quorum_coordinator"));
    let mut added = String::new();
    for level in levels.filter(|rest| !rest.starts_with("::")) {
        added.extend(CRATES.map(|name| format!("{name}{level},")));
    }
    added + filter
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_coordinators_level_covers_its_crates_unless_one_has_its_own() {
        let all = extend_to_all_crates("quorum_scheduler=off,quorum_coordinator=debug");
        assert!(CRATES.iter().all(|name| all.contains(&format!("{name}=debug,"))), "{all}");
        assert!(all.rfind("quorum_scheduler=off") > all.rfind("quorum_scheduler=debug"), "{all}");
        for other in ["info,quorum_core=trace", "quorum_coordinator::run=debug"] {
            assert_eq!(extend_to_all_crates(other), other);
        }
    }
}
