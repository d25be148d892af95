//! The table of `bench/adapt.sh`: every row's answers, graded alike by the test labels and without the synonyms of
//! `--choices`.

use anyhow::{Context, ensure};
use quorum_core::answer::{Grader, Notation};
use quorum_data::{Dataset, OpenOptions};
use quorum_votes::comparison::{JUDGEMENTS, Judgement, Tally, differ};
use quorum_votes::outcome::Level;
use std::path::{Path, PathBuf};

const DRAWS: u64 = 100;

/// Arguments of `adapt`.
#[derive(clap::Args)]
pub struct AdaptArgs {
    /// The folder that `bench/adapt.sh` writes.
    out: PathBuf,
}

/// The answer to each test question, and whether it is right.
type Graded = Vec<(Option<String>, bool)>;

fn graded(file: &Path, test: &Dataset, grader: &Grader) -> anyhow::Result<Graded> {
    let text = std::fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
    ensure!(text.lines().count() == test.len(), "{} does not have one line for each test row", file.display());
    let grade = |(line, record): (&str, &quorum_data::Record)| {
        let row: serde_json::Value = serde_json::from_str(line)?;
        ensure!(
            row["row"] == record.row && row["error"].is_null(),
            "{}: row {} is not answered",
            file.display(),
            record.row
        );
        let label =
            record.answer.as_deref().and_then(|label| grader.label(label)).context("a test row has no label")?;
        let answer = row["answer"].as_str();
        let right = answer.and_then(|answer| grader.read(answer)).is_some_and(|answer| label.accepts_answer(&answer));
        Ok((answer.map(str::to_owned), right))
    };
    text.lines().zip(test.records()).map(grade).collect()
}

fn sorted(dir: &Path, matches: impl Fn(&Path) -> bool) -> anyhow::Result<Vec<PathBuf>> {
    let entries = std::fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))?;
    let mut paths: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).filter(|path| matches(path)).collect();
    paths.sort();
    Ok(paths)
}

/// Prints CSV, in points. The last two columns count the seeded draws of 60 judgements that `compare` would call
/// improved, and worse.
pub fn run(args: &AdaptArgs) -> anyhow::Result<()> {
    let grader = Grader::from(Notation::Text);
    let name = |path: &Path| path.file_stem().unwrap_or_default().display().to_string();
    println!("set,row,n,accuracy,gain,low,high,differing,draws_improved,draws_worse");
    for set in sorted(&args.out, |set| set.join("start.jsonl").is_file())? {
        let test = Dataset::open(&set.join("data/test.jsonl"), &OpenOptions::default())?;
        let n = test.len();
        let start = graded(&set.join("start.jsonl"), &test, &grader)?;
        for file in sorted(&set, |file| file.extension().is_some_and(|extension| extension == "jsonl"))? {
            let row = graded(&file, &test, &grader)?;
            let differing = start.iter().zip(&row).filter(|(a, b)| differ(&grader, a.0.as_deref(), b.0.as_deref()));
            let judged = Vec::from_iter(differing.map(|(a, b)| Judgement { start_right: a.1, candidate_right: b.1 }));
            let gain = Tally::from_sample(n, judged.len(), judged.iter().copied()).gain();
            let draws =
                |level| (0..DRAWS).filter(|&seed| Tally::drawn(n, &judged, JUDGEMENTS, seed).level() == level).count();
            let accuracy = row.iter().filter(|(_, right)| *right).count() as f64 / n as f64;
            let points =
                [accuracy, gain.change, gain.interval[0], gain.interval[1]].map(|x| format!("{:.1}", 100.0 * x));
            let improved = draws(Level::Improved);
            let worse = draws(Level::Worse);
            println!("{},{},{n},{},{},{improved},{worse}", name(&set), name(&file), points.join(","), judged.len());
        }
    }
    Ok(())
}
