//! Validates the teacher's settings.

use super::Need;
use crate::config::RunConfig;
use crate::reward::RewardSource;

pub(super) fn check_teacher(config: &RunConfig, need: &mut Need) {
    let teacher = &config.teacher;
    need(
        !teacher.votes() || !config.objective.distils(),
        "teacher.samples has no effect with objective.kind = \"distillation\", whose teacher does not vote: set it to \
         0; objective.teacher_rate says who it is",
    );
    need(
        !config.imitates() || config.rollout.reward != RewardSource::Command,
        "rollout.reward = \"command\" scores rollouts; with objective.kind = \"imitation\" there are none, so choose \
         another reward or objective",
    );
    need(
        teacher.votes() || !config.imitates(),
        "objective.kind = \"imitation\" learns from a teacher's responses: set teacher.samples, e.g. to 16",
    );
    need(
        teacher.rate > 0.0 && teacher.rate <= 1.0,
        "teacher.rate must be above 0 and at most 1; with teacher.every = 0 the initial model is the teacher",
    );
    need(
        teacher.final_rate == 0.0 || (teacher.rate < 1.0 && (0.0..=teacher.rate).contains(&teacher.final_rate)),
        "teacher.final_rate must be between 0 and teacher.rate, which must be below 1 for it",
    );
    need(
        teacher.rate >= 1.0 || (teacher.votes() && teacher.every > 0),
        "teacher.rate below 1 needs a teacher that relabels: set teacher.samples and teacher.every, e.g. to 8 and 1",
    );
    need(teacher.votes() || teacher.run.is_empty(), "teacher.run needs a teacher: set teacher.samples, e.g. to 16");
    if !teacher.votes() {
        return;
    }
    need(
        teacher.samples == 0 || teacher.samples >= config.vote.min_votes.max(2),
        "teacher.samples must be at least 2, and not below vote.min_votes; 0 = no teacher",
    );
    need(teacher.temperature > 0.0 && teacher.temperature.is_finite(), "teacher.temperature must be above 0");
    need((1..=teacher.samples.max(1)).contains(&teacher.views), "teacher.views must be from 1 to teacher.samples");
    need((0.0..=4.0).contains(&teacher.view_strength), "teacher.view_strength must be between 0 and 4");
    let reward = config.rollout.reward.rule();
    need(
        !config.objective.kind.needs_responses(),
        "teacher.samples has no effect with objective.kind = \"sft\", which learns from the data's responses; \
         \"imitation\" learns from the teacher's",
    );
    need(
        reward.by_vote && !reward.own_votes || !config.objective.kind.samples(),
        &format!(
            "teacher.samples is {}, but rollout.reward = \"{}\" has no use for a teacher's votes; 0 = no teacher",
            teacher.samples, reward.name
        ),
    );
}
