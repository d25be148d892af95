//! Chooses the instruction that follows each question, and how the answer is read from a response.

use super::findings::TrialFindings;
use super::situation::Situation;
use crate::prepare::answering::{Answering, BesideBare, choose_reading, choose_token_limit};

/// The paper's instruction, as `data.suffix` takes it.
pub const REASONING: &str = "method";
pub const BRIEF_INSTRUCTIONS: [&str; 4] = [
    "\nGive a very brief answer.",
    "\nAnswer the question using a single word or phrase.",
    "\nShort answer:",
    "\nUse as few words as possible in the answer, and leave out all units.",
];
/// It is tried too if most rows are multiple choice.
pub const LETTER_INSTRUCTION: &str = "\nAnswer with the letter.";

/// Responses up to this many times as long as the shortest count as the shortest.
const SHORTEST_FACTOR: f64 = 1.5;
/// A test allows at least so many tokens, since a few rows cannot show the longest response that is normal.
const FEWEST_TEST_TOKENS: u64 = 1024;

fn find<'a>(tried: &'a [Answering], suffix: &str) -> Option<&'a Answering> {
    tried.iter().find(|answering| answering.suffix == suffix)
}

/// The bare question, or else the reasoning instruction, if the model usually boxes its answer with it.
pub fn keeps_boxes(tried: &[Answering]) -> Option<&Answering> {
    ["", REASONING].into_iter().filter_map(|suffix| find(tried, suffix)).find(|answering| answering.boxes())
}

/// The bare question, unless there is clear evidence for an instruction. `None` before the trial.
pub fn choose_instruction<'a>(situation: &Situation, findings: &'a TrialFindings) -> Option<&'a Answering> {
    let tried = &findings.instructions;
    if situation.has_own_prompt() {
        // A reward program gets its box from the bare question if it can, and else from the instruction.
        return keeps_boxes(tried).or(tried.last());
    }
    let bare = find(tried, "")?;
    let by_form = keeps_boxes(tried).or_else(|| find_brief_instruction(tried));
    let presumed = by_form.filter(|answering| answering.count_right() >= bare.count_right()).unwrap_or(bare);
    let by_labels = tried.iter().filter(|answering| answering.is_clearly_better(presumed));
    Some(by_labels.rev().max_by_key(|answering| answering.count_right()).unwrap_or(presumed))
}

/// Long sentences agree with each other without being right, so only the shortest responses take part. Of equals, the
/// first that was tried wins.
fn find_brief_instruction(tried: &[Answering]) -> Option<&Answering> {
    let without_reasoning = || tried.iter().filter(|one| one.suffix != REASONING);
    // Any box counts as a short answer, even one that a confused model writes. And a model that boxes needs no brevity.
    if without_reasoning().any(|one| one.boxed > 0.0) {
        return None;
    }
    let helpful = || without_reasoning().filter(|one| one.beside_bare.is_clear_help());
    // A model that says nothing is not brief.
    let fewest_words = helpful().map(|answering| answering.words.max(1.0)).fold(f64::INFINITY, f64::min);
    let shortest = helpful().filter(|answering| answering.words <= SHORTEST_FACTOR * fewest_words);
    shortest.rev().max_by(|a, b| a.agreement.total_cmp(&b.agreement))
}

/// The reason for the `chosen` instruction, and its settings.
pub(super) fn decide(situation: &Situation, findings: &TrialFindings, chosen: &Answering) -> (String, Vec<String>) {
    let mut settings = Vec::new();
    let mut reason = "yours, as it is".to_owned();
    if findings.instructions.len() > 1 || !situation.has_own_prompt() {
        settings.push(format!("data.suffix={}", toml::Value::from(chosen.suffix.as_str())));
        reason = explain_instruction(findings, chosen);
    }
    if let Some(reading) = choose_reading(chosen).filter(|_| !situation.has_own_reading()) {
        settings.extend(reading.settings);
        reason += &format!("; {}", reading.reason);
    }
    let mut limit = u64::from(situation.config.rollout.max_new_tokens);
    if let Some(highest) = situation.find_highest_limit() {
        limit = if chosen.reasons() { highest.into() } else { choose_token_limit(chosen, highest) };
    }
    let is_changed = limit != u64::from(situation.config.rollout.max_new_tokens);
    settings.extend(is_changed.then(|| format!("rollout.max_new_tokens={limit}")));
    // The user's limit for training may be meant to save time, and must not cut off the model that they get.
    if is_changed || u64::from(situation.config.eval_tokens()) < FEWEST_TEST_TOKENS {
        settings.push(format!("eval.max_new_tokens={}", limit.max(FEWEST_TEST_TOKENS)));
    }
    (reason, settings)
}

fn explain_instruction(findings: &TrialFindings, chosen: &Answering) -> String {
    let name = match chosen.suffix.as_str() {
        REASONING => "reasoning step by step".to_owned(),
        "" => "the bare question".to_owned(),
        other => format!("\"{}\"", other.trim()),
    };
    let BesideBare { shortened, kept, overturned } = chosen.beside_bare;
    let why = if !chosen.grades.is_empty() {
        let right = format!("{} of {} training rows", chosen.count_right(), chosen.grades.len());
        format!("it is right on {right}, and none of the {} prompts is clearly better", findings.instructions.len())
    } else if chosen.boxes() {
        format!("{:.0} % of its responses end in a box", 100.0 * chosen.boxed)
    } else if chosen.suffix == REASONING {
        "the reward may need a box, and the bare question gives none".to_owned()
    } else if chosen.suffix.is_empty() {
        "no instruction clearly helps".to_owned()
    } else {
        format!(
            "it shortens {shortened} answers to the bare question, and keeps {kept} of the {} that were short already",
            kept + overturned
        )
    };
    format!("{name}, because {why}")
}
