//! Numbers the stages of a long command. The command lists them once, and the first message of each gets its number.
//! A stage whose work is already done says nothing, so a resumed command starts at a later number.

use quorum_cluster::logging::notify;
use std::sync::{Mutex, MutexGuard, PoisonError};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    Replay,
    /// The turn of a model among the voters, counted from 0.
    Voter(usize),
    StartAnswers,
    Teacher,
    Training,
    TrainedAnswers,
    Forgetting,
    Judge,
}

struct Stages {
    planned: Vec<Stage>,
    /// The number of the last stage that has begun, counted from 1.
    reached: usize,
    is_announced: bool,
}

static STAGES: Mutex<Stages> = Mutex::new(Stages { planned: Vec::new(), reached: 0, is_announced: true });

fn lock() -> MutexGuard<'static, Stages> {
    STAGES.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn plan(planned: Vec<Stage>) {
    *lock() = Stages { planned, reached: 0, is_announced: true };
}

/// Returns whether this begins a numbered stage. One that is not planned, or that has begun before, does not.
pub(crate) fn enter(stage: Stage) -> bool {
    let mut stages = lock();
    let number = stages.planned.iter().position(|planned| *planned == stage).map_or(0, |index| index + 1);
    let begins = number > stages.reached && stages.planned.len() > 1;
    stages.reached = stages.reached.max(number);
    stages.is_announced = !begins;
    begins
}

/// Prints a message, with the number of the stage that was entered if it is that stage's first.
pub(crate) fn announce(text: &str) {
    let mut stages = lock();
    if std::mem::replace(&mut stages.is_announced, true) {
        notify(text);
    } else {
        notify(&format!("stage {} of {}: {text}", stages.reached, stages.planned.len()));
    }
}

pub(crate) fn begin(stage: Stage, text: &str) {
    enter(stage);
    announce(text);
}
