//! Turns the teacher's answers to all questions into labels, by running the stages in order. Pure.

use crate::fusion::Fusion;
use crate::inputs::{NoSuchTask, RunInputs};
use crate::known::{Review, Summary};
use crate::stages::fuse::fuse_ballots;
use crate::stages::known::KnownStage;
use crate::stages::notes::StepChanges;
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
    pooled_and_fused(inputs, config, answered).map(|pooled| pooled.labels)
}

/// The pool stage's output for one generation.
pub struct Labelled {
    /// Each row's number and label, in row order.
    pub labels: Vec<(u64, TeacherAnswer)>,
    /// In a run with voters.
    pub fusion: Option<Fusion>,
    /// In a run with known labels.
    pub known: Option<Summary>,
    /// Lines for a terminal: how many labels each label-free step changed.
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
    let mut labels = Vec::new();
    let load = |_| Ok(answered.iter().map(|(row, answer)| (*row, answer.borrow())).collect());
    let store = |labelled| {
        labels = labelled;
        Ok(())
    };
    let labelled = label_in_parts::<&TeacherAnswer, NoSuchTask>(inputs, config, 1, load, store)?;
    Ok(Labelled { labels, ..labelled })
}

/// As [`pooled_and_fused`], with only one part of the rows in memory at a time. `load` gives the answers of the part
/// with this index, and `store` takes its labels, so the result has none. Rows that ask the same question must be in
/// the same part.
///
/// # Errors
/// As for [`pooled`], or `load` or `store` fails.
pub fn label_in_parts<A: Borrow<TeacherAnswer>, E: From<NoSuchTask>>(
    inputs: &RunInputs,
    config: &RunConfig,
    parts: usize,
    load: impl Fn(usize) -> Result<Vec<(u64, A)>, E>,
    mut store: impl FnMut(Vec<(u64, TeacherAnswer)>) -> Result<(), E>,
) -> Result<Labelled, E> {
    let has_known_labels = !inputs.known_labels.is_empty() || !inputs.earlier_rows.is_empty();
    let mut known = None;
    let mut all_weights: Option<Fusion> = None;
    let mut changes = StepChanges::default();
    for part in 0..parts {
        let answered = load(part)?;
        let (mut table, mut fusion) = run_label_free_stages(inputs, config, &answered)?;
        changes.add(&table);
        if has_known_labels && known.is_none() {
            // The known labels of one field say something about the voters of every other, so this needs all parts.
            let mut review = Review::default();
            review.add_table(&table, fusion.as_ref());
            for later in 1..parts {
                let answered = load(later)?;
                let (table, fusion) = run_label_free_stages(inputs, config, &answered)?;
                review.add_table(&table, fusion.as_ref());
            }
            known = Some(KnownStage::new(review, inputs));
        }
        if let Some(known) = &mut known {
            known.apply(&mut table, fusion.as_mut());
        }
        let labels = to_teacher_answers(&table)?;
        if let Some(known) = &mut known {
            known.count_unused(&labels);
        }
        store(labels)?;
        match (&mut all_weights, fusion) {
            (Some(all), Some(fusion)) => all.append(fusion),
            (_, fusion) => all_weights = fusion,
        }
    }
    let conflicts = known.as_mut().map(|known| std::mem::take(&mut known.warnings)).unwrap_or_default();
    let known = known.map(|known| known.finish(all_weights.as_mut()));
    let mut notes = changes.describe(all_weights.as_ref());
    notes.extend(conflicts);
    Ok(Labelled { labels: Vec::new(), fusion: all_weights, known, notes })
}

fn run_label_free_stages<'a>(
    inputs: &'a RunInputs,
    config: &'a RunConfig,
    answered: &'a [(u64, impl Borrow<TeacherAnswer>)],
) -> Result<(Table<'a>, Option<Fusion>), NoSuchTask> {
    let threads = cores();
    let mut table = Table::new(inputs, config, answered)?;
    let fusion = if config.teacher.has_voters() { Some(fuse_ballots(&mut table, threads)?) } else { None };
    apply_pool_steps(&mut table, threads);
    Ok((table, fusion))
}
