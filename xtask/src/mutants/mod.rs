//! Mutants of cargo-mutants, all in one build: each becomes a branch that an environment variable takes, so that a
//! mutant costs a run of the tests that reach it and no build (mutant schemata, Untch et al. 1993).

mod build;
mod source;
mod suite;
mod trial;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

#[derive(clap::Args)]
pub struct MutantsArgs {
    /// What `cargo mutants --list --json` wrote.
    list: PathBuf,
    /// Where a copy of this repository is made, with the mutants in it.
    #[arg(long)]
    tree: PathBuf,
    /// Where caught.txt (each with the test that saw it), missed.txt and unfit.txt (what does not compile) go.
    #[arg(long)]
    out: PathBuf,
    /// Trust caught.txt and unfit.txt that are there: after an interruption, or when only tests were added since.
    #[arg(long)]
    resume: bool,
    /// Mutants that no test sees, with reasons. They count as survivors and are not tried.
    #[arg(long)]
    explained: PathBuf,
    /// Picks a sample; without it all mutants are tried.
    #[arg(long)]
    seed: Option<u64>,
    /// Mutants in a sample.
    #[arg(long, default_value_t = 200)]
    size: usize,
    /// Only mutants whose names contain one of these, like core/src/vote.rs.
    #[arg(long, num_args = 1..)]
    only: Vec<String>,
    /// Only test programs whose names start with one of these, like core/ or learner/steps.
    #[arg(long, num_args = 1..)]
    programs: Vec<String>,
    /// Seconds of tests after which a mutant counts as a survivor.
    #[arg(long, default_value_t = f64::INFINITY)]
    budget: f64,
    /// Tests that run at once.
    #[arg(long, default_value_t = quorum_core::parallel::count_cores())]
    jobs: usize,
}

/// One entry of cargo-mutants' list, as far as it matters.
#[derive(Deserialize)]
struct Mutant {
    name: String,
    /// The name without line and column, which drift; from the second of one such name on with its count, as in
    /// `… in raised (2)`.
    #[serde(skip)]
    key: String,
    function: Option<Function>,
    file: PathBuf,
    genre: String,
    replacement: String,
    span: Span,
}

#[derive(Deserialize)]
struct Function {
    function_name: String,
}

#[derive(Deserialize)]
struct Span {
    start: Position,
    end: Position,
}

/// Line and column in characters, both from 1.
#[derive(Deserialize, Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Position {
    line: usize,
    column: usize,
}

pub fn run(args: &MutantsArgs) -> Result<()> {
    let mutants = listed(&read(&args.list)?)?;
    let explained = read(&args.explained)?;
    let explained = explanations(&explained, &mutants)?;
    std::fs::create_dir_all(&args.tree)?;
    std::fs::create_dir_all(&args.out)?;
    let tree = args.tree.canonicalize()?;
    let out = args.out.canonicalize()?;
    if !args.resume {
        ["caught.txt", "unfit.txt"].iter().try_for_each(|name| std::fs::write(out.join(name), ""))?;
    }
    let mut chosen: Vec<_> = mutants.iter().enumerate().collect();
    chosen.retain(|(_, m)| args.only.is_empty() || args.only.iter().any(|part| m.name.contains(part)));
    let size = args.seed.map_or(usize::MAX, |_| args.size);
    if let Some(seed) = args.seed {
        chosen.sort_by_cached_key(|(_, m)| *blake3::hash(format!("{seed} {}", m.key).as_bytes()).as_bytes());
        // Every branch costs time to compile and to run; the spare ones stand in for those that do not compile.
        chosen.truncate(size.saturating_mul(2));
    }
    let numbers: HashSet<usize> = chosen.iter().map(|(number, _)| *number).collect();
    let (mut programs, without) = build::build(&tree, &mutants, &numbers, &out.join("unfit.txt"))?;
    programs.retain(|p| args.programs.is_empty() || args.programs.iter().any(|start| p.name.starts_with(start)));
    let tests = suite::survey(&programs, args.jobs)?;

    chosen.retain(|(number, _)| !without.contains(number));
    chosen.truncate(size);
    let all = chosen.len();
    ensure!(all > 0, "there is nothing to mutate");
    chosen.retain(|(_, m)| !explained.contains(m.key.as_str()));
    let missed = trial::run(&tests, &chosen, args, &out)?;
    let survivors = missed + all - chosen.len();
    let percent = 100.0 * survivors as f64 / all as f64;
    println!("{survivors} of {all} mutants survive ({percent:.1} %), {missed} of them without an explanation");
    ensure!(missed == 0, "a test or an explanation is missing for those in {}", out.join("missed.txt").display());
    ensure!(percent < 5.0, "5 % or more survive");
    Ok(())
}

fn read(path: &Path) -> Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("{} cannot be read", path.display()))
}

fn listed(json: &str) -> Result<Vec<Mutant>> {
    let mut mutants: Vec<Mutant> = serde_json::from_str(json).context("not a list of `cargo mutants --list --json`")?;
    let mut counts = HashMap::<String, usize>::new();
    for mutant in &mut mutants {
        let what = mutant.name.split_once(": ").map_or("", |(_, what)| what);
        let key = format!("{}: {what}", mutant.file.display());
        let count = counts.entry(key.clone()).and_modify(|count| *count += 1).or_insert(1);
        mutant.key = if *count == 1 { key } else { format!("{key} ({count})") };
    }
    Ok(mutants)
}

/// The keys in lines `KEY # REASON`; each must have its reason and its mutant.
fn explanations<'a>(text: &'a str, mutants: &[Mutant]) -> Result<HashSet<&'a str>> {
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let keys = lines.map(|line| {
        let (key, _) = line.split_once(" # ").with_context(|| format!("a reason is missing after ` # `: {line}"))?;
        ensure!(mutants.iter().any(|m| m.key == key), "this explains a mutant that is gone; remove the line: {line}");
        Ok(key)
    });
    keys.collect()
}
