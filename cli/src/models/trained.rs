//! A run, one of its checkpoints or any LoRA adapter, given in place of a model. It becomes a whole model's folder.

use super::checkpoint::{choose, recorded_digest};
use super::export::{Audience, export_checkpoint};
use super::export_options::ExportOptions;
use crate::runs::digest::digest_json;
use crate::runs::stored::{is_run, read_run};
use crate::show::card::lineage::{Lineage, LineageRun};
use crate::show::card::text::display_name;
use anyhow::{Context, anyhow, bail, ensure};
use quorum_cluster::logging::notify;
use quorum_core::config::{CacheSection, exported};
use quorum_core::digest::sha256_of;
use quorum_core::shell;
use quorum_hub::Part;
use quorum_model::adapter::SavedAdapter;
use quorum_model::memo::Memo;
use quorum_model::{Checkpoint, SaveDtype, SaveOptions};
use quorum_preflight::prepare::hash_model;
use serde_json::json;
use std::cmp::Reverse;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

const CARD: &str = "README.md";
/// The cache's folder of whole models, and how many it keeps. Each can be made again.
const MERGED: &str = "merged";
const KEPT_MODELS: usize = 4;

#[derive(Debug, Clone)]
pub(crate) enum TrainedModel {
    /// Without a step, its last good checkpoint.
    Run {
        dir: PathBuf,
        step: Option<u64>,
    },
    Adapter(PathBuf),
}

impl TrainedModel {
    /// `None` for a whole model.
    pub fn find(path: &Path) -> Option<Self> {
        if is_run(path) {
            return Some(Self::Run { dir: path.to_owned(), step: None });
        }
        let step = path.file_name().and_then(|name| name.to_str()?.strip_prefix("step-")?.parse().ok());
        // A path that is given from inside the run does not name its folder.
        let named = path.parent().and_then(Path::parent).filter(|dir| dir.file_name().is_some()).map(Path::to_owned);
        let dir = named.or_else(|| path.join("../..").canonicalize().ok());
        if let Some(dir) = dir.filter(|dir| step.is_some() && is_run(dir)) {
            return Some(Self::Run { dir, step });
        }
        SavedAdapter::is_in(path).then(|| Self::Adapter(path.to_owned()))
    }

    /// Whether its whole model has LoRA adapters merged into it.
    pub fn is_merged(&self) -> bool {
        match self {
            Self::Run { dir, .. } => read_run(dir).is_ok_and(|(_, config)| config.train.lora.rank > 0),
            Self::Adapter(_) => true,
        }
    }

    /// Whether it is the model of this run. Without a step, any of the run's steps fits, since a run may be extended.
    pub fn is_result_of(&self, run: &LineageRun) -> anyhow::Result<bool> {
        Ok(match self {
            Self::Run { dir, step } => {
                read_run(dir)?.0.run_id() == run.run_id && step.is_none_or(|step| step == run.steps)
            }
            Self::Adapter(dir) => {
                let own = trace_adapter(dir)?.runs.pop();
                own.is_some_and(|own| own.run_id == run.run_id && own.steps == run.steps)
            }
        })
    }

