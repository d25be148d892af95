//! Validates the settings for scored choices, voters and the pool stage.

use super::RunConfig;
use super::validate::Need;
use crate::fusion::voter::{Voter, extra_body};
use crate::reward::RewardSource;
use crate::rules;
use std::collections::HashMap;

/// More neighbours than this would average over most of a small pool, and enlarge every row of the ledger.
const MOST_NEIGHBOURS: u32 = 64;
/// How many mistakes in a list of answers are reported, and how much of a name they quote.
const SHOWN_MISTAKES: usize = 3;
const SHOWN_CHARS: usize = 60;

pub(super) fn pool(c: &RunConfig, need: &mut Need) {
    let pool = &c.pool;
    need(pool.keep > 0.0 && pool.keep <= 1.0, "pool.keep must be above 0 and at most 1; 1 = keep all pseudo-labels");
    need((0.0..=2.0).contains(&pool.prior), "pool.prior must be between 0 and 2; 0 = off, 1 = the full correction");
    need(rules::pool::is_known(pool.rules), "pool.rules must be 1, 2 or 3");
    need(pool.neighbours <= MOST_NEIGHBOURS, &format!("pool.neighbours must be at most {MOST_NEIGHBOURS}; 0 = off"));
    need(
        !pool.is_on() || c.teacher.votes(),
        "pool.prior, pool.neighbours and pool.keep work on a teacher's answers: give --choices, or set \
         teacher.samples, e.g. to 16",
    );
    need(
        !c.teacher.has_known_labels() || c.teacher.votes(),
        "teacher.known_labels (--known-labels) corrects a teacher's pseudo-labels, and this run has none: give \
         --voter, --choices or --recipe adapt",
    );
    need(
        !c.pools() || c.rollout.reward == RewardSource::Majority,
        "scored choices, voters, known labels and [pool] yield one pseudo-label a question, which only rollout.reward \
         = \"majority\" uses: choose that reward, or set teacher.scores=false, pool.prior=0, pool.neighbours=0 and \
         pool.keep=1",
    );
    need(
        c.teacher.samples > 0 || !c.imitates() || c.rollout.anchor_share == 0.0,
        "rollout.anchor_share needs votes: set teacher.samples, e.g. to 16",
    );
    need(
        !(c.teacher.scores || c.eval.scores) || !c.vote.open_thought,
        "choices are scored at the start of a response, where this model begins to think: set template.thinking=off",
    );
    voters(c, need);
}

fn voters(c: &RunConfig, need: &mut Need) {
    let t = &c.teacher;
    need(t.caption.contains("{}"), "teacher.caption needs {} where the answer goes, as in \"a photo of a {}.\"");
    need((1..=256).contains(&t.requests), "teacher.requests must be from 1 to 256");
    need((0.001..=86_400.0).contains(&t.timeout_seconds), "teacher.timeout_seconds must be above 0 and at most 86400");
    if let Err(mistake) = extra_body(c) {
        need(false, &mistake);
    }
    need(t.has_voters() || t.weights.is_empty(), "teacher.weights (--voter-weight) needs voters: give --voter");
    if !t.has_voters() {
        return;
    }
    if let Err(mistake) = Voter::all(c) {
        need(false, &mistake);
    }
    need(t.every == 0, "voters answer once, before the first step: set teacher.every=0");
    need(t.views == 1, "voters see each image as it is: set teacher.views=1");
    need(c.vote.behaviours().resolves_choices, "teacher.voters (--voter) needs vote.rules = 2");
    need(!c.vote.by_program(), "vote.extract_command cannot read the responses of voters: remove it, or --voter");
}

pub(super) fn choices(c: &RunConfig, need: &mut Need) {
    let lists = &c.data.choices;
    need(lists.len() != 1, "data.choices (--choices) has one answer, but needs two or more: write one answer a line");
    need(lists.is_empty() || c.vote.behaviours().resolves_choices, "data.choices (--choices) needs vote.rules = 2");
    need(
        c.data.choice_ids.is_empty() || c.data.choice_ids.len() == lists.len(),
        "data.choice_ids needs one id for each answer of data.choices, or none",
    );
    let grader = c.vote.grader();
    let mut seen = HashMap::new();
    let mut wrong = Vec::new();
    let short =
        |name: &str| if name.chars().count() > SHOWN_CHARS { format!("{name:.SHOWN_CHARS$}…") } else { name.into() };
    for (at, names) in lists.iter().enumerate() {
        wrong.extend(names.is_empty().then(|| format!("data.choices: answer {} has no name", at + 1)));
        for name in names {
            let Some(read) = grader.read(name) else {
                wrong.push(format!(
                    "data.choices (--choices): `{}` is no answer under vote.notation; remove it",
                    short(name)
                ));
                continue;
            };
            let (first, other) = *seen.entry((read.key, read.unit)).or_insert((at, name));
            wrong.extend((first != at).then(|| {
                format!(
                    "data.choices (--choices): `{}` of answer {} and `{}` of answer {} count as the same: remove one, \
                     or put both on one line; --set vote.notation=wide keeps plurals apart",
                    short(other),
                    first + 1,
                    short(name),
                    at + 1
                )
            }));
        }
    }
    wrong.iter().take(SHOWN_MISTAKES).for_each(|mistake| need(false, mistake));
    let more = wrong.len().saturating_sub(SHOWN_MISTAKES);
    need(more == 0, &format!("data.choices (--choices): and {more} more"));
}
