//! Time and memory of the pool stage on synthetic rows that all have the same question.

use crate::measure::{cpu_seconds, peak_rss_mb};
use anyhow::ensure;
use quorum_core::config::PoolSection;
use quorum_core::pool::{BLOCK, Features, Row, pseudo_labels};
use quorum_core::seed::Stream;
use std::time::Instant;

const CLASSES: usize = 34;

/// Arguments of `pool`.
#[derive(clap::Args)]
pub struct PoolArgs {
    /// Sizes of the pool, ascending.
    #[arg(long, value_delimiter = ',', default_value = "25000,100000")]
    rows: Vec<usize>,
    /// Width of the features; SmolVLM-256M's by default.
    #[arg(long, default_value_t = 576)]
    width: usize,
}

/// Features scatter around the centre of their class.
/// The teacher scores every class, and prefers a wrong one in a third of the rows.
fn rows(count: usize, width: usize) -> Vec<Row> {
    let noise = |name, i: usize| {
        let mut stream = Stream::named(name, &[i as u64]);
        Vec::from_iter((0..width).map(|j| stream.uniform(j as u64) as f32))
    };
    let centres: Vec<_> = (0..CLASSES).map(|class| noise("centre", class)).collect();
    let row = |i: usize| {
        let features = Vec::from_iter(noise("row", i).iter().zip(&centres[i % CLASSES]).map(|(x, centre)| x + centre));
        let first = if i.is_multiple_of(3) { i / 3 } else { i };
        let answers = (0..CLASSES).map(|k| ((first + k) % CLASSES, if k == 0 { 0.67 } else { 0.01 })).collect();
        Row { question: 0, answers, voted: false, eligible: true, features: Features::new(&features) }
    };
    (0..count).map(row).collect()
}

/// Prints one JSON line a size. `per_row_ratio` is the CPU time of a row against the first size's: 1 if time grows
/// linearly.
pub fn run(args: &PoolArgs) -> anyhow::Result<()> {
    let rule = PoolSection { prior: 1.0, neighbours: 5, keep: 0.7, ..PoolSection::default() };
    let threads = std::thread::available_parallelism()?;
    let mut first = None;
    for &count in &args.rows {
        let rows = rows(count, args.width);
        let began = Instant::now();
        let cpu = cpu_seconds();
        let labels = pseudo_labels(&rows, &rule, threads.get());
        let seconds = began.elapsed().as_secs_f64();
        let cpu = cpu_seconds() - cpu;
        let near = labels.iter().flatten().filter(|label| label.neighbours.len() == 5).count();
        ensure!(near == count, "only {near} of {count} rows were averaged with their neighbours");
        let per_row = cpu / count as f64;
        let line = serde_json::json!({
            "rows": count, "width": args.width, "block": BLOCK, "seconds": seconds, "cpu_seconds": cpu,
            "per_row_ratio": per_row / *first.get_or_insert(per_row), "peak_mb": peak_rss_mb(),
        });
        println!("{line}");
    }
    Ok(())
}
