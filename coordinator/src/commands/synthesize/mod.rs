//! `quorum synthesize`: has the model generate new data from existing data. Its sample-only runs are kept next to the
//! output until that is complete, so the same command resumes.

mod ask;
mod describe;
mod pairs;
mod questions;
mod sampled;
mod synthesis;

pub use synthesis::SynthesizeOptions;

use crate::answers::synthesis::Summary;
use crate::options::RunOptions;
use crate::runs::work_dir;
use crate::show::print;
use anyhow::{Context, ensure};
use ask::Mode;
use quorum_core::text::count;
use quorum_data::Record;
use quorum_data::writer::write_parquet;
use quorum_output::{Inputs, Output};
use quorum_preflight::prepare::unusual::describe_data;
use quorum_preflight::prepare::{RunRequest, configuration, training_data};
use sampled::Asker;
use std::cell::Cell;
use std::fs::File;
use std::path::Path;
use synthesis::{Made, SynthesisInputs};

pub fn run(run: &RunOptions, options: &SynthesizeOptions) -> anyhow::Result<()> {
    let config = configuration(&RunRequest { resume: None, ..run.request() })?;
    if let Some(line) = quorum_preflight::prepare::fit::lacking(&config) {
        anyhow::bail!(line);
    }
    ensure!(options.to.extension().is_some_and(|e| e == "parquet"), "--to must name a .parquet file");
    let config = run.fetch_inputs(config, false)?;
    let inputs = Inputs::from_config(&config).files(&run.config);
    let files = [
        Output::fresh(&options.to, &inputs).context("--to")?,
        Output::new(&options.to.with_extension("sources.jsonl"), &inputs)?,
        Output::new(&Summary::beside(&options.to), &inputs)?,
    ];
    let data = training_data(&config)?;
    describe_data(Some(&data), None).iter().for_each(|note| quorum_cluster::logging::notify(note));
    let take = options.limit.map_or(data.len(), |n| (n as usize).min(data.len()));
    let from: Vec<&Record> = (0..take).filter_map(|i| data.get(i * data.len() / take.max(1))).collect();
    ensure!(
        options.mode == Mode::InContext || from.iter().all(|r| !r.images.is_empty()),
        "--mode {} asks about images, and some records have none",
        options.mode.name()
    );
    let work = options.to.with_added_extension("work");
    let lock = claim(&work)?;
    let asker = Asker { options: run, config: &config, work: work.clone(), seconds: Cell::default() };
    let synthesis = SynthesisInputs { asker, from, options };
    let (made, summary) = match options.mode {
        Mode::InContext | Mode::Direct => questions::make(&synthesis)?,
        Mode::Pairs => pairs::make(&synthesis)?,
        Mode::Describe => describe::make(&synthesis)?,
    };
    let selected = count(made.len() as u64, "question");
    let to = options.to.display();
    let summary = Summary { kept: made.len(), seconds: synthesis.asker.seconds.get(), ..summary };
    let Summary { written, valid, new, answerable, .. } = summary;
    print(&format!("{written} written, {valid} valid, {new} new, {answerable} answerable"));
    publish(&files, made, &summary)?;
    drop(lock);
    // What was sampled is no longer needed.
    std::fs::remove_dir_all(&work).with_context(|| work.display().to_string())?;
    print(&format!("{selected} in {to}; train on them with --data {to}{}", options.mode.learned()));
    Ok(())
}

/// Claims the work directory. One from an earlier release has no lock file, and is recognised by holding nothing but
/// rounds of prompts. A round writes `NAME.parquet`, then `NAME.toml`, then the run `NAME`.
fn claim(work: &Path) -> anyhow::Result<File> {
    work_dir::claim(work, "synthesize", |entry| {
        let has = |extension| entry.with_extension(extension).is_file();
        let named =
            ["ask", "answer", "check", "describe"].iter().any(|round| entry.with_extension("").ends_with(round));
        named && has("parquet") && entry.extension().map_or(has("toml"), |e| e == "parquet" || e == "toml")
    })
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
            let first = claim(work.path());
            let second = claim(work.path()).unwrap_err().to_string();
            assert_eq!((first.is_ok(), work.path().join("synthesize.lock").exists()), (own, own), "{files}");
            assert!(second.contains(if own { "is using" } else { "holds other files" }), "{files}: {second}");
        }
    }
}
