//! Cross-view votes, as in Co-rewarding: responses to one half of the augmentations are rewarded by the majority of the
//! other half, so an error is rewarded only if it recurs under other augmentations.

use super::{Pool, Rewards, Rule};

pub(super) static RULE: Rule = Rule {
    name: "cross_view",
    own_votes: true,
    needs_views: true,
    needs_labels: false,
    by_vote: true,
    reads_responses: false,
    judged: None,
    between_views: false,
    description: "by agreement with the majority answer to other augmentations of the same image: **no label of the training \
           data was used**",
    assign,
};

fn assign(pool: &Pool, rewards: &mut Rewards) {
    if !pool.record.outcome.has_winner() {
        return;
    }
    let clusters = &pool.record.clusters;
    for half in 0..2 {
        let mine = |sample: &u32| pool.responses.get(*sample as usize).is_some_and(|c| c.view % 2 == half);
        let votes = |samples: &[u32]| samples.iter().filter(|sample| !mine(sample)).count();
        let most = clusters.iter().map(|c| votes(&c.samples)).max().unwrap_or(0);
        let mut leading = clusters.iter().filter(|c| most > 0 && votes(&c.samples) == most);
        // If the other half's vote is tied, this half gets no reward.
        if let (Some(winner), None) = (leading.next(), leading.next()) {
            let winners: Vec<u32> = winner.samples.iter().copied().filter(mine).collect();
            rewards.assign(&winners, 1.0);
        }
    }
}
