//! General questions beside a run's task: the check for forgetting, replay, and how a model is asked them.

mod ask;
pub(crate) mod forgetting;
pub(crate) mod replay;
