//! Ctrl-C: the run stops once the learner has saved the last finished step.

use super::actor::Actor;
use super::command::RunEnd;

impl Actor {
    pub(super) async fn interrupt(&mut self) {
        self.interrupted_at.get_or_insert(self.epoch.now());
        self.stop_if_interrupted().await;
        if self.has_ended() {
            return;
        }

        let committed = self.state.committed();
        let work = if self.should_save(committed) {
            format!("saving step {committed}")
        } else {
            format!("finishing and saving step {}", committed + 1)
        };
        self.observed.note(format!("{work}; press Ctrl-C again to stop at once"));
        self.wake();
    }

    /// Whether a learner that asks for the batch of `step` should save its weights instead.
    ///
    /// All ranks must get the same answer, so a step that one of them has begun is finished first. A colocated learner
    /// finishes the open step too, because it has given up its GPUs until then.
    pub(super) fn should_save(&self, step: u64) -> bool {
        self.interrupted_at.is_some()
            && step == self.state.committed()
            && !self.preempt.has_handed_out(step)
            && !self.inputs.config.cluster.colocate
    }

    /// Stops an interrupted run if its last step is saved, or cannot be saved.
    pub(super) async fn stop_if_interrupted(&mut self) {
        let Some(since) = self.interrupted_at.filter(|_| !self.has_ended()) else { return };
        let committed = self.state.committed();
        let is_saved = self.checkpoints.first().map_or(0, |newest| newest.steps) == committed;
        if !is_saved {
            let has_weights = self.state.group_formed()
                && self.state.served() >= Some(committed)
                && self.observed.repeating.is_none();
            let is_overdue = self.epoch.now() - since > self.state.terms().step_seconds;
            let is_disk_full = self.pause.waiting(self.epoch.now()).is_some();
            if has_weights && !is_overdue && !is_disk_full {
                return;
            }
            self.observed.note(format!(
                "the learner cannot save step {committed} now; a resume repeats the steps since the last checkpoint"
            ));
        }
        self.finish(RunEnd::Stopped).await;
    }
}
