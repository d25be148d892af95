//! This processor's peak rates of in-register multiply-adds and memory reads, on one core and on all.
//! They show how far a measured speed is from the hardware limit.

use crate::measure::cpu_seconds;
use quorum_engine::instruction_set;
use serde::Serialize;
#[cfg(target_arch = "aarch64")]
use std::arch::aarch64::*;
#[cfg(target_arch = "x86_64")]
use std::arch::x86_64::*;
use std::hint::black_box;
use std::time::Instant;

/// Sums that run side by side, so that none waits for itself; each multiply-add is of one register.
const CHAINS: usize = if cfg!(target_arch = "aarch64") { 24 } else { 12 };

/// One JSON line.
#[derive(Serialize)]
struct PeakLine {
    cpu: String,
    instruction_set: &'static str,
    cores: usize,
    /// 10⁹ floating-point operations a second in f32, a multiply-add being two.
    gflops_one_core: f64,
    gflops_all_cores: f64,
    /// 10⁹ bytes read a second from memory that no cache holds.
    memory_gb_s_one_core: f64,
    memory_gb_s_all_cores: f64,
}

/// Prints the line.
pub fn run() -> anyhow::Result<()> {
    let cores = std::thread::available_parallelism()?.get();
    let data = vec![1u64; 1 << 26];
    let line = PeakLine {
        cpu: cpu_model(),
        instruction_set: instruction_set(),
        cores,
        gflops_one_core: gflops(),
        gflops_all_cores: together(cores, |_| flops(1 << 27)) * 1e-9,
        memory_gb_s_one_core: together(1, |i| read(&data, i, 1)) * 1e-9,
        memory_gb_s_all_cores: together(cores, |i| read(&data, i, cores)) * 1e-9,
    };
    println!("{}", serde_json::to_string(&line)?);
    Ok(())
}

/// The processor's name.
pub fn cpu_model() -> String {
    quorum_cluster::os::cpu_model().unwrap_or_else(|| "unknown".into())
}

/// The best of a few short runs on one core, 10⁹ operations a second of processor time.
pub fn gflops() -> f64 {
    let once = || {
        let start = cpu_seconds();
        let operations = flops(1 << 22);
        operations / (cpu_seconds() - start) * 1e-9
    };
    (0..15).map(|_| once()).fold(0.0, f64::max)
}

/// What `work` does on `threads` threads at once, a second of wall time.
fn together(threads: usize, work: impl Fn(usize) -> f64 + Sync) -> f64 {
    let work = &work;
    let once = || {
        let start = Instant::now();
        let done: f64 = std::thread::scope(|scope| {
            let all: Vec<_> = (0..threads).map(|i| scope.spawn(move || work(i))).collect();
            all.into_iter().filter_map(|t| t.join().ok()).sum()
        });
        done / start.elapsed().as_secs_f64()
    };
    (0..3).map(|_| once()).fold(0.0, f64::max)
}

/// Does `turns` × [`CHAINS`] multiply-adds of whole registers; returns the operations.
fn flops(turns: usize) -> f64 {
    let lanes = match instruction_set() {
        #[cfg(target_arch = "x86_64")]
        // SAFETY: the engine found this instruction set.
        "avx512" => unsafe { chains_512(turns) },
        #[cfg(target_arch = "x86_64")]
        // SAFETY: as above.
        "avx2" => unsafe { chains_256(turns) },
        #[cfg(target_arch = "aarch64")]
        // SAFETY: as above.
        "neon" => unsafe { chains_128(turns) },
        _ => return f64::NAN,
    };
    2.0 * (turns * CHAINS * lanes) as f64
}

macro_rules! chains {
    ($name:ident, $features:literal, $lanes:literal, $set:ident, $fma:ident) => {
        #[target_feature(enable = $features)]
        fn $name(turns: usize) -> usize {
            let x = $set(black_box(0.5));
            let y = $set(black_box(1.0));
            let mut sums = [(); CHAINS].map(|()| $set(black_box(2.0)));
            for _ in 0..turns {
                for sum in &mut sums {
                    *sum = $fma(*sum, x, y);
                }
            }
            black_box(sums);
            $lanes
        }
    };
}

#[cfg(target_arch = "x86_64")]
chains!(chains_512, "avx512f", 16, _mm512_set1_ps, _mm512_fmadd_ps);
#[cfg(target_arch = "x86_64")]
chains!(chains_256, "avx2,fma", 8, _mm256_set1_ps, _mm256_fmadd_ps);
#[cfg(target_arch = "aarch64")]
chains!(chains_128, "neon", 4, vdupq_n_f32, vfmaq_f32);

/// Reads share `i` of `threads` of `data`, four times; returns the bytes.
fn read(data: &[u64], i: usize, threads: usize) -> f64 {
    let share = data.len() / threads;
    for _ in 0..4 {
        black_box(data[i * share..][..share].iter().fold(0, |sum, x| sum ^ x));
    }
    4.0 * 8.0 * share as f64
}
