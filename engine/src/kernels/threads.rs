//! Threads inside one matrix product, for models too large to give every thread a lane of its own.
//! Rows or columns are shared out, so no bit depends on it.

use rayon_core::{ThreadPool, ThreadPoolBuilder};
use std::cell::Cell;
use std::ops::Range;

thread_local! {
    static THREADS: Cell<usize> = const { Cell::new(1) };
    /// This thread's helper pool, started on its first parallel job.
    /// Rayon's global pool would have one thread per core, whatever the requested count.
    static HELPERS: Cell<Option<ThreadPool>> = const { Cell::new(None) };
}

/// Multiply-adds that are worth waking a thread for.
const WORTH: usize = 1 << 21;

/// Runs `f` with up to `n` threads inside each large product that this thread computes.
pub fn with_threads<R>(n: usize, f: impl FnOnce() -> R) -> R {
    struct Restore(usize);
    impl Drop for Restore {
        fn drop(&mut self) {
            THREADS.set(self.0);
        }
    }
    let _restore = Restore(THREADS.replace(n.max(1)));
    f()
}

/// The threads that this thread may use, as set by [`with_threads`].
pub fn allowed() -> usize {
    THREADS.get()
}

/// How many threads `work` multiply-adds are worth, of at most `parts`.
#[inline(always)]
fn worth(parts: impl FnOnce() -> usize, work: usize) -> usize {
    if work < 2 * WORTH { 1 } else { THREADS.get().min(parts()).min(work / WORTH).max(1) }
}

/// Calls `job` with chunks that cover `0..n`, cut at multiples of `unit` among as many threads as `work`
/// multiply-adds are worth.
#[inline(always)]
pub fn share(n: usize, unit: usize, work: usize, job: impl Fn(Range<usize>) + Sync) {
    let threads = worth(|| n / unit, work);
    if threads <= 1 {
        return job(0..n);
    }
    let share = n.div_ceil(threads).next_multiple_of(unit);
    all((0..n).step_by(share).map(|at| at..n.min(at + share)), &job);
}

/// As [`share`], for the rows of `width` elements in `out`. `job` gets the number of its first row, and its rows.
/// The last row may be shorter.
pub fn share_rows(out: &mut [f32], width: usize, unit: usize, work: usize, job: impl Fn(usize, &mut [f32]) + Sync) {
    let n = out.len().div_ceil(width);
    let rows = n.div_ceil(worth(|| n / unit, work)).max(1).next_multiple_of(unit);
    all(out.chunks_mut(rows * width).enumerate(), &|(i, part)| job(i * rows, part));
}

/// Cuts several slices of equal length alike among `threads` threads; `job` sees the same chunk of each.
pub fn share_slices<const N: usize>(threads: usize, slices: [&mut [f32]; N], job: impl Fn([&mut [f32]; N]) + Sync) {
    let n = slices[0].len();
    if threads <= 1 || n < WORTH / 8 {
        return job(slices);
    }
    let share = n.div_ceil(threads).next_multiple_of(16);
    let mut chunks = slices.map(|slice| slice.chunks_mut(share));
    all((0..n.div_ceil(share)).map(|_| chunks.each_mut().map(|c| c.next().unwrap_or_default())), &job);
}

/// The first part on this thread, the others on helpers that stay from one call to the next; all here if the system
/// gives no threads.
pub fn all<P: Send>(parts: impl ExactSizeIterator<Item = P>, job: &(impl Fn(P) + Sync)) {
    let others = parts.len().saturating_sub(1);
    if others == 0 {
        return parts.for_each(job);
    }
    let start = || ThreadPoolBuilder::new().num_threads(others).thread_name(|_| "engine-helper".into()).build().ok();
    let Some(helpers) = HELPERS.take().filter(|cached| cached.current_num_threads() >= others).or_else(start) else {
        return parts.for_each(job);
    };
    helpers.in_place_scope(|scope| {
        let mut parts = parts;
        let first = parts.next();
        parts.for_each(|part| scope.spawn(move |_| job(part)));
        first.into_iter().for_each(job);
    });
    HELPERS.set(Some(helpers));
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Mutex;

    /// Threads that `n` parts ran on, each waiting for all to begin.
    fn threads_of(n: usize) -> std::collections::HashSet<std::thread::ThreadId> {
        let seen = Mutex::new(std::collections::HashSet::new());
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(30);
        all(0..n, &|_| {
            seen.lock().unwrap().insert(std::thread::current().id());
            while seen.lock().unwrap().len() < n && std::time::Instant::now() < deadline {
                std::thread::yield_now();
            }
        });
        seen.into_inner().unwrap()
    }

    #[test]
    fn helpers_are_as_many_as_needed_and_stay() {
        assert!(threads_of(1).len() == 1);
        assert!(HELPERS.take().is_none());
        assert_eq!(threads_of(2).len(), 2);
        let five = threads_of(5);
        assert_eq!(five.len(), 5);
        assert!(five == threads_of(5));
    }
}
