//! Validates the settings for scored choices, voters and the pool stage.

use super::Need;
use crate::config::RunConfig;
use crate::config::voters::{Voter, extra_body};
use crate::reward::RewardSource;
use std::collections::HashMap;

/// More neighbours than this would average over most of a small pool, and enlarge every row of the ledger.
const MAX_NEIGHBOURS: u32 = 64;
/// How many mistakes in a list of answers are reported, and how much of a name they quote.
const SHOWN_MISTAKES: usize = 3;
const SHOWN_CHARS: usize = 60;

pub(super) fn check_pool(config: &RunConfig, need: &mut Need) {
    let pool = &config.pool;
    need(pool.keep > 0.0 && pool.keep <= 1.0, "pool.keep must be above 0 and at most 1; 1 = keep all pseudo-labels");
    need((0.0..=2.0).contains(&pool.prior), "pool.prior must be between 0 and 2; 0 = off, 1 = the full correction");
    need(pool.neighbours <= MAX_NEIGHBOURS, &format!("pool.neighbours must be at most {MAX_NEIGHBOURS}; 0 = off"));
    need(
        !pool.is_on() || config.teacher.votes(),
        "pool.prior, pool.neighbours and pool.keep work on a teacher's answers: give --choices, or set \
         teacher.samples, e.g. to 16",
    );
    need(
        !config.teacher.has_known_labels() || config.teacher.votes(),
        "teacher.known_labels (--known-labels) corrects a teacher's pseudo-labels, and this run has none: give \
         --voter, --choices or --recipe adapt",
    );
    need(
        !config.pools() || config.rollout.reward == RewardSource::Majority,
        "scored choices, voters, known labels and [pool] yield one pseudo-label a question, which only rollout.reward \
         = \"majority\" uses: choose that reward, or set teacher.scores=false, pool.prior=0, pool.neighbours=0 and \
         pool.keep=1",
    );
    need(
        !(config.teacher.scores || config.eval.scores) || !config.vote.open_thought,
        "choices are scored at the start of a response, where this model begins to think: set template.thinking=off",
    );
    check_voters(config, need);
}

fn check_voters(config: &RunConfig, need: &mut Need) {
    let teacher = &config.teacher;
    need(teacher.caption.contains("{}"), "teacher.caption needs {} where the answer goes, as in \"a photo of a {}.\"");
    need((1..=256).contains(&teacher.requests), "teacher.requests must be from 1 to 256");
    need(
        (0.001..=86_400.0).contains(&teacher.timeout_seconds),
        "teacher.timeout_seconds must be above 0 and at most 86400",
    );
    if let Err(mistake) = extra_body(config) {
        need(false, &mistake);
    }
    need(
        teacher.has_voters() || teacher.weights.is_empty(),
        "teacher.weights (--voter-weight) needs voters: give --voter",
    );
    if !teacher.has_voters() {
        return;
    }
    if let Err(mistake) = Voter::all(config) {
        need(false, &mistake);
    }
    need(teacher.every == 0, "voters answer once, before the first step: set teacher.every=0");
    need(teacher.views == 1, "voters see each image as it is: set teacher.views=1");
    need(!config.vote.by_program(), "vote.extract_command cannot read the responses of voters: remove it, or --voter");
}

pub(super) fn check_choices(config: &RunConfig, need: &mut Need) {
    let lists = &config.data.choices;
    need(lists.len() != 1, "data.choices (--choices) has one answer, but needs two or more: write one answer a line");
    need(
        config.data.choice_ids.is_empty() || config.data.choice_ids.len() == lists.len(),
        "data.choice_ids needs one id for each answer of data.choices, or none",
    );
    let grader = config.vote.grader();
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
