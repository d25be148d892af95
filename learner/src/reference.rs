//! Log-probs under other weights than those that learn: the reference policy (the start weights, or a teacher's), and
//! π_old at the start of a step.

use crate::batch::{Packs, TrainPack};
use crate::objective::LogProbs;
use quorum_engine::{Engine, EngineError, Pack, PackScores, PolicyDist};

/// Whose prompts are scored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reader {
    /// What the responses were drawn from.
    Policy,
    Reference,
}

/// Converts packs to the engine's borrowed form.
pub fn packs<'a>(packs: &'a [TrainPack], reader: Reader) -> Vec<Pack<'a>> {
    let prompt = |p: &'a TrainPack| if reader == Reader::Policy { &*p.prompt } else { &*p.reference };
    let tokens_of = |p: &'a TrainPack| p.sequences.iter().map(|s| s.tokens.as_slice()).collect();
    packs.iter().map(|p| Pack { prompt: prompt(p), completions: tokens_of(p) }).collect()
}

/// Moves a teacher's weights towards the policy's.
pub fn follow(teacher: &mut [f32], policy: &[f32], rate: f32) {
    for (teacher, policy) in teacher.iter_mut().zip(policy) {
        *teacher += rate * (policy - *teacher);
    }
}

/// Scores all packs under `weights`.
///
/// # Errors
/// As the engine's.
pub fn logprobs(
    engine: &Engine,
    weights: &[f32],
    train: &[TrainPack],
    reader: Reader,
    policy: &PolicyDist,
) -> Result<LogProbs, EngineError> {
    let scores = engine.score(weights, &packs(train, reader), policy)?;
    Ok(scores.into_iter().map(|s: PackScores| s.logprobs).collect())
}

/// Scores all packs of a step. Those of a gradient batch whose numbers are not finite stay empty: it is left out, and
/// the step goes on.
///
/// # Errors
/// As the engine's.
pub fn of_step(
    engine: &Engine,
    weights: &[f32],
    step: &Packs,
    reader: Reader,
    policy: &PolicyDist,
) -> Result<LogProbs, EngineError> {
    match logprobs(engine, weights, &step.packs, reader, policy) {
        Err(EngineError::NotFinite(_)) => {}
        scores => return scores,
    }
    let mut all = vec![Vec::new(); step.packs.len()];
    for own in step.parts.iter().map(|part| part.own.clone()) {
        match logprobs(engine, weights, step.packs.get(own.clone()).unwrap_or_default(), reader, policy) {
            Ok(scores) => all.iter_mut().skip(own.start).zip(scores).for_each(|(entry, score)| *entry = score),
            Err(EngineError::NotFinite(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(all)
}
