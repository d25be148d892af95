//! Going back to a checkpoint while the run goes on.

use super::Seconds;
use super::phase::Recovered;
use super::run::RunState;
use quorum_proto::v1::Role;

impl RunState {
    /// Takes over what the ledger holds after steps were taken back. Workers know weights by their number, which now means other weights, so they must join
    /// again: returns their names.
    pub fn rewind(&mut self, now: Seconds, recovered: Recovered) -> Vec<String> {
        let workers = self.members().filter(|(_, member)| member.role == Role::RolloutWorker);
        let workers: Vec<String> = workers.map(|(id, _)| id.clone()).collect();
        for id in &workers {
            self.remove(now, id);
        }
        (self.committed, self.digests, self.done) = (recovered.committed, recovered.digests, recovered.done);
        (self.answered, self.served, self.stored, self.offered, self.unpaid, self.spoilt) = Default::default();
        // The board stays, so that no lease number is used twice.
        self.board.load(Vec::new(), 0, &self.done);
        self.advance(now);
        workers
    }
}
