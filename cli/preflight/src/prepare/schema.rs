//! Refuses settings that a schema would override without a word, or that do not work with one.

use super::PrepareError;
use quorum_core::RunConfig;
use quorum_core::config::DataSection;
use quorum_data::schema::Schema;

/// # Errors
/// The first such setting.
pub fn check(config: &RunConfig) -> Result<(), PrepareError> {
    let data = &config.data;
    if !data.locale.is_empty() {
        check_locale(data).map_err(|why| PrepareError::Unfit(format!("data.locale (--locale): {why}")))?;
    }
    if data.schema.is_empty() {
        return Ok(());
    }
    let has_question = data.template != DataSection::default().template;
    let uses_labels = config.rollout.reward.rule().needs_labels || !data.train_labels.is_empty();
    let mistakes = [
        (has_question, "with --schema, each field's description is its question; remove --question"),
        (!data.choices.is_empty(), "with --schema, a field lists its answers in `enum`; remove --choices"),
        (!config.vote.extract.whole, "data.schema needs short answers; give the schema as --schema FILE"),
        (
            config.teacher.votes() && !config.teacher.has_voters(),
            "with --schema, pseudo-labels come from voters; give --voter, or use --recipe mm_upt_views",
        ),
        (
            uses_labels,
            "with --schema, labels are columns of the data; remove data.train_labels, and train on them with --set \
             objective.kind=sft",
        ),
    ];
    match mistakes.into_iter().find(|(is_made, _)| *is_made) {
        Some((_, message)) => Err(PrepareError::Unfit(message.to_owned())),
        None => Ok(()),
    }
}

fn check_locale(data: &DataSection) -> Result<(), String> {
    if data.schema.is_empty() {
        return Err("it applies to the numbers and dates of --schema; give one, or remove it".into());
    }
    Schema::check_locale(&data.locale)
}
