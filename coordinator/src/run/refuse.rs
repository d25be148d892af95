//! Groups that the learner rejects. Untrainable ones are resampled (`unusable`). Those whose log-probs differ from the
//! learner's are removed from the ledger, and the run fails with an error that names their workers.
//!
//! The run does not continue with the other workers: a mismatch between bitwise-identical implementations shows that
//! one machine or build is faulty, but not which, so all its other results are in doubt. Nothing of the step is
//! committed; a resumed run resamples the groups.

use super::actor::Actor;
use quorum_proto::v1;
use quorum_scheduler::{Phase, Refusal, Unusable};
use quorum_store::ledger::Write;
use std::collections::BTreeSet;

/// Maximum number of workers named in the error.
const NAMED: usize = 3;

impl Actor {
    /// Drops groups of the open step, then resamples them or fails the run. Requests for any other step are ignored.
    pub(super) async fn refuse(&mut self, request: &v1::RefuseRequest) -> Result<(), Refusal> {
        self.check_rank_zero(&request.caller.clone().unwrap_or_default())?;
        let step = request.step;
        if self.state.phase() != (Phase::Train { step }) || request.groups.is_empty() {
            return Ok(());
        }
        // Damaged groups are detected when the batch is read.
        let stored: Vec<v1::GroupMsg> = match self.load_groups(step).await {
            Ok(stored) => stored.into_iter().filter_map(|(_, group)| group.ok()).collect(),
            Err(error) => {
                self.fail(error.to_string()).await;
                return Ok(());
            }
        };
        if request.groups.iter().any(|g| !g.reason.is_empty()) {
            let unusable = |group: &v1::GroupMsg| {
                let refused = request.groups.iter().find(|g| g.slot == group.slot && !g.reason.is_empty())?;
                let worker = group.worker.clone();
                let reason = refused.reason.clone();
                Some((group.slot, Unusable { worker, reason }))
            };
            return self.sample_again(step, stored.iter().filter_map(unusable).collect()).await;
        }
        let write = Write::Forget { step, slots: request.groups.iter().map(|g| g.slot).collect() };
        let reason = match self.ledger.commit(vec![write]).await {
            Ok(()) => sentence(step, &request.groups, &stored, &quorum_core::shell::path(self.dir.path())),
            Err(error) => error.to_string(),
        };
        self.fail(reason).await;
        Ok(())
    }
}

/// The error message: the mismatch, the workers involved, and what to do.
fn sentence(step: u64, refused: &[v1::RefusedGroup], stored: &[v1::GroupMsg], dir: &str) -> String {
    let of = |prompt_index: u32| stored.iter().find(|g| g.slot == prompt_index);
    let workers: BTreeSet<&str> = refused.iter().filter_map(|g| of(g.slot)).map(|g| g.worker.as_str()).collect();
    let mut named: Vec<String> = workers.iter().take(NAMED).map(|id| format!("`{id}`")).collect();
    if workers.len() > NAMED {
        named.push(format!("{} more", workers.len() - NAMED));
    }
    let worst = refused.iter().max_by(|a, b| a.nats.total_cmp(&b.nats));
    let (prompt_index, nats) = worst.map_or((0, f64::NAN), |g| (g.slot, g.nats));
    let set = of(prompt_index).map_or("", |g| g.instruction_set.as_str());
    let groups = quorum_core::text::count(refused.len() as u64, "group");
    format!(
        "step {} was not trained: worker {} sent log-probs that differ from the learner's by up to {nats:.3e} nats \
         (slot {prompt_index}; {groups}), but both compute with Quorum's own kernels on {set}, where the difference is \
         0. One of the machines or builds is wrong: run one build everywhere, check the model files and memory of that \
         worker and of the learner, then run quorum resume {dir} (the groups were dropped and are sampled again)",
        step + 1,
        named.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workers_groups_and_the_largest_difference_are_named() {
        let group = |prompt_index, worker: &str| v1::GroupMsg {
            slot: prompt_index,
            worker: worker.into(),
            instruction_set: "avx2".into(),
            ..v1::GroupMsg::default()
        };
        let stored: Vec<_> = (0..6)
            .map(|prompt_index| group(prompt_index, ["a", "b", "c", "d", "e", "f"][prompt_index as usize]))
            .collect();
        let refused = |entries: &[(u32, f64)]| {
            entries
                .iter()
                .map(|&(prompt_index, nats)| v1::RefusedGroup { slot: prompt_index, nats, reason: String::new() })
                .collect::<Vec<_>>()
        };
        let one = sentence(4, &refused(&[(1, 184.0)]), &stored, "runs/x");
        for part in ["step 5", "worker `b` sent", "1.840e2 nats (slot 1; 1 group)", "avx2", "resume runs/x"] {
            assert!(one.contains(part), "{part}: {one}");
        }
        let many = sentence(0, &refused(&[(0, 1e-7), (1, 2.0), (2, f64::INFINITY), (4, 0.5), (5, 0.1)]), &stored, "r");
        assert!(many.contains("`a`, `b`, `c`, 2 more") && many.contains("inf nats (slot 2; 5 groups)"), "{many}");
    }
}
