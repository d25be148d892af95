//! Blind votes: which groups have the same majority without their images. They are read from the ledger, so that a
//! replayed step gets the same results.

use super::actor::Actor;
use super::error::RunError;
use quorum_core::TaskKind;
use quorum_core::vote::VoteRecord;
use quorum_proto::v1;
use quorum_votes::teacher_answer::TeacherAnswer;
use std::collections::{BTreeMap, HashMap};

/// By prompt index, whether the majority is the same without the images.
/// Omits groups with no blind vote, no image or no leading answer.
#[derive(Debug, Default)]
pub(super) struct BlindComparison(BTreeMap<u32, bool>);

impl BlindComparison {
    /// Indices of the groups whose majority is the same, ascending.
    pub(super) fn indices(&self) -> Vec<u32> {
        self.0.iter().filter(|(_, same)| **same).map(|(prompt_index, _)| *prompt_index).collect()
    }

    /// The fraction of such groups; `None` if no group was compared.
    pub(super) fn share(&self) -> Option<f64> {
        (!self.0.is_empty()).then(|| self.indices().len() as f64 / self.0.len() as f64)
    }
}

impl Actor {
    /// Compares the groups of a complete step with their blind votes.
    pub(super) async fn compare_with_blind_votes(
        &self,
        step: u64,
        groups: &[v1::GroupMsg],
    ) -> Result<BlindComparison, RunError> {
        if self.inputs.blind() == 0 {
            return Ok(BlindComparison::default());
        }
        let mut blind = self.side_votes(step, TaskKind::Blind).await?;
        blind.retain(|row, _| self.inputs.prompt_record(*row).is_some_and(|record| !record.images.is_empty()));
        let mut same = BTreeMap::new();
        for group in groups.iter().filter(|group| !group.completions.is_empty()) {
            let Some(blind) = blind.get(&group.prompt) else { continue };
            let seen: VoteRecord = serde_json::from_str(&group.vote_json)?;
            same.extend(seen.stands_in(blind).map(|is| (group.slot, is)));
        }
        Ok(BlindComparison(same))
    }

    /// A step's votes of one task kind, by row.
    async fn side_votes(&self, step: u64, kind: TaskKind) -> Result<HashMap<u64, VoteRecord>, RunError> {
        let rows = self.ledger.side_votes(step, kind).await?.into_iter();
        rows.map(|vote| Ok((vote.row, vote.read::<TeacherAnswer>()?.vote))).collect()
    }
}
