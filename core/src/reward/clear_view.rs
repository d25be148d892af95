//! Rewards 1 for a response to the original prompt, and 0 for one to augmented images (`[view]`) or a paraphrase
//! (`data.paraphrases`). STIC (2405.19716) learns descriptions from preferences between the two. The vote is not used.

use super::{Pool, Rewards, Rule};

pub(super) static RULE: Rule = Rule {
    name: "clear_view",
    own_votes: false,
    needs_views: true,
    needs_labels: false,
    by_vote: false,
    reads_responses: false,
    judged: None,
    between_views: true,
    description: "for having been given to the images as they are, not to distorted ones: **no label of the training data \
           was used**",
    assign,
};

fn assign(pool: &Pool, rewards: &mut Rewards) {
    for &i in pool.record.clusters.iter().flat_map(|cluster| &cluster.samples) {
        let clear = pool.responses.get(i as usize).is_some_and(|response| response.view == 0);
        rewards.assign(&[i], f32::from(u8::from(clear)));
    }
}
