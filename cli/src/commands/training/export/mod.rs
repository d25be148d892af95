//! `quorum export`: verifies a checkpoint against the ledger and writes it as a model directory with a model card.

mod gguf;
mod labels;
mod prompt;

use crate::models::export::{Audience, export_and_summarize};
use crate::models::export_options::{Dtype, ExportOptions, Format};
use crate::show::print;
use anyhow::ensure;

pub(crate) fn run(options: &ExportOptions) -> anyhow::Result<()> {
    if let Some(dir) = crate::labelling::run_dir::find_labelling(&options.run_dir) {
        let wants_model =
            options.adapter || options.step.is_some() || options.format != Format::Hf || options.dtype.is_some();
        ensure!(!wants_model, "{} has labels but no model; `quorum train` makes one", options.run_dir.display());
        crate::labelling::fingerprint::warn_of_unread_work(&dir);
        return labels::export_labels(&dir, options.data.as_deref(), &options.to, options.links);
    }
    if ["csv", "xlsx", "jsonl", "parquet"].iter().any(|extension| options.to.extension() == Some(extension.as_ref())) {
        ensure!(options.run_dir.exists(), "{}: there is no such file or directory", options.run_dir.display());
        if options.run_dir.is_dir() {
            quorum_cluster::logging::notify(
                "warning: a training run is exported as a folder with its model; for a table, use `quorum answer`",
            );
        }
    }
    ensure!(!options.links, "--links is for an output of `quorum label`; a model is always copied");
    if options.data.is_some() {
        quorum_cluster::logging::notify("warning: --data has no effect on the export of a model");
    }
    if options.format == Format::Gguf {
        return gguf::export(options);
    }
    options.dtype.map(Dtype::check_for_transformers).transpose()?;
    let rounds_adapter = options.adapter && options.dtype == Some(Dtype::Bf16);
    ensure!(!rounds_adapter, "--adapter always writes f32; remove --dtype");
    ensure!(options.converter.is_none(), "--converter is for --format gguf; give both, or neither");
    print(&export_and_summarize(options, Audience::User)?);
    Ok(())
}
