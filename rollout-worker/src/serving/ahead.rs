//! Hides the distance to the coordinator from an engine with static batches. Its next batch is leased and fetched while
//! it samples, but only just in time, so that the prompts stay free for other workers until then.

use super::Serving;
use super::round::ReadyBatch;
use crate::capacity::Capacity;
use crate::engine_actor::EngineHandle;
use crate::error::WorkerError;
use futures::future::try_join;
use quorum_cluster::network::DISTANT;
use quorum_proto::v1;
use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The next batch is leased this many times as early as fetching it should take.
const MARGIN: f64 = 2.0;
/// A batch that takes this many times as long as the fetching gains little, and might outlast the next one's leases.
const LONG_BATCH: u32 = 50;
/// The most batches that are leased together.
const MAX_BATCHES: u32 = 8;

/// How long the last batches took.
#[derive(Clone, Copy)]
pub(super) struct Pace {
    /// The purpose of its leases. Batches for another may take far longer.
    purpose: i32,
    /// Sampling one batch.
    sampling: Duration,
    /// Leasing the next and fetching their images.
    fetching: Duration,
}

/// When to ask for more leases, and for how many.
#[derive(Debug, PartialEq)]
struct LeasePlan {
    /// Counted from the start of the batches that are ready. `None` means at their end.
    delay: Option<Duration>,
    batches: u32,
}

impl LeasePlan {
    const WHEN_IDLE: Self = Self { delay: None, batches: 1 };
}

impl Pace {
    /// Plans the next request while `ready_batches` for this purpose are sampled. Batches that are quicker than the
    /// fetching are leased several at a time.
    fn plan_next_lease(self, purpose: i32, ready_batches: u32) -> LeasePlan {
        if purpose != self.purpose || self.sampling >= self.fetching * LONG_BATCH {
            return LeasePlan::WHEN_IDLE;
        }
        let lead = self.fetching.mul_f64(MARGIN);
        let batches = lead.div_duration_f64(self.sampling).ceil() as u32;
        let delay = (self.sampling * ready_batches).saturating_sub(lead);
        LeasePlan { delay: Some(delay), batches: batches.clamp(1, MAX_BATCHES) }
    }
}

/// Batches that are ready for the engine, and what decides about those after them.
struct NextBatches {
    batches: Vec<ReadyBatch>,
    is_full: bool,
    purpose: i32,
}

impl Serving {
    fn measure_round_trip(&self) -> Duration {
        self.vitals.round_trip.lock().unwrap_or_else(PoisonError::into_inner).unwrap_or_default()
    }

    pub(super) fn is_coordinator_distant(&self) -> bool {
        self.measure_round_trip() >= DISTANT
    }

    /// Samples `first`, and then more leases of its version for as long as they come in full batches.
    pub(super) async fn run_with_next_batch_ready(
        &self,
        engine: &EngineHandle,
        first: &[v1::LeaseGrant],
        received: Instant,
        closing: &CancellationToken,
    ) -> Result<(), WorkerError> {
        let Some(version) = first.first().map(|lease| lease.version) else { return Ok(()) };
        let mut next = self.fetch_next_batches(first.to_vec(), received).await?;
        while let Some(NextBatches { batches, is_full, purpose }) = next {
            let count = batches.len().max(1) as u32;
            let pace = *self.pace.lock().unwrap_or_else(PoisonError::into_inner);
            let plan = pace.map_or(LeasePlan::WHEN_IDLE, |pace| pace.plan_next_lease(purpose, count));
            let sampled = CancellationToken::new();
            let sample = async {
                let start = Instant::now();
                for batch in batches {
                    self.sample_batch(engine, batch).await?;
                }
                sampled.cancel();
                Ok(start.elapsed() / count)
            };
            let lease_next = async {
                match plan.delay {
                    Some(delay) => drop(tokio::time::timeout(delay, sampled.cancelled()).await),
                    None => sampled.cancelled().await,
                }
                if !is_full || closing.is_cancelled() {
                    return Ok((None, Duration::ZERO));
                }
                let start = Instant::now();
                let prompts = self.prompts_per_engine().saturating_mul(plan.batches);
                let leases = self.lease(prompts, Some(version), false).await?.leases;
                self.vitals.leases.fetch_add(leases.len() as u32, Ordering::Relaxed);
                let next = self.fetch_next_batches(leases, Instant::now()).await?;
                Ok::<_, WorkerError>((next, start.elapsed()))
            };

            let (sampling, (leased, fetching)) = try_join(sample, lease_next).await?;
            if leased.is_some() {
                *self.pace.lock().unwrap_or_else(PoisonError::into_inner) = Some(Pace { purpose, sampling, fetching });
            }
            next = leased;
        }
        Ok(())
    }

    async fn fetch_next_batches(
        &self,
        leases: Vec<v1::LeaseGrant>,
        received: Instant,
    ) -> Result<Option<NextBatches>, WorkerError> {
        let Some(purpose) = leases.first().map(|lease| lease.purpose) else { return Ok(None) };
        let batch_size = self.prompts_per_engine();
        let is_full = leases.len() as u32 >= batch_size;
        let capacity = Capacity::new(batch_size);
        let with_shares = leases.into_iter().map(|lease| (lease, capacity.take())).collect();
        let fetched = self.fetch_batch(with_shares, received).await?;
        Ok(fetched.map(|fetched| NextBatches { batches: fetched.split(batch_size), is_full, purpose }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The delay in seconds and the number of batches, if fetching takes 2 s.
    fn plan(sampling_seconds: u64, purpose: i32, ready_batches: u32) -> (Option<u64>, u32) {
        let sampling = Duration::from_secs(sampling_seconds);
        let pace = Pace { purpose: 1, sampling, fetching: Duration::from_secs(2) };
        let plan = pace.plan_next_lease(purpose, ready_batches);
        (plan.delay.map(|delay| delay.as_secs()), plan.batches)
    }

    #[test]
    fn the_next_batch_is_leased_just_in_time_unless_its_time_is_unknown_or_long() {
        assert_eq!(plan(10, 1, 1), (Some(6), 1));
        assert_eq!(plan(100, 1, 1), (None, 1));
        assert_eq!(plan(10, 2, 1), (None, 1));
    }

    #[test]
    fn quick_batches_are_leased_several_at_a_time() {
        assert_eq!(plan(3, 1, 1), (Some(0), 2));
        assert_eq!(plan(3, 1, 2), (Some(2), 2));
        assert_eq!(plan(0, 1, 1), (Some(0), MAX_BATCHES));
    }
}
