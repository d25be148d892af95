//! Reads the greedy answers and the votes with and without views from the probe's ledger.

use super::setup::ProbeSetup;
use anyhow::Context;
use quorum_core::TaskKind;
use quorum_core::probe::votes::{ProbeAnswers, VoteKnowledge};
use quorum_store::ledger::History;
use quorum_votes::evaluate::Graded;
use quorum_votes::views::{find_option_orders, own_options};

pub(super) fn compare_with_greedy(history: &History, setup: &ProbeSetup) -> anyhow::Result<VoteKnowledge> {
    let config = &setup.config;
    let mut all = Vec::new();
    for record in &setup.records {
        let orders = find_option_orders(record, &config.data);
        all.push(ProbeAnswers {
            grader: config.vote.grader().with_choices(own_options(record, &config.data)),
            label: record.answer.clone(),
            has_views: orders.is_some() || !record.images.is_empty() || !config.data.paraphrases.is_empty(),
            orders,
            greedy: Vec::new(),
            vote: None,
            vote_across_views: None,
        });
    }

    for stored in &history.evals {
        let Some(kind) = TaskKind::named(&stored.purpose).filter(|kind| kind.grades()) else { continue };
        let prompt = usize::try_from(stored.row).ok().and_then(|row| setup.prompts.get(row));
        let prompt = prompt.with_context(|| format!("the probe asked row {}, which it does not have", stored.row))?;
        let graded: Graded = stored.read()?;
        // A prompt that failed has no tokens. A row that was skipped can bring a blanked one into its place.
        let Some(answers) = all.get_mut(prompt.question).filter(|_| graded.tokens > 0 && !prompt.blind) else {
            continue;
        };
        match kind {
            TaskKind::EvalGreedy => answers.greedy = graded.answers,
            TaskKind::EvalSampled => answers.vote = graded.vote,
            _ => answers.vote_across_views = graded.vote,
        }
    }
    all.retain(|answers| !answers.greedy.is_empty());
    Ok(VoteKnowledge::measure(&all))
}
