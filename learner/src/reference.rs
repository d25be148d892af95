//! Computes log-probs that need no gradient: those of the reference policy (the start weights or a teacher's), and
//! those of π_old at the start of a step.

use crate::batch::{Packs, TrainPack};
use crate::objective::LogProbs;
use quorum_engine::{Engine, EngineError, Pack, PolicyDist};

/// Which model scores a pack. The two may see different prompts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reader {
    /// The policy, which sees the prompt that the responses were sampled from.
    Policy,
    /// The reference policy, which sees [`TrainPack::reference`].
    Reference,
}

/// Converts packs to the engine's borrowed form.
pub fn packs<'a>(packs: &'a [TrainPack], reader: Reader) -> Vec<Pack<'a>> {
    let mut borrowed = Vec::with_capacity(packs.len());
    for pack in packs {
        let prompt = match reader {
            Reader::Policy => &pack.prompt,
            Reader::Reference => &pack.reference,
        };
        let completions = pack.sequences.iter().map(|sequence| sequence.tokens.as_slice()).collect();
        borrowed.push(Pack { prompt, completions });
    }
    borrowed
}

/// Scores all packs under `weights`.
///
/// # Errors
/// The engine fails.
pub fn logprobs<E: Engine>(
    engine: &E,
    weights: &E::Weights,
    train: &[TrainPack],
    reader: Reader,
    policy: &PolicyDist,
) -> Result<LogProbs, EngineError> {
    let scores = engine.score(weights, &packs(train, reader), policy)?;
    Ok(scores.into_iter().map(|pack| pack.logprobs).collect())
}

/// Scores all packs of a step. If the values of a gradient batch are not finite, its packs stay empty, so that the step
/// can skip it and go on.
///
/// # Errors
/// The engine fails.
pub fn score_step<E: Engine>(
    engine: &E,
    weights: &E::Weights,
    step: &Packs,
    reader: Reader,
    policy: &PolicyDist,
) -> Result<LogProbs, EngineError> {
    match logprobs(engine, weights, &step.packs, reader, policy) {
        Err(EngineError::NotFinite(_)) => {}
        scores => return scores,
    }

    // Score each gradient batch by itself, to find those that are affected.
    let mut all = vec![Vec::new(); step.packs.len()];
    for part in &step.parts {
        match logprobs(engine, weights, step.in_part(part), reader, policy) {
            Ok(scores) => {
                for (index, pack_logprobs) in part.own.clone().zip(scores) {
                    all[index] = pack_logprobs;
                }
            }
            Err(EngineError::NotFinite(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(all)
}
