//! Votes other than those of a step's own groups: the teacher's (reported once all are in), blind votes (without
//! images) and anchor votes.

use super::actor::Actor;
use super::error::RunError;
use super::leases::encode_group;
use quorum_core::Task;
use quorum_core::group::Group;
use quorum_core::task::TaskKind;
use quorum_proto::v1;
use quorum_store::ledger::Write;
use quorum_votes::teacher_answer::TeacherAnswer;

/// The ledger write for a self-training group.
/// It has the teacher's votes and one response, but stores one reward per vote.
pub(super) fn imitated_row(group: &Group) -> Result<Write, RunError> {
    let sample = group.completions.first().map(|c| c.sample).filter(|_| !group.rewards.is_empty());
    let rewards =
        sample.map_or_else(Vec::new, |rewarded| (0..group.vote.pool()).map(|i| f32::from(i == rewarded)).collect());
    let mut row = encode_group(group, "", "")?;
    if let Write::Group { rewards: rewards_json, .. } = &mut row {
        *rewards_json = serde_json::to_string::<Vec<f32>>(&rewards)?;
    }
    Ok(row)
}

impl Actor {
    /// Applies a teacher, spelling, blind or drift vote on a question, and returns the ledger write.
    pub(super) fn add_side_vote(&mut self, task: Task, answer: TeacherAnswer) -> Result<Write, RunError> {
        let row = self.inputs.record(task)?.row;
        let json = serde_json::to_string(&answer)?;
        match (task.purpose, answer) {
            (TaskKind::Teach, answer) => self.inputs.teacher.add(task.step, row, answer),
            (TaskKind::Spell, TeacherAnswer { response: Some(response), .. }) => {
                self.inputs.add_spelled(task.slot, response)
            }
            (TaskKind::AnchorVote, answer) => self.inputs.drift.lock_log().add_start_vote(task.slot, &answer.vote),
            (TaskKind::AnchorGreedy, answer) => {
                self.inputs.drift.lock_log().add_greedy_answer(task.step, task.slot, &answer.vote);
            }
            _ => {}
        }
        Ok(Write::Eval { version: task.step, purpose: task.purpose.name(), slot: task.slot, row, outcome: json })
    }

    /// Indices of the step's prompts on which the teacher's agreement is below `objective.negative_below`.
    pub(super) fn list_doubted_slots(&self, step: u64, groups: &[v1::GroupMsg]) -> Vec<u32> {
        let below = self.inputs.config.objective.negative_below;
        let doubts = |row| self.inputs.teacher_answer(step, row).is_some_and(|answer| answer.vote.agreement < below);
        groups.iter().filter(|group| doubts(group.prompt)).map(|group| group.slot).collect()
    }

    /// Reports the teacher's agreement once it has answered all questions.
    pub(super) fn announce_teacher(&mut self, version: u64) {
        let Some((questions, labelled, agreement)) = self.inputs.teacher.summary(version) else { return };
        self.observed.tally.pace.teacher_finished(self.epoch.now(), questions);
        if self.inputs.config.pools() {
            return;
        }
        self.observed.note(format!(
            "{} answered {questions} rows with a mean agreement of {:.1} %; {labelled} of them have a \
             pseudo-label",
            quorum_scheduler::model_after(version),
            100.0 * agreement
        ));
    }
}
