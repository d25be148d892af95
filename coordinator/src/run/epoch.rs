//! An epoch, which is one coordinator process's time on a run: its identity and its clock.

use quorum_proto::v1;
use quorum_scheduler::{Refusal, Seconds};
use tokio::time::Instant;

/// The epoch that this coordinator began.
#[derive(Debug)]
pub(super) struct Epoch {
    pub(super) run_id: String,
    pub(super) number: u64,
    began: Instant,
    /// Wall seconds of earlier epochs.
    earlier: f64,
    ticked: Seconds,
}

impl Epoch {
    pub(super) fn begin(run_id: String, number: u64, earlier: f64) -> Self {
        Self { run_id, number, began: Instant::now(), earlier, ticked: 0.0 }
    }

    pub(super) fn now(&self) -> Seconds {
        self.began.elapsed().as_secs_f64()
    }

    /// Wall seconds of the run over all its epochs.
    pub(super) fn run_seconds(&self) -> f64 {
        self.earlier + self.now()
    }

    /// Records a tick and returns its time.
    pub(super) fn tick(&mut self) -> Seconds {
        self.ticked = self.now();
        self.ticked
    }

    pub(super) fn since_tick(&self) -> Seconds {
        self.now() - self.ticked
    }

    /// Checks that the caller belongs to this run and this epoch.
    pub(super) fn admit(&self, caller: &v1::Caller) -> Result<(), Refusal> {
        if caller.run_id != self.run_id {
            return Err(Refusal::Forbidden(format!(
                "this is run {}, not {}; start the process again to join this one",
                self.run_id, caller.run_id
            )));
        }
        if caller.epoch != self.number {
            return Err(Refusal::Rejoin(format!(
                "the coordinator has restarted (its epoch is {}, the call's is {}), so the caller must rejoin",
                self.number, caller.epoch
            )));
        }
        Ok(())
    }
}
