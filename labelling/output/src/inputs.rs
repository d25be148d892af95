//! A command's input files, which its output must not overwrite.

use super::{identity, resolved};
use anyhow::{bail, ensure};
use quorum_core::RunConfig;
use quorum_corrections::file_of;
use quorum_corrections::labels_file::{REVISIONS, find_run};
use quorum_data::{Limits, decode};
use quorum_store::record::skipped;
use quorum_store::rundir::reviewed::REVIEW;
use quorum_store::rundir::{CONFIG, ENDPOINTS, LEDGER, LOCK, REPORT, ROWS};
use quorum_store::settings::LOADER;
use std::collections::HashSet;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

/// Extensions of results that would be read as rows in a data folder.
const TABLES: &[&str] = &["jsonl", "json", "csv", "tsv", "parquet", "xlsx"];
/// Extensions of a model's files. Other files in its directory, such as results, may be replaced.
const MODEL: &[&str] = &["safetensors", "json", "jinja", "txt", "model", "md", ""];
const IMAGES: &[&str] = &["png", "jpg", "jpeg", "webp", "gif", "bmp", "tif", "tiff"];
/// Number of bytes read to find an image's dimensions.
const IMAGE_HEADER: u64 = 1 << 20;

#[derive(Default)]
pub struct Inputs {
    /// Files, and folders with all that is in them.
    paths: Vec<PathBuf>,
    /// Data folders, each with the split that is read; empty for all.
    folders: Vec<(PathBuf, String)>,
}

impl Inputs {
    /// The model, data and labels of a configuration.
    pub fn from_config(config: &RunConfig) -> Self {
        Self::default().config(config)
    }

    pub fn config(self, config: &RunConfig) -> Self {
        let model = entries(config.model.path.as_ref()).filter(|file| file.is_file() && has_extension(file, MODEL));
        let known = config.teacher.known_labels.iter().map(|source| Path::new(file_of(source)));
        self.files(model)
            .files(known.filter(|path| path.is_file()))
            .data(&config.data.train)
            .data(&config.data.test)
            .data(&config.data.train_labels)
    }

    /// Adds a run's own files, and the model and data it was trained from.
    pub fn run(self, dir: &Path) -> Self {
        let inputs = self.files(entries(dir).filter(|path| is_of_a_run(path)));
        // The command itself reports a run that cannot be read.
        match LOADER.load_resolved(&dir.join(CONFIG), &[]) {
            Ok(config) => inputs.config(&config),
            Err(_) => inputs,
        }
    }

    pub fn files(mut self, paths: impl IntoIterator<Item = impl Into<PathBuf>>) -> Self {
        self.paths.extend(paths.into_iter().map(Into::into));
        self
    }

    /// Adds a data source: a file, a folder, `DIR#SPLIT`, or a list of these.
    pub fn data(self, source: &str) -> Self {
        quorum_core::config::sources::split(source).iter().fold(self, |inputs, place| inputs.add_place(place))
    }

    fn add_place(mut self, source: &str) -> Self {
        let parts = source.rsplit_once('#').filter(|_| !Path::new(source).exists());
        let (path, split) = parts.unwrap_or((source, ""));
        // In DIR/SUBSET#SPLIT, the subset need not be a folder.
        let mut candidates = Path::new(path).ancestors().take(if parts.is_some() { 2 } else { 1 });
        let path = candidates.find_map(|path| path.canonicalize().ok());
        self.folders.extend(path.clone().filter(|path| path.is_dir()).map(|dir| (dir, split.to_owned())));
        self.files(path)
    }

    /// Refuses an output that would replace an input, or become part of one.
    pub(crate) fn protect(&self, output: &Path) -> anyhow::Result<()> {
        let real = resolved(output);
        let shown = output.display();
        if real.is_file() {
            if let Some(input) = self.find(&real) {
                bail!("cannot write {shown}: it is the input {}; choose another file", input.display());
            }
            let is_filled = real.metadata().is_ok_and(|file| file.len() > 0);
            ensure!(
                !is_filled || find_run(output).or_else(|| find_run(&real)).is_none(),
                "{shown} exists, and may hold corrections; choose another file, give `label` the option \
                 --continue, or let `quorum review {}` read them before you move it away",
                quorum_core::shell::path(output)
            );
            // Rows can refer to images anywhere, and no command outputs an image, so never overwrite one.
            ensure!(!is_image(&real), "cannot write {shown}: it is an image, and may be an input; choose another file");
        }
        if let Some(run) = real.ancestors().find(|path| is_of_a_run(path)).and_then(Path::parent) {
            bail!("cannot write {shown}: it belongs to the run in {}; choose another name", run.display());
        }
        let reads = |(dir, split): &(PathBuf, String)| {
            real.strip_prefix(dir).is_ok_and(|name| name.to_string_lossy().contains(split))
        };
        ensure!(
            !(has_extension(&real, TABLES) && self.folders.iter().any(reads)),
            "cannot write {shown}: it is inside the input folder, where it would be read as data; choose a file \
             outside it"
        );
        Ok(())
    }

    /// Whether this resolved path lies inside a folder of data.
    pub(crate) fn surrounds(&self, path: &Path) -> bool {
        self.folders.iter().any(|(folder, _)| path.starts_with(folder))
    }

    /// The input that is the same file as `file`.
    fn find(&self, file: &Path) -> Option<PathBuf> {
        let target = identity(file)?;
        let mut pending = self.paths.clone();
        let mut visited = HashSet::new();
        while let Some(path) = pending.pop() {
            let found = identity(&path);
            if found == Some(target) {
                return Some(path);
            }
            if path.is_dir() && visited.insert(found) {
                // HTML reports and SVG charts are never data, even inside an input folder.
                pending.extend(entries(&path).filter(|entry| !has_extension(entry, &["html", "svg"])));
            }
        }
        None
    }
}

fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    extensions.iter().any(|extension| path.extension().unwrap_or_default().eq_ignore_ascii_case(extension))
}

fn is_image(file: &Path) -> bool {
    let mut header = Vec::new();
    let read = File::open(file).and_then(|file| file.take(IMAGE_HEADER).read_to_end(&mut header));
    has_extension(file, IMAGES) || (read.is_ok() && decode::dimensions(&header, &Limits::default()).is_ok())
}

/// Whether `path` is an entry of a run directory that the run writes, now or later.
fn is_of_a_run(path: &Path) -> bool {
    const FILES: &[&str] = &[
        CONFIG,
        ROWS,
        REPORT,
        ENDPOINTS,
        LOCK,
        REVISIONS,
        skipped::FILE,
        "owner.json",
        "evaluations.jsonl",
        "metrics.jsonl",
        "timing.jsonl",
        "trace.json",
    ];
    const FOLDERS: &[&str] = &["checkpoints", "logs", "tensorboard", "weights", REVIEW];
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let evaluated = name.strip_prefix("eval-").and_then(|rest| rest.strip_suffix(".jsonl"));
    let own = FILES.iter().chain(FOLDERS).any(|own| name == *own)
        || name.starts_with(LEDGER)
        || evaluated.is_some_and(|step| matches!(step, "before" | "after") || step.parse::<u64>().is_ok());
    own && path.with_file_name(LEDGER).is_file()
}
