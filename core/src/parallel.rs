//! Parallel maps whose results do not depend on the number of threads.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};

/// The number of cores that this process may use; 1 if the system does not say.
pub fn count_cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Runs jobs `0..n` on up to `threads` threads; results in job order.
///
/// # Errors
/// The first error in job order, or `ended(message)` if a job panics.
pub fn parallel<R: Send, E: Send>(
    threads: usize,
    n: usize,
    ended: impl Fn(String) -> E,
    job: impl Fn(usize) -> Result<R, E> + Sync,
) -> Result<Vec<R>, E> {
    if threads.min(n) <= 1 {
        let all = || (0..n).map(&job).collect();
        return catch_unwind(AssertUnwindSafe(all)).unwrap_or_else(|panic| Err(ended(panic_text(&*panic))));
    }
    let next = AtomicUsize::new(0);
    let work = || {
        let mut mine = Vec::new();
        loop {
            let i = next.fetch_add(1, Ordering::Relaxed);
            if i >= n {
                return mine;
            }
            mine.push((i, job(i)));
        }
    };
    let parts = std::thread::scope(|scope| {
        let handles: Vec<_> = (0..threads.min(n)).map(|_| scope.spawn(work)).collect();
        handles.into_iter().map(|h| h.join().map_err(|p| ended(panic_text(&*p)))).collect::<Result<Vec<_>, _>>()
    })?;
    let mut done: Vec<(usize, Result<R, E>)> = parts.into_iter().flatten().collect();
    done.sort_by_key(|d| d.0);
    done.into_iter().map(|d| d.1).collect()
}

/// Maps `one` over `items` on all cores, preserving order.
/// If a thread panics, every item of its chunk maps to `failed()`.
pub fn each<T: Sync, R: Send>(items: &[T], one: impl Fn(&T) -> R + Sync, failed: impl Fn() -> R) -> Vec<R> {
    let threads = count_cores();
    let share = items.len().div_ceil(threads).max(1);
    let of = |part: &[T]| part.iter().map(&one).collect::<Vec<R>>();
    std::thread::scope(|scope| {
        let of = &of;
        let parts: Vec<_> = items.chunks(share).map(|part| (part.len(), scope.spawn(move || of(part)))).collect();
        let join = |(n, part): (usize, std::thread::ScopedJoinHandle<'_, Vec<R>>)| {
            part.join().unwrap_or_else(|_| (0..n).map(|_| failed()).collect())
        };
        parts.into_iter().flat_map(join).collect()
    })
}

/// Extracts the message from a panic payload.
pub fn panic_text(payload: &(dyn Any + Send)) -> String {
    let text = payload.downcast_ref::<&str>().map(|s| (*s).to_owned());
    text.or_else(|| payload.downcast_ref::<String>().cloned()).unwrap_or_else(|| "unknown panic".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_errors_and_panics_are_the_same_for_any_number_of_threads() {
        let of = |threads, wrong: &'static [usize], fatal: usize| {
            parallel(
                threads,
                9,
                |message| format!("ended: {message}"),
                |i| match i {
                    _ if i == fatal => panic!("job {i}"),
                    _ if wrong.contains(&i) => Err(format!("wrong {i}")),
                    _ => Ok(i * i),
                },
            )
        };
        for threads in [1, 2, 20] {
            assert_eq!(of(threads, &[], 9).unwrap(), [0, 1, 4, 9, 16, 25, 36, 49, 64]);
            assert_eq!(of(threads, &[7, 5], 9).unwrap_err(), "wrong 5");
            assert_eq!(of(threads, &[], 3).unwrap_err(), "ended: job 3");
        }
        assert!(parallel(2, 0, |_| (), |_| Ok(())).unwrap().is_empty());
    }

    #[test]
    fn every_item_has_a_result_even_behind_a_panic() {
        let items: Vec<usize> = (0..50).collect();
        assert_eq!(each(&items, |i| i + 1, || 0), (1..51).collect::<Vec<_>>());
        let some = each(&items, |i| if *i == 49 { panic!("last") } else { i + 1 }, || 0);
        assert_eq!((some.len(), some[49]), (50, 0));
    }
}