    /// Writes the whole model, with its run's prompt, to the new folder `to`.
    pub fn write(&self, to: &Path, cache: &CacheSection) -> anyhow::Result<()> {
        let (dir, step) = match self {
            Self::Run { dir, step } => (dir, *step),
            Self::Adapter(dir) => return merge_adapter(dir, to, cache),
        };
        match export_checkpoint(&ExportOptions::exact(dir, step, to.to_owned()), Audience::User) {
            Ok(exported) => notify(&format!("the model is that of step {} of {}", exported.facts.steps, dir.display())),
            Err(error) if error.to_string().contains("--step") => {
                // The commands that come here have no such option.
                let text = error.to_string();
                let cause = Vec::from_iter(text.split("; ").filter(|part| !part.contains("--step"))).join("; ");
                bail!(
                    "{cause}; to insist, name a checkpoint as --model {}",
                    shell::path(&dir.join("checkpoints/step-N"))
                )
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// The whole model's folder in the cache, which is written unless it is there already.
    pub fn locate_in_cache(&self, cache: &CacheSection) -> anyhow::Result<PathBuf> {
        let root = cache.root().context("there is no home directory for the cache; set QUORUM_CACHE_DIR")?.join(MERGED);
        let (path, identity) = match self {
            Self::Run { dir, step } => {
                let (history, _) = read_run(dir)?;
                let (row, _) = choose(dir, &history, *step)?;
                (dir, json!([history.run_id(), recorded_digest(&history, &row), step]))
            }
            Self::Adapter(dir) => (dir, json!(stamp_files(dir)?)),
        };
        let entry = root.join(digest_json(&identity));
        // Messages and tables call the model by its folder's name.
        let model = entry.join(path.canonicalize()?.file_name().unwrap_or_default());
        quorum_cluster::private::create_dir(&entry).with_context(|| format!("cannot make {}", entry.display()))?;
        fs::File::open(&entry)?.set_modified(SystemTime::now())?;
        if !model.is_dir() {
            remove_oldest_models(&root);
            // Another command may have been faster.
            self.write(&model, cache).or_else(|error| if model.is_dir() { Ok(()) } else { Err(error) })?;
        }
        Ok(std::path::absolute(model)?)
    }
}

/// The path, size and time of each file in a folder.
fn stamp_files(dir: &Path) -> std::io::Result<Vec<String>> {
    let mut stamps = Vec::new();
    for entry in fs::read_dir(dir.canonicalize()?)? {
        let path = entry?.path();
        let file = path.metadata()?;
        stamps.push(format!("{} {} {:?}", path.display(), file.len(), file.modified()?));
    }
    stamps.sort();
    Ok(stamps)
}

fn remove_oldest_models(root: &Path) {
    let mut entries = Vec::from_iter(fs::read_dir(root).into_iter().flatten().flatten());
    entries.sort_by_cached_key(|entry| Reverse(entry.metadata().and_then(|folder| folder.modified()).ok()));
    for entry in entries.iter().skip(KEPT_MODELS) {
        let _ = fs::remove_dir_all(entry.path());
    }
}

fn make_memo_key(model_files: &str) -> String {
    format!("the place of the model {model_files}")
}

/// An adapter is meant for sharing and so has no absolute path. This machine remembers where its base model is.
pub(super) fn remember_base(model_files: &str, path: &str, cache: &CacheSection) {
    Memo::open_lasting(cache).put(&make_memo_key(model_files), &path);
}

fn merge_adapter(dir: &Path, to: &Path, cache: &CacheSection) -> anyhow::Result<()> {
    let adapter = SavedAdapter::open(dir)?;
    let base = open_base(dir, &adapter, cache)?;
    notify(&format!("merging the adapter {} into {} …", dir.display(), adapter.base));
    let weights = adapter.merge_into(&base)?;
    let read = |dir: &Path, name| Some((name, fs::read_to_string(dir.join(name)).ok()?));
    let extra = if exported::has_settings(&dir.to_string_lossy()) {
        [CARD, exported::FILE].into_iter().filter_map(|name| read(dir, name)).collect()
    } else {
        // The base model's card names the licence. Its settings and its runs hold for the adapter too.
        let card = base.dir().and_then(|base| read(base, CARD));
        let settings = base.dir().and_then(|base| read(base, exported::FILE));
        let settings = settings.map_or_else(|| "{}".to_owned(), |(_, text)| text);
        let mut lineage = trace_adapter(dir)?;
        if let Some(earlier) = base.dir().and_then(Lineage::read) {
            lineage = Lineage { runs: [earlier.runs, lineage.runs].concat(), ..earlier };
        }
        card.into_iter().chain([(exported::FILE, lineage.add_to(&settings)?)]).collect()
    };
    let options = SaveOptions { dtype: SaveDtype::F32, extra, ..SaveOptions::default() };
    Ok(base.with_files_of_adapter(dir)?.save_with(to, &weights, &options)?)
}

/// The runs behind an adapter. Another program's training counts as one run, of which nothing is known.
fn trace_adapter(dir: &Path) -> anyhow::Result<Lineage> {
    if let Some(lineage) = Lineage::read(dir) {
        return Ok(lineage);
    }
    let adapter = SavedAdapter::open(dir)?;
    let unreadable = || format!("cannot read {}", adapter.file().display());
    let digest = fs::File::open(adapter.file()).and_then(|mut file| sha256_of(&mut file)).with_context(unreadable)?;
    let run = LineageRun {
        run_id: digest[..16].to_owned(),
        name: display_name(&std::path::absolute(dir)?.to_string_lossy()),
        data: "unknown data".to_owned(),
        steps: 0,
        tags: Vec::new(),
        outcome: "an adapter from elsewhere".to_owned(),
        start_model_files: String::new(),
    };
    Ok(Lineage { base_model: display_name(&adapter.base), runs: vec![run] })
}

/// Opens the model that the adapter in `dir` was trained on.
fn open_base(dir: &Path, adapter: &SavedAdapter, cache: &CacheSection) -> anyhow::Result<Checkpoint> {
    let expected = Lineage::read(dir).and_then(|mut lineage| Some(lineage.runs.pop()?.start_model_files));
    let is_expected = |path: &Path, model: &Checkpoint| {
        expected.is_none() || hash_model(path, model, &Default::default()).ok() == expected
    };
    let remembered: Option<PathBuf> =
        expected.as_ref().and_then(|files| Memo::open_lasting(cache).get(&make_memo_key(files)));
    if let Some(path) = remembered
        && let Ok(model) = Checkpoint::open(&path)
        && is_expected(&path, &model)
    {
        return Ok(model);
    }

    let remedy = format!(
        "name the folder of its base model as base_model_name_or_path in {}/adapter_config.json",
        dir.display()
    );
    ensure!(!adapter.base.is_empty(), "the adapter {} names no base model; {remedy}", dir.display());
    let path = quorum_hub::voter(&adapter.base, Part::Whole).map_err(|error| anyhow!("{error}; {remedy}"))?;
    if !path.is_dir() {
        bail!("the adapter {} belongs to the model {}, which is not here; {remedy}", dir.display(), adapter.base);
    }
    let model = Checkpoint::open(&path)?;
    if !is_expected(&path, &model) {
        // An export has no absolute path, so only the user can have written one.
        ensure!(
            Path::new(&adapter.base).is_absolute(),
            "the adapter {} was trained on other files than those of {}; {remedy}, as an absolute path",
            dir.display(),
            adapter.base
        );
        notify(&format!("warning: the files of {} are not those that the adapter was trained on", adapter.base));
    }
    Ok(model)
}
