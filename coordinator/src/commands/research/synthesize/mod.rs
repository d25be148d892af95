//! `coordinator synthesize`: has the model generate new data from existing data. Its sample-only runs are kept next to the output until that is
//! complete, so the same command resumes.

mod ask;
mod describe;
mod pairs;
mod questions;
mod sampled;
pub(super) mod summary;

use crate::commands::options::RunOptions;
use crate::commands::output::{Inputs, Output};
use crate::show::print;
use anyhow::{Context, ensure};
use ask::Mode;
use clap::Args;
use quorum_core::text::count;
use quorum_data::Record;
use quorum_data::writer::write_parquet;
use quorum_preflight::prepare::unusual::of_data;
use quorum_preflight::prepare::{RunRequest, configuration, training_data};
use sampled::Asker;
use serde_json::Value;
use std::cell::Cell;
use std::path::PathBuf;
use summary::Summary;

#[derive(Debug, Clone, Args)]
pub struct SynthesizeOptions {
    /// New data set, usable as --data. Each question's source is written next to it.
    #[arg(long, value_name = "FILE.parquet")]
    pub to: PathBuf,
    /// What to generate.
    #[arg(long, value_enum, default_value_t)]
    pub mode: Mode,
    /// Use only N evenly spaced source records.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub limit: Option<u32>,
    /// Questions per source record. Default: 4, or 16 for pairs.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub each: Option<u32>,
    /// Samples used to filter each question or pair; 0 keeps all.
    #[arg(long, default_value_t = 8, value_name = "N")]
    pub votes: u32,
    /// Keep questions whose agreement is in this range.
    #[arg(long, default_value = "0.5,0.95", value_name = "LOW,HIGH", value_parser = band)]
    pub band: Band,
    /// Keep pairs that the model calls correct with more than this probability.
    #[arg(long, default_value_t = 0.7, value_name = "P")]
    pub sure: f32,
    /// Custom generation prompt; {question} and {answer} are filled in for new questions.
    #[arg(long, value_name = "TEXT")]
    pub ask: Option<String>,
    /// Custom yes/no prompt for checking pairs, with {question} and {answer}.
    #[arg(long, value_name = "TEXT")]
    pub check: Option<String>,
    /// Generation temperature. Default: 1, or 0.2 for descriptions.
    #[arg(long, value_name = "T")]
    pub temperature: Option<f32>,
}

/// Minimum and maximum agreement.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Band(f32, f32);

fn band(text: &str) -> Result<Band, String> {
    let parts =
        text.split_once(',').and_then(|(low, high)| Some((low.trim().parse().ok()?, high.trim().parse().ok()?)));
    parts
        .filter(|(low, high)| 0.0 <= *low && low <= high && *high <= 1.0)
        .map(|(low, high)| Band(low, high))
        .ok_or_else(|| "give two shares between 0 and 1, the low one first, e.g. 0.5,0.95".into())
}

/// The inputs that all modes share.
struct SynthesisInputs<'a> {
    asker: Asker<'a>,
    /// The source records.
    from: Vec<&'a Record>,
    options: &'a SynthesizeOptions,
}

/// A record of the new data set, and its line in the sources file.
struct Made {
    record: Record,
    source: Value,
}

pub fn synthesize(run: &RunOptions, options: &SynthesizeOptions) -> anyhow::Result<()> {
    let config = configuration(&RunRequest { resume: None, ..run.request() })?;
    if let Some(line) = quorum_preflight::prepare::fit::lacking(&config) {
        anyhow::bail!(line);
    }
    ensure!(options.to.extension().is_some_and(|e| e == "parquet"), "--to must name a .parquet file");
    let config = run.fetched(config, false)?;
    let inputs = Inputs::of(&config).files(&run.config);
    let files = [
        Output::fresh(&options.to, &inputs).context("--to")?,
        Output::new(&options.to.with_extension("sources.jsonl"), &inputs)?,
        Output::new(&Summary::beside(&options.to), &inputs)?,
    ];
    let data = training_data(&config)?;
    of_data(Some(&data), None).iter().for_each(|note| quorum_cluster::logging::notify(note));
    let take = options.limit.map_or(data.len(), |n| (n as usize).min(data.len()));
    let from: Vec<&Record> = (0..take).filter_map(|i| data.get(i * data.len() / take.max(1))).collect();
    ensure!(
        options.mode == Mode::InContext || from.iter().all(|r| !r.images.is_empty()),
        "--mode {} asks about images, and some records have none",
        options.mode.name()
    );
    let mut work = options.to.as_os_str().to_owned();
    work.push(".work");
    let work = PathBuf::from(work);
    std::fs::create_dir_all(&work).with_context(|| format!("cannot make {}", work.display()))?;
    let asker = Asker { options: run, config: &config, work: work.clone(), seconds: Cell::default() };
    let synthesis = SynthesisInputs { asker, from, options };
    let (made, summary) = match options.mode {
        Mode::InContext | Mode::Direct => questions::make(&synthesis)?,
        Mode::Pairs => pairs::make(&synthesis)?,
        Mode::Describe => describe::make(&synthesis)?,
    };
    let (selected, to) = (count(made.len() as u64, "question"), options.to.display());
    let summary = Summary { kept: made.len(), seconds: synthesis.asker.seconds.get(), ..summary };
    let Summary { written, valid, new, answerable, .. } = summary;
    print(&format!("{written} written, {valid} valid, {new} new, {answerable} answerable"));
    publish(&files, made, &summary)?;
    // What was sampled is no longer needed.
    std::fs::remove_dir_all(&work).with_context(|| work.display().to_string())?;
    print(&format!("{selected} in {to}; train on them with --data {to}{}", options.mode.learned()));
    Ok(())
}

/// Writes the data set, its summary and the sources file, which has one line per question.
fn publish([data, sources, totals]: &[Output; 3], made: Vec<Made>, summary: &Summary) -> anyhow::Result<()> {
    let (records, lines): (Vec<Record>, Vec<String>) =
        made.into_iter().map(|made| (made.record, format!("{}\n", made.source))).unzip();
    sources.write(lines.concat())?;
    totals.write(serde_json::to_string_pretty(summary)? + "\n")?;
    // Write the data set last, because its presence marks completion.
    data.write_with(|draft| Ok(write_parquet(draft, &records)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_band_has_two_ends() {
        assert_eq!(band("0.5, 0.95"), Ok(Band(0.5, 0.95)));
        assert!(["", "0.5", "0.9,0.5", "0,2"].iter().all(|text| band(text).is_err()));
    }
}
