//! Which runs learn from their own vote, and which of them can take that vote across the orders of options.

use super::{GroundTruth, ObjectiveKind, RunConfig};
use crate::reward::RewardSource;

impl RunConfig {
    /// Whether the model is all that the run learns from. Labels, programs, other models and the pool's corrections
    /// bring knowledge of their own.
    pub fn learns_from_itself(&self) -> bool {
        let is_rewarded_by_program = matches!(self.rollout.reward, RewardSource::Command | RewardSource::Function)
            && !self.gives_function(GroundTruth::Majority);
        let has_outside_reward = self.rewards_by_labels() || is_rewarded_by_program;
        let has_outside_teacher = self.pools() || !self.teacher.run.is_empty();
        !self.objective.kind.needs_responses() && !has_outside_reward && !has_outside_teacher
    }

    /// The setting that rules out `view.rotate_options`, and why.
    pub fn find_obstacle_to_rotation(&self) -> Option<&'static str> {
        let reward = self.rollout.reward.rule();
        let is_program = matches!(self.rollout.reward, RewardSource::Command | RewardSource::Function);
        let obstacles = [
            (!self.data.schema.is_empty(), "data.schema, whose fields have no lettered options"),
            (
                !matches!(self.objective.kind, ObjectiveKind::Grpo | ObjectiveKind::Imitation),
                "this objective.kind, only with \"grpo\" and \"imitation\"",
            ),
            (
                is_program || self.rollout.reward == RewardSource::Judge,
                "this rollout.reward, which reads the responses beside the question as it was written",
            ),
            (reward.needs_views || reward.between_views, "this rollout.reward, which compares views of the images"),
            (self.vote.by_program(), "vote.extract_command, which is given the question as it was written"),
            (self.teacher.has_voters(), "teacher.voters, who see each question as it was written"),
            (self.teacher.scores, "teacher.scores, which scores the options in one order"),
        ];
        obstacles.into_iter().find_map(|(applies, obstacle)| applies.then_some(obstacle))
    }
}
