//! Devices that compute one model together, a thread each: they meet to add activations and to hear what the first one
//! drew. A shard that fails, panics or does not come ends the call of all of them with an error that names it.

use super::Result;
use super::all_reduce::AllReduce;
use crate::device::Devices;
use crate::error::EngineError;
use candle_core::Tensor;
use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

type Item = Arc<dyn Any + Send + Sync>;

/// How long the shards may compute without meeting.
const TIMEOUT: Duration = Duration::from_secs(600);
/// How long a shard looks for the others before it sleeps: sums of a decoding step are microseconds apart on GPUs.
const SPIN: Duration = Duration::from_micros(50);

/// The tensor parallel group: the devices of one engine.
pub struct Group {
    devices: Devices,
    timeout: Duration,
    all_reduce: AllReduce,
    /// One call at a time: the shards of two would wait for one another, and a step being recorded would take in the
    /// other's work.
    calls: Mutex<()>,
    state: Mutex<State>,
    /// A round is complete, or the call ends early.
    met: Condvar,
    /// A shard is done.
    done: Condvar,
    /// Complete rounds and early ends.
    turns: AtomicU64,
}

/// One call.
#[derive(Default)]
struct State {
    /// What came in this round, by shard.
    items: Vec<Option<Item>>,
    /// Everything of the last complete round.
    given: Arc<Vec<Item>>,
    rounds: u64,
    finished: Vec<bool>,
    /// Goes up whenever a shard comes or is done.
    progress: u64,
    /// Why the call ends early: a shard failed, or the first one refused on behalf of all.
    ended: Option<EngineError>,
}

/// One shard's handle to its group during a call.
#[derive(Clone, Copy)]
pub struct Peer<'a> {
    group: &'a Group,
    rank: usize,
}

impl Group {
    /// The shards of an engine on `devices`.
    pub fn new(devices: Devices) -> Self {
        Self::with_timeout(devices, TIMEOUT)
    }

    fn with_timeout(devices: Devices, timeout: Duration) -> Self {
        let all_reduce = AllReduce::new(&devices);
        let state = Mutex::default();
        let calls = Mutex::default();
        let met = Condvar::new();
        let done = Condvar::new();
        let turns = AtomicU64::new(0);
        Self { devices, timeout, all_reduce, calls, state, met, done, turns }
    }

