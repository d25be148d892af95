//! Says how many labels each label-free step changed.

use crate::fusion::Fusion;
use crate::table::{Row, Table};
use quorum_cluster::foreign::printable;
use quorum_core::config::PoolSection;
use quorum_core::pool::PseudoLabel;
use quorum_core::text::count;

/// The most characters of a voter's name that a line shows.
const LONGEST_NAME: usize = 200;

/// How many labels each step changed; `None` if it applied to no row.
#[derive(Default)]
pub(crate) struct StepChanges {
    by_prior: Option<u64>,
    by_neighbours: Option<u64>,
    /// For each voter, its answers that the others overruled.
    overruled: Vec<u64>,
}

impl StepChanges {
    pub fn add(&mut self, table: &Table) {
        for pool in &table.pools {
            let steps = pool.choose_steps(table.config);
            for row in &pool.rows {
                self.add_fusion(row);
                self.add_pool_steps(row, &steps);
            }
        }
    }

    fn add_fusion(&mut self, row: &Row) {
        let fused = row.own.first().map(|&(answer, _)| answer);
        self.overruled.resize(row.ballots.len(), 0);
        for (overruled, ballot) in self.overruled.iter_mut().zip(&row.ballots) {
            if ballot.answer().is_some_and(|answer| fused != Some(answer)) {
                *overruled += 1;
            }
        }
    }

    fn add_pool_steps(&mut self, row: &Row, steps: &PoolSection) {
        let Some(label) = row.pseudo_label() else { return };
        let (own, _) = row.own[0];
        let corrected = find_leader_after_prior(label, own);
        if steps.prior > 0.0 {
            *self.by_prior.get_or_insert(0) += u64::from(corrected != own);
        }
        if steps.neighbours > 0 && row.features.is_some() {
            *self.by_neighbours.get_or_insert(0) += u64::from(label.candidates[0].answer != corrected);
        }
    }

    /// One line for each step that applied to any row.
    pub fn describe(&self, fusion: Option<&Fusion>) -> Vec<String> {
        let mut lines = Vec::from_iter(fusion.and_then(|fusion| describe_fusion(&self.overruled, fusion)));
        if let Some(changed) = self.by_prior {
            let labels = count(changed, "label");
            lines.push(format!("the prior correction changed {labels} (pool.prior)"));
        }
        if let Some(changed) = self.by_neighbours {
            let labels = count(changed, "label");
            lines.push(format!("similar images changed {labels} (pool.neighbours)"));
        }
        lines
    }
}

/// The likeliest answer after the prior correction alone. The teacher's `own` answer wins a tie.
fn find_leader_after_prior(label: &PseudoLabel, own: usize) -> usize {
    let leader = label.candidates.iter().max_by(|a, b| {
        let prefer_own = (a.answer == own).cmp(&(b.answer == own));
        a.corrected.total_cmp(&b.corrected).then(prefer_own)
    });
    leader.map_or(own, |candidate| candidate.answer)
}

/// Compares the fused labels with the answers of the voter that has the most say.
fn describe_fusion(overruled: &[u64], fusion: &Fusion) -> Option<String> {
    // Once known labels have changed the weights, the count no longer holds.
    if fusion.voters.len() < 2 || fusion.questions.iter().any(|weighed| weighed.known_weights.is_some()) {
        return None;
    }
    let total_weight = |voter: usize| -> f32 {
        let weighings = fusion.questions.iter().map(|weighed| &weighed.weighing);
        weighings.map(|weighing| weighing.weights[voter] * weighing.answered[voter] as f32).sum()
    };
    let leader = (0..fusion.voters.len()).rev().max_by(|&a, &b| total_weight(a).total_cmp(&total_weight(b)))?;

    let name = printable(&fusion.voters[leader], LONGEST_NAME);
    let labels = count(*overruled.get(leader)?, "label");
    Some(format!("the vote differs from {name} in {labels}"))
}
