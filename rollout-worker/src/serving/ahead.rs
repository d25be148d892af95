//! Hides the distance to the coordinator from an engine with static batches. Its next batch is leased and fetched while
//! it samples, but only just in time, so that the prompts stay free for other workers until then.

use super::Serving;
use super::round::ReadyBatch;
use crate::capacity::Capacity;
use crate::engine_actor::EngineHandle;
use crate::error::WorkerError;
use futures::future::try_join;
use quorum_proto::v1;
use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The round trip from which on leasing ahead pays off.
const DISTANT: Duration = Duration::from_millis(5);
/// The next batch is leased this many times as early as fetching it should take.
const MARGIN: f64 = 2.0;
/// A batch that takes this many times as long as the fetching gains little, and might outlast the next one's leases.
const LONG_BATCH: u32 = 50;

/// How long the last batch took.
#[derive(Clone, Copy)]
pub(super) struct Pace {
    /// The purpose of its leases. Batches for another may take far longer.
    purpose: i32,
    sampling: Duration,
    /// Leasing it and fetching its images.
    fetching: Duration,
}

impl Pace {
    /// How long after a batch's start to lease the next. `None` means only at its end.
    fn choose_delay(self, purpose: i32) -> Option<Duration> {
        let is_worth_it = purpose == self.purpose && self.sampling < self.fetching * LONG_BATCH;
        is_worth_it.then(|| self.sampling.saturating_sub(self.fetching.mul_f64(MARGIN)))
    }
}

/// A batch that is ready for the engine, and what decides about the one after it.
struct NextBatch {
    batch: ReadyBatch,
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
        let mut next = self.fetch_next_batch(first.to_vec(), received).await?;
        while let Some(NextBatch { batch, is_full, purpose }) = next {
            let pace = *self.pace.lock().unwrap_or_else(PoisonError::into_inner);
            let delay = pace.and_then(|pace| pace.choose_delay(purpose));
            let sampled = CancellationToken::new();
            let sample = async {
                let start = Instant::now();
                self.sample_batch(engine, batch).await?;
                sampled.cancel();
                Ok(start.elapsed())
            };
            let lease_next = async {
                match delay {
                    Some(delay) => drop(tokio::time::timeout(delay, sampled.cancelled()).await),
                    None => sampled.cancelled().await,
                }
                if !is_full || closing.is_cancelled() {
                    return Ok((None, Duration::ZERO));
                }
                let start = Instant::now();
                let leases = self.lease(self.prompts_per_engine(), Some(version), false).await?.leases;
                self.vitals.leases.fetch_add(leases.len() as u32, Ordering::Relaxed);
                let next = self.fetch_next_batch(leases, Instant::now()).await?;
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

    async fn fetch_next_batch(
        &self,
        leases: Vec<v1::LeaseGrant>,
        received: Instant,
    ) -> Result<Option<NextBatch>, WorkerError> {
        let Some(purpose) = leases.first().map(|lease| lease.purpose) else { return Ok(None) };
        let is_full = leases.len() as u32 >= self.prompts_per_engine();
        let capacity = Capacity::new(self.prompts_per_engine());
        let with_shares = leases.into_iter().map(|lease| (lease, capacity.take())).collect();
        let batch = self.fetch_batch(with_shares, received).await?;
        Ok(batch.map(|batch| NextBatch { batch, is_full, purpose }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_batch_is_leased_just_in_time_unless_its_time_is_unknown_or_long() {
        let delay = |sampling, purpose| {
            let pace = Pace { purpose: 1, sampling: Duration::from_secs(sampling), fetching: Duration::from_secs(2) };
            pace.choose_delay(purpose).map(|delay| delay.as_secs())
        };
        assert_eq!([delay(10, 1), delay(3, 1), delay(100, 1), delay(10, 2)], [Some(6), Some(0), None, None]);
    }
}
