//! Turns the teacher's answers to all questions into labels, by running the stages in order. Pure.

use crate::fusion::Fusion;
use crate::inputs::{NoSuchTask, RunInputs};
use crate::known::Summary;
use crate::stages::fuse::fuse_ballots;
use crate::stages::known::apply_known_labels;
use crate::stages::notes::describe_changes;
use crate::stages::pool::apply_pool_steps;
use crate::stages::store::to_teacher_answers;
use crate::table::Table;
use crate::teacher_answer::TeacherAnswer;
use base64::prelude::{BASE64_STANDARD, Engine};
use quorum_cluster::member::cores;
use quorum_core::RunConfig;
use quorum_core::pool::Features;
use std::borrow::Borrow;

/// Encodes features for the ledger. `None` if they are unusable.
pub fn encoded(features: &[f32]) -> Option<String> {
    Features::new(features).map(|features| BASE64_STANDARD.encode(features.to_bytes()))
}

/// A note if the stage will take long for this many rows. It needs 1.5 CPU-milliseconds a row on a slow core.
pub fn slow_note(rows: usize) -> Option<String> {
    let seconds = 1.5e-3 * rows as f64 / cores() as f64;
    (seconds > 5.0).then(|| {
        format!("comparing the images of {rows} rows, which takes up to {} …", quorum_core::text::duration(seconds))
    })
}

/// Pseudo-labels one teacher generation under `config`. `answered` must be in row order, which is preserved.
///
/// # Errors
/// A row is not in the data, or a choice cannot be tokenised.
pub fn pooled(
    inputs: &RunInputs,
    config: &RunConfig,
    answered: &[(u64, impl Borrow<TeacherAnswer>)],
) -> Result<Vec<(u64, TeacherAnswer)>, NoSuchTask> {
    pooled_and_fused(inputs, config, answered).map(|pooled| pooled.lessons)
}

/// The pool stage's output for one generation.
pub struct Labelled {
    /// Each row's number and label, in row order.
    pub lessons: Vec<(u64, TeacherAnswer)>,
    /// In a run with voters.
    pub fusion: Option<Fusion>,
    /// In a run with known labels.
    pub known: Option<Summary>,
    /// Lines for a terminal: how many labels each label-free step changed, and how to turn it off.
    pub notes: Vec<String>,
}

/// Like [`pooled`], but also returns the voter weights.
///
/// # Errors
/// As for [`pooled`].
pub fn pooled_and_fused(
    inputs: &RunInputs,
    config: &RunConfig,
    answered: &[(u64, impl Borrow<TeacherAnswer>)],
) -> Result<Labelled, NoSuchTask> {
    let threads = cores();
    let mut table = Table::new(inputs, config, answered)?;
    let mut fusion = if config.teacher.has_voters() { Some(fuse_ballots(&mut table, threads)?) } else { None };
    apply_pool_steps(&mut table, threads);
    let notes = describe_changes(&table, fusion.as_ref());

    let has_known_labels = !inputs.known_labels.is_empty() || !inputs.earlier_rows.is_empty();
    let mut known = has_known_labels.then(|| apply_known_labels(&mut table, fusion.as_mut()));

    let lessons = to_teacher_answers(&table)?;
    if let Some(known) = &mut known {
        let by_person = lessons.iter().map(|(_, label)| label).filter(|label| label.is_by_person());
        known.unused += by_person.filter(|label| label.answer().is_some() && !label.is_trained_on()).count();
    }
    Ok(Labelled { lessons, fusion, known, notes })
}
