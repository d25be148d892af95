//! Measures time and peak memory, and takes the median of repeats.

/// Milliseconds of each repeat, sorted: of the processor, and on the clock.
pub fn timings(repeats: usize, mut work: impl FnMut() -> anyhow::Result<()>) -> anyhow::Result<[Vec<f64>; 2]> {
    work()?;
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..repeats.max(1) {
        let start = cpu_seconds();
        let clock = std::time::Instant::now();
        work()?;
        times[0].push((cpu_seconds() - start) * 1e3);
        times[1].push(clock.elapsed().as_secs_f64() * 1e3);
    }
    times.iter_mut().for_each(|times| times.sort_by(f64::total_cmp));
    Ok(times)
}

/// The middle one, the upper of two; NaN of none.
pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}

/// Processor time of this process.
pub fn cpu_seconds() -> f64 {
    let mut t = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is valid for the call.
    unsafe { libc::clock_gettime(libc::CLOCK_PROCESS_CPUTIME_ID, &mut t) };
    t.tv_sec as f64 + t.tv_nsec as f64 * 1e-9
}

/// Peak resident memory of this process.
pub fn peak_rss_mb() -> f64 {
    // SAFETY: an all-zero rusage is valid, and the pointer is valid for the call.
    let usage = unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        libc::getrusage(libc::RUSAGE_SELF, &mut usage);
        usage
    };
    // macOS counts bytes, Linux KiB.
    usage.ru_maxrss as f64 / if cfg!(target_os = "macos") { 1024.0 * 1024.0 } else { 1024.0 }
}

/// Peak resident memory in KiB, from the text of `/proc/PID/status`.
pub fn peak_rss_kb(status: &str) -> Option<u64> {
    status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next()?.parse().ok())
}