    fn world(&self) -> usize {
        self.devices.count()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `work` as every shard, each on a thread of its own; results in their order.
    /// A single shard runs on this thread.
    ///
    /// # Errors
    /// What the first shard refused on behalf of all, or which shard failed or did not come, and why.
    pub fn run<R: Send>(&self, work: impl Fn(Peer) -> Result<R> + Sync) -> Result<Vec<R>> {
        let world = self.world();
        let _one = self.calls.lock().unwrap_or_else(PoisonError::into_inner);
        if world == 1 {
            return Ok(vec![work(Peer { group: self, rank: 0 })?]);
        }
        let items = (0..world).map(|_| None).collect();
        *self.state() = State { items, finished: vec![false; world], ..State::default() };
        let shard = &|rank| {
            let peer = Peer { group: self, rank };
            let whole = || self.all_reduce.ready(peer).and_then(|()| work(peer));
            let result = catch_unwind(AssertUnwindSafe(whole))
                .unwrap_or_else(|panic| Err(EngineError::Thread(quorum_core::parallel::panic_text(&*panic))));
            let result = result.map_err(|error| self.end(self.named(rank, &error)));
            let mut state = self.state();
            state.finished[rank] = true;
            state.progress += 1;
            self.done.notify_all();
            result.ok()
        };
        let results = std::thread::scope(|scope| {
            let start = |rank| {
                let thread = std::thread::Builder::new().name(format!("shard-{rank}"));
                let none = |error: &std::io::Error| {
                    self.end(self.named(rank, &EngineError::Thread(error.to_string())));
                    self.state().finished[rank] = true;
                };
                thread.spawn_scoped(scope, move || shard(rank)).inspect_err(none).ok()
            };
            let threads: Vec<_> = (0..world).map(start).collect();
            self.watch();
            threads.into_iter().map(|t| t?.join().ok().flatten()).collect::<Option<Vec<R>>>()
        });
        let ended = std::mem::take(&mut *self.state()).ended;
        match (results, ended) {
            (Some(results), None) => Ok(results),
            (_, ended) => Err(ended.unwrap_or_else(|| EngineError::Thread("a shard left without a result".into()))),
        }
    }

    /// Waits until every shard is done; ends the call where none of them goes on.
    fn watch(&self) {
        let mut seen = 0;
        let mut since = Instant::now();
        let mut state = self.state();
        while state.finished.iter().any(|done| !done) {
            if state.progress != seen {
                seen = state.progress;
                since = Instant::now();
            }
            if since.elapsed() >= self.timeout && state.ended.is_none() {
                let absent = |s: &State, rank: usize| !s.finished[rank] && s.items[rank].is_none();
                let late: Vec<usize> = (0..self.world()).filter(|&rank| absent(&state, rank)).collect();
                drop(state);
                self.end(self.late(&late));
                state = self.state();
            }
            let tick = (self.timeout / 8).max(Duration::from_millis(1));
            state = self.done.wait_timeout(state, tick).unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    /// Ends the call of all shards because one of them failed, unless it has been ended.
    fn end(&self, why: EngineError) {
        if self.refuse(why) {
            // Sums may wait on a device for one that does not come.
            self.all_reduce.cut();
        }
    }

    /// Ends the call of all shards with that error; false if it has been ended.
    fn refuse(&self, why: EngineError) -> bool {
        let mut state = self.state();
        let new = state.ended.is_none();
        state.ended.get_or_insert(why);
        drop(state);
        self.turns.fetch_add(1, Ordering::Release);
        self.met.notify_all();
        new
    }

    fn name(&self, rank: usize) -> String {
        format!("shard {rank} of {}", self.devices)
    }

    fn named(&self, rank: usize, error: &EngineError) -> EngineError {
        let name = self.name(rank);
        match error {
            EngineError::Thread(why) => EngineError::Thread(format!("{name}: {why}")),
            EngineError::Device(why) => EngineError::Device(format!("{name}: {why}")),
            other => EngineError::Device(format!("{name}: {other}")),
        }
    }

    fn late(&self, ranks: &[usize]) -> EngineError {
        let names: Vec<String> = ranks.iter().map(|&rank| self.name(rank)).collect();
        let who = if names.is_empty() { "every shard".into() } else { names.join(" and ") };
        EngineError::Device(format!("{who} did not come to a sum for {:.1} s", self.timeout.as_secs_f64()))
    }
}

impl Peer<'_> {
    /// Whether this is the shard that draws and answers for all.
    pub fn first(&self) -> bool {
        self.rank == 0
    }

    /// Its number.
    pub fn rank(&self) -> usize {
        self.rank
    }

    /// How many shards there are.
    pub fn world(&self) -> usize {
        self.group.world()
    }

    /// What every shard brings, in their order. All shards call this in the same order of calls.
    pub(super) fn meet(&self, mine: Item) -> Result<Arc<Vec<Item>>> {
        let group = self.group;
        let mut state = group.state();
        if let Some(why) = &state.ended {
            return Err(why.clone());
        }
        let round = state.rounds;
        let turn = group.turns.load(Ordering::Acquire);
        state.items[self.rank] = Some(mine);
        state.progress += 1;
        if state.items.iter().all(Option::is_some) {
            state.given = Arc::new(state.items.iter_mut().filter_map(Option::take).collect());
            state.rounds += 1;
            group.turns.fetch_add(1, Ordering::Release);
            group.met.notify_all();
            return Ok(state.given.clone());
        }
        drop(state);
        let start = Instant::now();
        while group.turns.load(Ordering::Acquire) == turn && start.elapsed() < SPIN {
            std::hint::spin_loop();
        }
        let mut state = group.state();
        // `watch` ends what takes too long.
        while state.rounds == round {
            if let Some(why) = &state.ended {
                return Err(why.clone());
            }
            state = group.met.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        Ok(state.given.clone())
    }

    /// The sum of the shards' tensors, the same bits for all of them.
    pub fn sum(&self, x: Tensor) -> Result<Tensor> {
        if self.world() == 1 { Ok(x) } else { self.group.all_reduce.sum(*self, x) }
    }

    /// What the first shard makes, for all of them. Its error is that of the call, without blame on a shard.
    pub fn share<T: Send + Sync + 'static>(&self, make: impl FnOnce() -> Result<T>) -> Result<Arc<T>> {
        if self.world() == 1 {
            return make().map(Arc::new);
        }
        let mine: Item = match self.first().then(make) {
            Some(Ok(made)) => Arc::new(made),
            Some(Err(why)) => {
                self.group.refuse(why.clone());
                return Err(why);
            }
            None => Arc::new(()),
        };
        let all = self.meet(mine)?;
        let first = all.first().cloned().and_then(|item| item.downcast::<T>().ok());
        first.ok_or_else(|| EngineError::Device("the shards of a model lost step; please report this".into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use candle_core::Device;

    fn group(n: usize, milliseconds: u64) -> Group {
        let devices = vec!["candle-cpu"; n].join("+").parse().unwrap();
        Group::with_timeout(devices, Duration::from_millis(milliseconds))
    }

    fn tensor(x: f32) -> Tensor {
        Tensor::new(&[x, 1.0], &Device::Cpu).unwrap()
    }

    /// Alternates many short all-reduces with broadcasts from the first shard.
    fn talk(peer: Peer) -> Result<f32> {
        let mut at = 1.0;
        for round in 0..200u32 {
            let sum = peer.sum(tensor(at * (peer.rank() + 1) as f32))?.to_vec1::<f32>()?;
            assert_eq!(sum, [at * 10.0, 4.0]);
            at = *peer.share(|| Ok((round % 7 + 1) as f32))?;
        }
        Ok(at)
    }

    #[test]
    fn shards_add_and_follow_the_first() {
        assert_eq!(group(4, 60_000).run(talk).unwrap(), [4.0; 4]);
    }

    #[test]
    fn a_shard_that_fails_or_panics_ends_the_call_of_all_and_is_named() {
        let group = group(4, 60_000);
        let start = Instant::now();
        let fails = group.run(|peer| match peer.rank() {
            2 => Err(EngineError::Device("out of memory".into())),
            _ => talk(peer),
        });
        let error = fails.unwrap_err().to_string();
        assert!(error.contains("shard 2 of candle-cpu+candle-cpu") && error.contains("out of memory"), "{error}");
        let panics = group.run(|peer| {
            assert!(peer.rank() != 3, "a defect");
            talk(peer)
        });
        let error = panics.unwrap_err().to_string();
        assert!(error.contains("shard 3 of") && error.contains("a defect"), "{error}");
        // An error that the first shard broadcasts does not break the group: the next call starts afresh.
        let refused = group.run(|peer| peer.share(|| Err::<(), _>(EngineError::Cancelled)).map(|_| ()));
        assert_eq!(refused.unwrap_err(), EngineError::Cancelled);
        assert_eq!(group.run(talk).unwrap(), [4.0; 4]);
        assert!(start.elapsed() < Duration::from_secs(30));
    }

    #[test]
    fn a_shard_that_does_not_come_is_named_at_the_deadline() {
        let left = AtomicU64::new(0);
        let late = group(2, 200).run(|peer| {
            if peer.rank() == 1 {
                // Until the other one has given up.
                while left.load(Ordering::Acquire) == 0 {
                    std::thread::sleep(Duration::from_millis(5));
                }
                return Ok(());
            }
            let result = peer.sum(tensor(1.0)).map(|_| ());
            left.store(1, Ordering::Release);
            result
        });
        let error = late.unwrap_err().to_string();
        assert!(error.contains("shard 1 of") && error.contains("did not come"), "{error}");
    }
}
