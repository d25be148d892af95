//! How often a step's pseudo-labels and responses agree with the labels. It is only reported, and never trained on.

use crate::inputs::RunInputs;
use quorum_core::Group;

/// A number of right answers among all that could be checked.
#[derive(Default)]
struct Share {
    right: usize,
    all: usize,
}

/// The step metrics `pseudo_label_accuracy` and `response_accuracy`, as far as any of the groups has a label.
pub fn measure_accuracy(inputs: &RunInputs, groups: &[Group]) -> Vec<(String, f64)> {
    let config = &inputs.config;
    if inputs.schema().is_some() || config.objective.kind.needs_responses() {
        return Vec::new();
    }
    let samples = config.objective.kind.samples();
    let mut pseudo_labels = Share::default();
    let mut responses = Share::default();
    for group in groups {
        let Some(record) = inputs.training_record(group.prompt) else { continue };
        let Some(text) = inputs.audit_labels.get(&record.row).or(record.answer.as_ref()) else { continue };
        let Some(label) = inputs.grader(Some(record)).label(text) else { continue };

        let taught = inputs.teacher.get(group.step, record.row);
        let deciding_vote = if samples && config.teacher.votes() {
            taught.as_ref().map(|answer| &answer.vote)
        } else {
            Some(&group.vote)
        };
        if let Some(winner) = deciding_vote.and_then(|vote| vote.winner()) {
            pseudo_labels.all += 1;
            pseudo_labels.right += usize::from(label.accepts_cluster(winner));
        }
        if samples {
            let right = group.vote.clusters.iter().filter(|cluster| label.accepts_cluster(cluster));
            responses.all += group.completions.len();
            responses.right += right.map(|cluster| cluster.samples.len()).sum::<usize>();
        }
    }

    let shares = [("pseudo_label_accuracy", pseudo_labels), ("response_accuracy", responses)];
    let measured = shares.into_iter().filter(|(_, share)| share.all > 0);
    measured.map(|(name, share)| (name.to_owned(), share.right as f64 / share.all as f64)).collect()
}
