//! `quorum import`: a GGUF file as a model directory.

use crate::models::export_options::Dtype;
use crate::show::print;
use quorum_model::gguf;
use std::path::Path;

pub(crate) fn run(file: &Path, to: &Path, dtype: Dtype) -> anyhow::Result<()> {
    dtype.check_for_transformers()?;
    let imported = gguf::import(file, &quorum_output::directory(to)?, dtype.into())?;
    let types: Vec<String> = imported.types.iter().map(|(quant, count)| format!("{count} {quant}")).collect();
    print(&format!(
        "imported {} ({}, {:.1} M parameters, tensors: {}) to {}",
        imported.name.as_deref().unwrap_or("a model without a name"),
        imported.architecture,
        imported.parameters as f64 / 1e6,
        types.join(", "),
        to.display()
    ));
    if imported.parts > 1 {
        print(&format!("{} is one of {} parts (split.count), all of which were read", file.display(), imported.parts));
    }
    let license = imported.license.as_deref().unwrap_or("none; find out before you share the model");
    print(&format!("licence named in the file: {license}"));
    if !imported.chat_template {
        let to = to.display();
        print(&format!("the file has no chat template: put one into {to}/chat_template.jinja before a run"));
    }
    Ok(())
}
