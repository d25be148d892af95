//! `quorum synthesize`: has the model generate new data from existing data. Its sample-only runs are kept next to the
//! output until that is complete, so the same command resumes.
//!
//! `--mode` decides what the model writes.
//!
//! - `in-context`: New questions, given the image, its question and any answer.
//! - `direct`: New questions, given only the image.
//! - `pairs`: Questions with answers, kept if the model confirms them with a probability above `--sure` (0.7). Train on
//!   these with `genixer`.
//! - `describe`: A description in front of each question. For STIC's second stage, run this with the exported `stic`
//!   model and train with `lmsi` and `rollout.max_prompt_tokens=0`.
//!
//! The model must be able to follow instructions. Duplicates and questions whose agreement is outside `--band` are
//! dropped, and `--each 1 --votes 0` is the paper's unfiltered procedure. `new.sources.jsonl` records the origin of
//! each question, and `new.summary.json` counts what passed each filter.

mod ask;
mod describe;
mod pairs;
mod questions;
mod sampled;
mod synthesis;

pub use ask::Mode;
pub use synthesis::SynthesizeOptions;

use crate::answers::synthesis::Summary;
use crate::options::RunOptions;
use crate::runs::work_dir;
use crate::show::print;
use anyhow::{Context, ensure};
use quorum_core::text::count;
use quorum_data::Record;
use quorum_data::writer::write_parquet;
use quorum_output::{Inputs, Output, OutputKind};
use quorum_preflight::prepare::unusual::describe_data;
use quorum_preflight::prepare::{RunRequest, configuration, training_data};
use sampled::PromptSampler;
use std::cell::Cell;
use std::fs::File;
use std::path::Path;
use synthesis::{SynthesisInputs, SynthesizedRecord};

pub fn run(run: &RunOptions, options: &SynthesizeOptions) -> anyhow::Result<()> {
    let config = configuration(&RunRequest { resume: None, ..run.request() })?;
    if let Some(line) = quorum_preflight::prepare::fit::lacking(&config) {
        anyhow::bail!(line);
    }
    ensure!(options.to.extension().is_some_and(|e| e == "parquet"), "--to must name a .parquet file");
    let config = run.fetch_inputs(config, false)?;
    let inputs = Inputs::from_config(&config).files(&run.config);
    let outputs = SynthesisOutputs::new(&options.to, &inputs)?;

    let data = training_data(&config)?;
    for note in describe_data(Some(&data), None) {
        quorum_cluster::logging::notify(&note);
    }
    let source_count = options.limit.map_or(data.len(), |limit| (limit as usize).min(data.len()));
    let evenly_spaced = (0..source_count).map(|index| index * data.len() / source_count);
    let sources: Vec<&Record> = evenly_spaced.filter_map(|row| data.get(row)).collect();
    ensure!(
        options.mode == Mode::InContext || sources.iter().all(|r| !r.images.is_empty()),
        "--mode {} asks about images, and some rows have none",
        options.mode.name()
    );

    let work = options.to.with_added_extension("work");
    let lock = claim_work_dir(&work)?;
    let sampler = PromptSampler { options: run, config: &config, work: work.clone(), seconds: Cell::default() };
    let synthesis = SynthesisInputs { sampler, sources, options };
    let (synthesized, summary) = match options.mode {
        Mode::InContext | Mode::Direct => questions::generate(&synthesis)?,
        Mode::Pairs => pairs::generate(&synthesis)?,
        Mode::Describe => describe::generate(&synthesis)?,
    };

    let selected = count(synthesized.len() as u64, "question");
    let to = options.to.display();
    let summary = Summary { kept: synthesized.len(), seconds: synthesis.sampler.seconds.get(), ..summary };
    let Summary { written, valid, new, answerable, .. } = summary;
    print(&format!("{written} written, {valid} valid, {new} new, {answerable} answerable"));
    outputs.write(synthesized, &summary)?;

    drop(lock);
    // What was sampled is no longer needed.
    std::fs::remove_dir_all(&work).with_context(|| work.display().to_string())?;
    print(&format!("{selected} in {to}; train on them with --data {to}{}", options.mode.training_flags()));
    Ok(())
}

/// Claims the work directory. One from an earlier release has no lock file, and is recognised by holding nothing but
/// rounds of prompts. A round writes `NAME.parquet`, then `NAME.toml`, then the run `NAME`.
fn claim_work_dir(work: &Path) -> anyhow::Result<File> {
    work_dir::claim(work, "synthesize", is_part_of_round)
}

fn is_part_of_round(entry: &Path) -> bool {
    let stem = entry.with_extension("");
    let has_round_name = ["ask", "answer", "check", "describe"].iter().any(|round| stem.ends_with(round));
    if !has_round_name || !entry.with_extension("parquet").is_file() {
        return false;
    }
    match entry.extension() {
        Some(extension) => extension == "parquet" || extension == "toml",
        None => entry.with_extension("toml").is_file(),
    }
}

/// The files that the command writes.
struct SynthesisOutputs {
    data: Output,
    /// Has one line per question, which says where it came from.
    sources: Output,
    summary: Output,
}

impl SynthesisOutputs {
    fn new(to: &Path, inputs: &Inputs) -> anyhow::Result<Self> {
        Ok(Self {
            data: Output::fresh(to, inputs).context("--to")?,
            sources: Output::new(&to.with_extension("sources.jsonl"), inputs, OutputKind::SynthesisSources)?,
            summary: Output::new(&Summary::beside(to), inputs, OutputKind::SynthesisSummary)?,
        })
    }

    fn write(&self, synthesized: Vec<SynthesizedRecord>, summary: &Summary) -> anyhow::Result<()> {
        let mut records = Vec::new();
        let mut source_lines = String::new();
        for SynthesizedRecord { record, source } in synthesized {
            records.push(record);
            source_lines += &format!("{source}\n");
        }
        self.sources.write(source_lines)?;
        self.summary.write(serde_json::to_string_pretty(summary)? + "\n")?;
        // Write the data set last, because its presence marks completion.
        self.data.write_with(|draft| Ok(write_parquet(draft, &records)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_work_directory_of_synthesize_is_claimed() {
        for (files, own) in [
            ("", true),
            ("ask.parquet", true),
            ("describe.parquet describe.toml describe/ledger.db", true),
            ("ask.parquet ask.toml ask/ledger.db check.parquet answer.parquet answer.toml", true),
            ("synthesize.lock ask.parquet ask.toml ask/ledger.db", true),
            ("notes.txt", false),
            ("mine.parquet", false),
            ("ask/notes.txt", false),
            ("ask.parquet ask/notes.txt", false),
            ("ask.parquet ask.toml ask.txt", false),
            ("answer.lock run/ledger.db", false),
        ] {
            let work = tempfile::tempdir().unwrap();
            for file in files.split_whitespace().map(|name| work.path().join(name)) {
                std::fs::create_dir_all(file.parent().unwrap()).unwrap();
                File::create(file).unwrap();
            }
            let first = claim_work_dir(work.path());
            let second = claim_work_dir(work.path()).unwrap_err().to_string();
            assert_eq!((first.is_ok(), work.path().join("synthesize.lock").exists()), (own, own), "{files}");
            assert!(second.contains(if own { "is using" } else { "holds other files" }), "{files}: {second}");
        }
    }
}
