//! `--schema FILE`, and the settings that follow from it.

use anyhow::{Context, ensure};
use quorum_core::RunConfig;
use quorum_core::config::DataSection;
use quorum_data::schema::Schema;
use serde_json::Value;
use std::path::Path;

/// For fields that are read from the image. Small print needs tiles and an address needs tokens. A few samples show
/// how sure a model is of a reading, and more would cost as much as the image itself.
const FOR_READING: [&str; 3] = ["data.tiles=true", "rollout.max_new_tokens=64", "teacher.samples=4"];

/// The settings that the schema in this file gives.
pub(super) fn read_settings(file: &Path) -> anyhow::Result<Vec<String>> {
    let text = std::fs::read_to_string(file).context("cannot read it as UTF-8 text")?;
    let schema = Schema::parse(&text).map_err(anyhow::Error::msg)?;
    // Without its layout, so that reformatting the file changes no run.
    let compact = serde_json::from_str::<Value>(text.trim_start_matches('\u{feff}'))?.to_string();
    let mut settings = vec![format!("data.schema={}", toml::Value::from(compact))];
    if schema.has_open_fields() {
        settings.extend(FOR_READING.map(str::to_owned));
    }
    Ok(settings)
}

/// Refuses settings that a schema would override without a word.
pub(super) fn check(config: &RunConfig) -> anyhow::Result<()> {
    let data = &config.data;
    if data.schema.is_empty() {
        return Ok(());
    }
    let has_question = data.template != DataSection::default().template;
    ensure!(!has_question, "with --schema, each field's description is its question; remove --question");
    ensure!(data.choices.is_empty(), "with --schema, a field lists its answers in `enum`; remove --choices");
    ensure!(config.vote.extract.whole, "--schema needs short answers; remove --recipe, or give --short-answers");
    ensure!(config.pool.keeps_spellings(), "--schema needs today's pool.rules; remove that setting");
    Ok(())
}
