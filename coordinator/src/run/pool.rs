//! The pool stage: once the teacher has answered all questions, computes, stores and reports its pseudo-labels.

use super::actor::Actor;
use super::error::RunError;
use quorum_core::pool::{Alone, MIN_ROWS, PseudoLabel, Unpooled};
use quorum_core::text::count;
use quorum_scheduler::Phase;
use quorum_store::ledger::pool_writes;
use quorum_store::record::voters;
use quorum_votes::inputs::{NoSuchTask, RunInputs};
use quorum_votes::known::Summary;
use quorum_votes::pool::{Labelled, pooled_and_fused, slow_note};
use quorum_votes::scores::low_coverage;
use quorum_votes::teacher_answer::{Pooled, TeacherAnswer};
use std::collections::{BTreeMap, HashSet};

impl Actor {
    /// Pools every complete teacher generation that has no stored pseudo-labels.
    /// No lease or batch is handed out meanwhile.
    pub(super) async fn compute_pseudo_labels(&mut self) -> Result<(), RunError> {
        let phase = self.state.phase();
        if !self.inputs.config.pools() || phase == Phase::Spell {
            return Ok(());
        }
        for (version, answered) in self.inputs.teacher.unpooled() {
            let expected =
                self.state.terms().teacher_questions.get(&version).map_or(0, |&questions| questions as usize);
            if answered.len() < expected || phase == (Phase::Teach { version }) {
                continue;
            }
            let inputs = self.inputs.clone();
            slow_note(answered.len()).into_iter().for_each(|note| self.observed.note(note));
            let answers = tokio::task::spawn_blocking(move || pooled_and_fused(&inputs, &inputs.config, &answered));
            let labelled =
                answers.await.map_err(|e| NoSuchTask::new(format!("the pool stage ended abnormally: {e}")))??;
            self.ledger.commit(pool_writes(version, &labelled)?).await?;
            let Labelled { labels: answers, fusion, known, .. } = labelled;
            self.forgive_stall();
            let messages = fusion.iter().flat_map(voters::lines).chain(notes(&answers, fusion.is_some()));
            messages.chain(known.iter().flat_map(Summary::lines)).for_each(|note| self.observed.note(note));
            warn_of_untaught_fields(&self.inputs, &answers).into_iter().for_each(|note| self.observed.note(note));
            answers.into_iter().for_each(|(row, answer)| self.inputs.teacher.add(version, row, answer));
            if let Some(note) = self.inputs.describe_overlong_objects() {
                self.observed.note(format!("warning: {note}, or they are not trained on"));
            }
        }
        Ok(())
    }
}

/// Names the fields that have no label to train on for most images. A list is as doubtful as its worst cell, so this
/// can happen although most of its cells are sure.
fn warn_of_untaught_fields(inputs: &RunInputs, answers: &[(u64, TeacherAnswer)]) -> Option<String> {
    if inputs.sample_only.is_some() {
        return None;
    }
    let images = answers.len() / inputs.train().schema()?.questions.len();
    let doubtful = answers.iter().filter(|(_, answer)| !answer.is_taught_cell());
    let doubtful: HashSet<u64> = doubtful.map(|(row, _)| *row).collect();
    let mut untaught = BTreeMap::<String, usize>::new();
    for cell in inputs.train().records().iter().filter(|cell| doubtful.contains(&cell.row)) {
        *untaught.entry(cell.field.as_ref()?.name()).or_default() += 1;
    }
    untaught.retain(|_, cells| 2 * *cells > images);
    let names = Vec::from_iter(untaught.keys().map(|name| format!("`{name}`"))).join(", ");
    let remedy = "add a voter, give --voter-weight start=0 if the model cannot read it, or lower vote.band_low";
    (!names.is_empty())
        .then(|| format!("warning: most rows have no label that is sure enough to teach {names}; {remedy}"))
}

/// Messages that summarise the stage, and the rows for which parts of it were disabled.
/// With voters, those parts only refine the labels, so their absence is only logged.
fn notes(answers: &[(u64, TeacherAnswer)], has_voters: bool) -> Vec<String> {
    let rows = |is: &dyn Fn(&TeacherAnswer) -> bool| answers.iter().filter(|(_, answer)| is(answer)).count() as u64;
    let labelled = |is: &dyn Fn(&PseudoLabel<String>) -> bool| rows(&|answer| answer.pseudo_label().is_some_and(is));
    let mut notes = vec![format!(
        "pseudo-labels: {} of {} kept for training{}",
        rows(&TeacherAnswer::is_trained_on),
        answers.len(),
        match rows(&|answer| answer.is_trained_on() && answer.is_overruled() && !answer.is_by_person()) {
            0 => String::new(),
            changed => format!("; the prior correction and similar images changed {changed}"),
        }
    )];
    let skipped = |why| rows(&|answer| answer.pool == Some(Pooled::Skipped(why)));
    let all = "prior, neighbours and selection are";
    let own = "; each keeps its own answer";
    let off = [
        (skipped(Unpooled::RareQuestion), all, format!("fewer than {MIN_ROWS} rows have their question{own}")),
        (skipped(Unpooled::RareAnswers), all, format!("their answers do not recur{own}")),
        (
            labelled(&|l| l.uncorrected),
            "the prior correction is",
            "it would not make alike rows agree more, as when listed answers do not occur".into(),
        ),
        (
            labelled(&|l| l.alone == Some(Alone::Unrelated)),
            "neighbours are",
            "similar images do not get similar answers".into(),
        ),
        (
            labelled(&|l| l.alone == Some(Alone::NoFeatures)),
            "neighbours are",
            "they have no image, or were answered by a server or a run that gives no image features".into(),
        ),
    ];
    for (rows, steps, why) in off.into_iter().filter(|(rows, ..)| *rows > 0) {
        let note = format!("{steps} off for {}: {why}", count(rows, "row"));
        if has_voters {
            tracing::info!("{note}");
        } else {
            notes.push(note);
        }
    }
    notes.extend(low_coverage(answers.iter().filter_map(|(_, answer)| Some(answer.scores.as_ref()?.coverage))));
    notes
}
