//! `--schema FILE`, and the settings that follow from it.

use anyhow::Context;
use quorum_core::config::{DataSection, SHORT_ANSWERS};
use quorum_data::schema::Schema;
use std::path::Path;

/// The parsed `--schema` file.
#[derive(Debug, Clone)]
pub struct SchemaFile {
    schema: Schema,
    /// The JSON without its layout, so that reformatting the file changes no run.
    pub(crate) compact: String,
}

impl SchemaFile {
    pub(super) fn read(file: &Path, locale: Option<&str>) -> anyhow::Result<Self> {
        let text = quorum_core::encoding::read_text(file).context("cannot read it")?;
        let compact = Schema::compact(&text).map_err(anyhow::Error::msg)?;
        let data = DataSection {
            schema: compact.clone(),
            locale: locale.unwrap_or_default().into(),
            ..DataSection::default()
        };
        let schema = Schema::load(&(&data).into()).map_err(anyhow::Error::msg)?;
        Ok(Self { schema, compact })
    }

    /// The settings that it implies. `writes_objects` is false if only voters answer, which they do field by field.
    pub(super) fn settings(&self, has_voters: bool, writes_objects: bool) -> Vec<String> {
        let mut settings = Vec::from(SHORT_ANSWERS.map(str::to_owned));
        settings.push(format!("data.schema={}", toml::Value::from(self.compact.as_str())));
        let field_tokens = self.schema.max_field_tokens();
        let response_tokens = if writes_objects { self.schema.max_object_tokens() } else { field_tokens };
        settings.push(format!("rollout.max_new_tokens={response_tokens}"));
        if self.schema.has_lists() {
            // A list may go on over all pages.
            settings.push("rollout.max_prompt_tokens=0".to_owned());
        }
        if self.schema.has_lists() && writes_objects {
            // A model that repeats an item for ever fills the whole limit, and a worker holds all responses of a lease.
            settings.push("cluster.prompts_per_lease=4".to_owned());
        }

        if has_voters {
            settings.push("teacher.scores=true".to_owned());
        }
        if has_voters && writes_objects {
            settings.push(format!("teacher.max_new_tokens={field_tokens}"));
        }
        if self.schema.has_open_fields() {
            // Small print needs tiles.
            settings.push("data.tiles=true".to_owned());
            // A few samples show how sure a model is of a reading, and more would cost as much as the image itself.
            if has_voters {
                settings.push("teacher.samples=4".to_owned());
            }
        }
        settings
    }
}

/// Whether a field has listed answers, which a voter would score.
pub(super) fn has_choices(schema: &Schema) -> bool {
    schema.questions.iter().any(|question| !question.choices().is_empty())
}

pub(super) fn parse_locale(name: &str) -> Result<String, String> {
    Schema::check_locale(name).map(|()| name.to_owned())
}
