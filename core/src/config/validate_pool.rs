//! What scored choices and the pool stage need of a configuration.

use super::RunConfig;
use super::validate::Need;
use crate::reward::RewardSource;
use std::collections::HashMap;

/// More neighbours than this average over most of a small pool, and swell every row of the ledger.
const MOST_NEIGHBOURS: u32 = 64;

pub(super) fn pool(c: &RunConfig, need: &mut Need) {
    let pool = &c.pool;
    need(pool.keep > 0.0 && pool.keep <= 1.0, "pool.keep must be above 0 and at most 1; 1 = keep all pseudo-labels");
    need((0.0..=2.0).contains(&pool.prior), "pool.prior must be between 0 and 2; 0 = off, 1 = the full correction");
    need(pool.neighbours <= MOST_NEIGHBOURS, &format!("pool.neighbours must be at most {MOST_NEIGHBOURS}; 0 = off"));
    need(
        !pool.is_on() || c.teacher.votes(),
        "pool.prior, pool.neighbours and pool.keep work on a teacher's answers: give --choices, or set teacher.samples, e.g. to 16",
    );
    need(
        !c.pools() || c.rollout.reward == RewardSource::Majority,
        "scored choices and [pool] yield one pseudo-label a question, which only rollout.reward = \"majority\" uses: choose that \
         reward, or set teacher.scores=false, pool.prior=0, pool.neighbours=0 and pool.keep=1",
    );
    need(
        c.teacher.samples > 0 || !c.imitates() || c.rollout.anchor_share == 0.0,
        "rollout.anchor_share needs votes: set teacher.samples, e.g. to 16",
    );
    need(
        !(c.teacher.scores || c.eval.scores) || !c.vote.open_thought,
        "choices are scored at the start of a response, where this model begins to think: set template.thinking=off",
    );
}

pub(super) fn choices(c: &RunConfig, need: &mut Need) {
    let lists = &c.data.choices;
    need(lists.len() != 1, "data.choices (--choices) has one answer, but needs two or more: write one answer a line");
    need(lists.is_empty() || c.vote.rules >= 2, "data.choices (--choices) needs vote.rules = 2");
    let (grader, mut seen) = (c.vote.grader(), HashMap::new());
    for (at, names) in lists.iter().enumerate() {
        need(!names.is_empty(), &format!("data.choices: answer {} has no name", at + 1));
        for name in names {
            let Some(read) = grader.read(name) else {
                need(false, &format!("data.choices (--choices): `{name}` is no answer under vote.notation; remove it"));
                continue;
            };
            let (first, other) = *seen.entry((read.key, read.unit)).or_insert((at, name));
            need(
                first == at,
                &format!(
                    "data.choices (--choices): `{other}` of answer {} and `{name}` of answer {} count as the same: remove one, or put both on one line",
                    first + 1,
                    at + 1
                ),
            );
        }
    }
}
