//! Chooses the instruction that follows each question, and how the answer is read from a response.

use super::findings::{Answering, TrialFindings};
use super::situation::Situation;
use crate::prepare::decisions::read_key;
use quorum_core::config::SHORT_ANSWERS;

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

/// An instruction that costs more than this share of the boxes confuses the model.
const TOLERATED_LOSS: f64 = 0.1;
/// Responses up to this many times as long as the shortest count as the shortest.
const SHORTEST_FACTOR: f64 = 1.5;
/// The bounds of the token limit for short answers.
const FEWEST_TOKENS: u64 = 16;
const MOST_TOKENS: u64 = 256;

/// The reasoning instruction, or else the bare question, if the model usually boxes its answer with it.
pub fn keeps_boxes(tried: &[Answering]) -> Option<&Answering> {
    let find = |suffix: &str| tried.iter().find(|answering| answering.suffix == suffix && answering.boxes());
    let bare = find("");
    let is_confused = |reasoning: &Answering| bare.is_some_and(|bare| bare.boxed - reasoning.boxed > TOLERATED_LOSS);
    find(REASONING).filter(|reasoning| !is_confused(reasoning)).or(bare)
}

/// `None` before the trial.
pub fn choose_instruction<'a>(situation: &Situation, findings: &'a TrialFindings) -> Option<&'a Answering> {
    let tried = &findings.instructions;
    if situation.has_own_prompt() {
        return tried.first();
    }
    let label_free = keeps_boxes(tried).or_else(|| find_most_agreed(tried))?;
    let is_better =
        |best: &Answering, other: &Answering| situation.trains_on_labels() && other.accuracy > best.accuracy;
    Some(tried.iter().fold(label_free, |best, other| if is_better(best, other) { other } else { best }))
}

/// Long sentences agree with each other without being right, so only the shortest responses take part. Of equals, the
/// first that was tried wins.
fn find_most_agreed(tried: &[Answering]) -> Option<&Answering> {
    let brief = || tried.iter().filter(|answering| answering.suffix != REASONING);
    // A model that says nothing is not brief.
    let fewest_words = brief().map(|answering| answering.words.max(1.0)).fold(f64::INFINITY, f64::min);
    let shortest = brief().filter(|answering| answering.words <= SHORTEST_FACTOR * fewest_words);
    shortest.rev().max_by(|a, b| a.agreement.total_cmp(&b.agreement))
}

/// The reason for the `chosen` instruction, and its settings.
pub(super) fn decide(situation: &Situation, findings: &TrialFindings, chosen: &Answering) -> (String, Vec<String>) {
    let mut settings = Vec::new();
    let mut reason = "yours, as it is".to_owned();
    if !situation.has_own_prompt() {
        settings.push(format!("data.suffix={}", toml::Value::from(chosen.suffix.as_str())));
        reason = explain_instruction(findings, chosen);
    }
    if !chosen.boxes() && !situation.has_own_reading() {
        if chosen.is_long() {
            settings.push("vote.extract.phrase=true".into());
            reason += "; the model boxes no answer, so what follows \"the answer is\" is read";
        } else {
            let reading = SHORT_ANSWERS.iter().filter(|setting| read_key(setting).starts_with("vote."));
            settings.extend(reading.map(|&setting| setting.to_owned()));
            reason += "; the whole response is read as the answer";
        }
    }
    // A program may reward longer responses.
    if !chosen.reasons() && !situation.has_reward_program() {
        settings.push(format!("rollout.max_new_tokens={}", (2 * chosen.most_tokens).clamp(FEWEST_TOKENS, MOST_TOKENS)));
    }
    (reason, settings)
}

fn explain_instruction(findings: &TrialFindings, chosen: &Answering) -> String {
    let name = match chosen.suffix.as_str() {
        REASONING => "reasoning step by step".to_owned(),
        "" => "the bare question".to_owned(),
        other => format!("\"{}\"", other.trim()),
    };
    let tried = findings.instructions.len();
    match chosen.accuracy {
        Some(accuracy) => {
            format!("{name}, because none of {tried} is right more often on training rows ({:.0} %)", 100.0 * accuracy)
        }
        None if chosen.boxes() => {
            format!("{name}, because {:.0} % of its responses end in a box", 100.0 * chosen.boxed)
        }
        None => format!(
            "{name}, because reasoning seldom ends in a box, and of the instructions with the shortest responses \
             ({:.1} words), its answers agree most with the others' ({:.0} %)",
            chosen.words,
            100.0 * chosen.agreement
        ),
    }
}
