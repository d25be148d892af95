//! An engine that takes a + b · rows for a token of all its rows, and computes nothing.

use super::{LONGEST, SAMPLES, lengths};
use crate::swarm::worker::{answer_to, made_up};
use quorum_cluster::member::Session;
use quorum_proto::v1;
use quorum_rollout_worker::engine_actor::{Batching, EngineHandle, Job, Task};
use quorum_rollout_worker::engines::{EngineSource, Engines};
use quorum_rollout_worker::generator::Generated;
use quorum_rollout_worker::relay::RelayCache;
use quorum_rollout_worker::{Options, WorkerError};
use std::time::Duration;
use tokio::sync::mpsc::Receiver;
use tokio::time::Instant;

/// a and b, as assumed of a small model on a GPU; those of `scale`.
const STEP: Duration = Duration::from_millis(12);
const ROW: Duration = Duration::from_micros(50);
/// Tokens of a prompt: a row each in the step that reads it.
const PROMPT: usize = 512;

#[derive(Clone, Copy)]
pub struct Timed {
    pub batching: Batching,
    pub haste: u32,
    pub trainable: usize,
}

impl EngineSource for Timed {
    async fn engines(&mut self, session: &Session, _: &Options, _: &RelayCache) -> Result<Engines, WorkerError> {
        let (handle, mut inbox) = EngineHandle::with_inbox(self.batching);
        let engine = *self;
        let group = made_up(session, 0);
        tokio::spawn(async move {
            while let Some(job) = inbox.recv().await {
                engine.decode(job, &mut inbox, &group).await;
            }
        });
        Ok(Engines { handles: vec![handle], trainable: self.trainable })
    }
}

impl Timed {
    async fn decode(self, first: Job, inbox: &mut Receiver<Job>, group: &v1::GroupMsg) {
        // With the tokens that its living responses still lack.
        let mut batch: Vec<(Task, Vec<usize>)> = Vec::new();
        let mut new = first.tasks;
        let mut clock = Instant::now();
        let over = |(task, left): &(Task, Vec<usize>)| left.is_empty() || task.is_unwanted();
        while !(new.is_empty() && batch.is_empty()) {
            let mut rows = PROMPT * new.len();
            for task in new {
                let left = lengths(task.leased.grant.step, task.leased.grant.slot);
                batch.push((task, left));
            }
            for (task, left) in &mut batch {
                rows += left.len();
                left.iter_mut().for_each(|tokens| *tokens -= 1);
                left.retain(|tokens| *tokens > 0);
                task.share.shrink(PROMPT + left.len() * LONGEST, PROMPT + SAMPLES as usize * LONGEST);
            }
            clock += (STEP + ROW * rows as u32) / self.haste;
            tokio::time::sleep_until(clock).await;
            if self.batching != Batching::Whole || batch.iter().all(over) {
                for (task, left) in batch.extract_if(.., |prompt| over(prompt)) {
                    let group = left.is_empty().then(|| answer_to(&task.leased.grant, group));
                    task.answer(group.map_or(Generated::Cancelled, Generated::Group));
                }
            }
            new = inbox.try_recv().map(|job| job.tasks).unwrap_or_default();
        }
    }
}
