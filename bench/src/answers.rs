//! How fast answers are compared, in processor time: pairs a second for plain ones and for LaTeX, and the slowest of
//! long and nested ones.

use crate::measure::cpu_seconds;
use anyhow::{Context, ensure};
use quorum_core::answer::{Notation, canonical_in, equivalent};
use serde::{Deserialize, Serialize};
use std::hint::black_box;
use std::path::Path;

/// Arguments of `answers`.
#[derive(clap::Args)]
pub struct AnswersArgs {
    /// Processor seconds each set of pairs is compared for.
    #[arg(long, default_value_t = 2.0)]
    seconds: f64,
}

#[derive(Deserialize)]
struct Pair {
    a: String,
    b: String,
}

/// One JSON line.
#[derive(Serialize)]
struct AnswersLine {
    bench: &'static str,
    answers: &'static str,
    pairs: usize,
    bytes_an_answer: f64,
    pairs_per_cpu_second: f64,
}

/// What nests: opening and closing part.
const NESTS: [(&str, &str); 8] = [
    ("2^{x+", "}"),
    ("\\sqrt{x+", "}"),
    ("\\frac{1}{x+", "}"),
    ("\\sin(x+", ")"),
    ("(0,1)\\cup(", ")"),
    ("x<(", ")"),
    ("\\text{", "}"),
    ("(1,", ",2)"),
];

/// Prints the measurements, one JSON line each.
pub fn run(args: &AnswersArgs) -> anyhow::Result<()> {
    let pairs = pairs()?;
    let (latex, plain): (Vec<Pair>, Vec<Pair>) =
        pairs.into_iter().partition(|p| p.a.contains('\\') || p.b.contains('\\'));
    for (answers, pairs) in [("plain", &plain), ("latex", &latex)] {
        ensure!(!pairs.is_empty(), "there are no {answers} pairs");
        let began = cpu_seconds();
        let mut compared = 0;
        while cpu_seconds() - began < args.seconds {
            for p in pairs {
                black_box(equivalent(black_box(&p.a), black_box(&p.b)));
            }
            compared += pairs.len();
        }
        let pairs_per_cpu_second = compared as f64 / (cpu_seconds() - began);
        let bytes: usize = pairs.iter().map(|p| p.a.len() + p.b.len()).sum();
        let bytes_an_answer = bytes as f64 / (2 * pairs.len()) as f64;
        println!(
            "{}",
            serde_json::to_string(&AnswersLine {
                bench: "answers",
                answers,
                pairs: pairs.len(),
                bytes_an_answer,
                pairs_per_cpu_second
            })?
        );
    }
    let worst = hostile();
    println!(
        "{}",
        serde_json::json!({ "bench": "answers", "answers": "nested", "slowest_ms_per_kb": worst.0, "slowest": worst.1 })
    );
    Ok(())
}

/// The pairs of the repository's fixtures.
fn pairs() -> anyhow::Result<Vec<Pair>> {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures");
    let mut pairs = Vec::new();
    for file in ["answers/cases.jsonl", "answers/own.jsonl", "grading/grading_pairs.jsonl"] {
        let path = fixtures.join(file);
        let text = std::fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        // Cases of extraction have no pair.
        pairs.extend(text.lines().filter_map(|line| serde_json::from_str::<Pair>(line).ok()));
    }
    Ok(pairs)
}

/// Milliseconds a kilobyte of the slowest nested answer (the best of three tries: the first one warms up), and how it
/// begins.
fn hostile() -> (f64, String) {
    let nested = |n: usize| NESTS.iter().map(move |(open, close)| format!("{}1{}", open.repeat(n), close.repeat(n)));
    let cost = |answer: String| {
        let try_once = |_| {
            let began = cpu_seconds();
            black_box(canonical_in(black_box(&answer), Notation::Wide));
            (cpu_seconds() - began) * 1e3
        };
        let ms = (0..3).map(try_once).fold(f64::INFINITY, f64::min);
        // Below a kilobyte the fixed allowance is what counts.
        (ms / (answer.len() as f64 / 1024.0).max(1.0), answer.chars().take(24).collect::<String>())
    };
    [5, 20, 60, 200]
        .into_iter()
        .flat_map(nested)
        .map(cost)
        .fold((0.0, String::new()), |a, b| if b.0 > a.0 { b } else { a })
}
