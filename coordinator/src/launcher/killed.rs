//! Explains why a child died of SIGKILL, using the kernel's count of out-of-memory kills.

use quorum_cluster::os::OomKills;

/// Describes the likely cause of child `name`'s death, and a remedy, from the OOM kill counts `before` and `now`.
pub(super) fn explain(before: OomKills, now: OomKills, name: &str) -> String {
    let rose = |before: Option<u64>, now: Option<u64>| before.zip(now).map(|(before, now)| now > before);
    let cause = match (rose(before.group, now.group), rose(before.machine, now.machine)) {
        (Some(true), _) => "out of memory: the limit of this container or job was reached",
        (_, Some(true)) => "out of memory: this machine has no more",
        (None, None) => "most likely out of memory",
        _ => return "killed from outside, not by the kernel for lack of memory".into(),
    };
    let less = match name.starts_with("learner") {
        true => "learner.lanes=1 or train.checkpointing=true",
        false => "fewer --workers or cluster.prompts_per_lease=1",
    };
    format!("{cause}; {less} needs less, and `quorum plan` says how much")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_blamed_when_the_kernel_says_so_or_nothing() {
        let kills = |group, machine| OomKills { group, machine };
        let text = explain(kills(Some(1), Some(4)), kills(Some(2), Some(5)), "learner-0");
        assert!(text.contains("limit of this container") && text.contains("train.checkpointing"), "{text}");
        let text = explain(kills(Some(1), Some(4)), kills(Some(1), Some(5)), "worker-0");
        assert!(text.contains("this machine") && text.contains("--workers"), "{text}");
        let text = explain(kills(None, None), kills(None, None), "worker-0");
        assert!(text.starts_with("most likely out of memory"), "{text}");
        let text = explain(kills(Some(1), None), kills(Some(1), None), "worker-0");
        assert!(text.contains("from outside"), "{text}");
    }
}
