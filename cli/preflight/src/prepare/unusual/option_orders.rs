//! Checks `view.rotate_options` against the questions.

use super::SAMPLE;
use crate::prepare::sample::some;
use quorum_core::config::RunConfig;
use quorum_data::Dataset;
use quorum_votes::views::find_option_orders;

/// Names the setting for a run that votes on letters, and warns if it is set but few options can move.
pub(super) fn check(config: &RunConfig, train: &Dataset) -> Option<String> {
    let sampled = some(train, SAMPLE).count();
    let movable = some(train, SAMPLE).filter(|record| find_option_orders(record, &config.data).is_some()).count();
    let percent = 100 * movable / sampled.max(1);
    if config.view.rotate_options {
        return (2 * movable < sampled).then(|| {
            format!(
                "view.rotate_options applies to only about {percent} % of the rows: the others list no options \
                 as `A. text` or `(A) text`, or their options refer to each other or to letters in the image"
            )
        });
    }
    let votes_on_letters =
        config.learns_from_itself() && config.gates() && config.find_obstacle_to_rotation().is_none();
    (votes_on_letters && movable > 0 && 4 * movable >= sampled).then(|| {
        format!(
            "about {percent} % of the rows are multiple choice, where a vote on letters can teach the model a \
             favourite letter: set view.rotate_options=true to vote across the orders of the options, or use \
             --recipe mm_upt_choices if the model answers without reasoning"
        )
    })
}
