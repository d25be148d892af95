//! Runs packs through the model in micro-batches. FSDP gathers every layer from all ranks, so all ranks must make the
//! same number of passes, and these should be of about the same size.

use super::Torch;
use crate::backend::Context;
use crate::error::LearnerError;
use crate::share::balance;
use quorum_core::digest::{f32_from_le, f32_to_le};
use quorum_engine::{Objective, Pack, PackScores};
use serde_json::{Value, json};

/// This many patches cost the vision tower about as much as one token costs the decoder.
const PATCHES_PER_TOKEN: usize = 4;

/// Estimates the cost of a pack, in tokens.
/// With the model's `own_processor`, each response has a row of its own, padded to the longest.
fn estimate_tokens(pack: &Pack, own_processor: bool) -> usize {
    let patches: usize = pack.prompt.images.iter().map(|image| image.grid.iter().product::<usize>()).sum();
    if own_processor {
        let longest = pack.completions.iter().map(|c| c.len()).max().unwrap_or(0);
        return pack.completions.len().max(1) * (pack.prompt.ids.len() + patches + longest);
    }
    pack.prompt.ids.len() + pack.completions.iter().map(|c| c.len()).sum::<usize>() + patches / PATCHES_PER_TOKEN
}

/// Distributes packs evenly over `count` micro-batches. Returns the pack indices of each.
fn distribute(sizes: &[usize], count: usize) -> Vec<Vec<usize>> {
    let mut micro_batches = vec![Vec::new(); count];
    for (pack, micro_batch) in balance(sizes, count).into_iter().enumerate() {
        micro_batches[micro_batch].push(pack);
    }
    micro_batches
}

/// Returns how many micro-batches of at most `limit` tokens the packs need. A larger pack gets one to itself.
fn count_micro_batches(sizes: &[usize], limit: usize) -> usize {
    let fits = |packs: &Vec<usize>| packs.len() == 1 || packs.iter().map(|&i| sizes[i]).sum::<usize>() <= limit;
    let lower_bound = sizes.iter().map(|size| limit.min(*size)).sum::<usize>().div_ceil(limit);
    (lower_bound..sizes.len()).find(|&count| distribute(sizes, count).iter().all(fits)).unwrap_or(sizes.len())
}

/// How one rank runs its packs, as agreed with the other ranks.
struct Plan {
    /// The pack indices of each micro-batch. A rank with less work than the others has empty ones.
    micro_batches: Vec<Vec<usize>>,
    /// Whether the vision tower runs. It runs on all ranks if any of them has an image.
    runs_tower: bool,
}

impl Torch {
    /// Scores packs and, with an objective, adds their gradient. A pack whose log-probs are not finite has no scores.
    pub(super) fn run_passes(
        &self,
        cx: &mut Context<'_>,
        packs: &[Pack],
        objective: Option<&Objective>,
    ) -> Result<Vec<Option<PackScores>>, LearnerError> {
        let plan = self.plan_passes(cx, packs)?;
        let mut all_scores = vec![None; packs.len()];
        for indices in plan.micro_batches {
            let micro_batch: Vec<&Pack> = indices.iter().map(|&index| &packs[index]).collect();
            let scores = self.run_forward(&micro_batch, plan.runs_tower, objective.is_some())?;
            if let Some(objective) = objective {
                self.run_backward(cx.step, &indices, &scores, objective)?;
            }
            for (index, scores) in indices.into_iter().zip(scores) {
                all_scores[index] = is_finite(&scores).then_some(scores);
            }
        }
        Ok(all_scores)
    }

    fn plan_passes(&self, cx: &mut Context<'_>, packs: &[Pack]) -> Result<Plan, LearnerError> {
        let own_processor = cx.model.config.family.has_own_processor();
        let sizes: Vec<usize> = packs.iter().map(|pack| estimate_tokens(pack, own_processor)).collect();
        let needed = count_micro_batches(&sizes, self.micro_batch_tokens);
        let has_images = packs.iter().any(|pack| !pack.prompt.images.is_empty());

        let ranks = cx.group.gather("the number of micro-batches", Ok((needed, has_images)))?;
        let passes = ranks.iter().map(|&(needed, _)| needed).max().unwrap_or(needed);
        let runs_tower = ranks.iter().any(|&(_, has_images)| has_images);
        tracing::debug!(passes, needed, images = has_images, tower = runs_tower, "micro-batches");
        Ok(Plan { micro_batches: distribute(&sizes, passes), runs_tower })
    }

    /// Scores one micro-batch. With `train`, Python keeps the activations for [`Self::run_backward`].
    fn run_forward(&self, packs: &[&Pack], runs_tower: bool, train: bool) -> Result<Vec<PackScores>, LearnerError> {
        let pixels = collect_pixels(packs);
        let mut request = json!({"tower": runs_tower, "train": train});
        request["packs"] = packs.iter().copied().map(describe_pack).collect::<Value>();
        let ((), reply) = self.python.exchange("forward", &request, &pixels)?;
        parse_scores(&reply, packs)
    }

    /// Sends dL/dlogp of the micro-batch that was just scored. A pack whose log-probs are not finite gets zeros.
    fn run_backward(
        &self,
        step: u64,
        indices: &[usize],
        scores: &[PackScores],
        objective: &Objective,
    ) -> Result<(), LearnerError> {
        let mut gradient = Vec::new();
        for (&index, scores) in indices.iter().zip(scores) {
            let tokens = scores.logprobs.iter().map(Vec::len).sum();
            let pack_gradient = if is_finite(scores) { objective(index, scores).concat() } else { vec![0.0; tokens] };
            if pack_gradient.len() != tokens {
                // The other ranks wait inside the pass, where no message reaches them.
                self.python.kill();
                let reason =
                    format!("the objective of pack {index} gave gradients of another shape than its log-probs");
                return Err(LearnerError::Batch { step, reason });
            }
            gradient.extend(pack_gradient);
        }
        self.python.exchange::<()>("backward", &json!({}), &f32_to_le(&gradient))?;
        Ok(())
    }
}

fn is_finite(scores: &PackScores) -> bool {
    scores.logprobs.iter().flatten().all(|logprob| logprob.is_finite())
}

/// Concatenates the packs' images: as RGB bytes for a model with its own processor, otherwise as f32 patches.
fn collect_pixels(packs: &[&Pack]) -> Vec<u8> {
    let mut pixels = Vec::new();
    for image in packs.iter().flat_map(|pack| &pack.prompt.images) {
        match image.unprocessed() {
            Some(rgb) => pixels.extend_from_slice(rgb),
            None => pixels.extend(f32_to_le(&image.patches.to_vec())),
        }
    }
    pixels
}

fn describe_pack(pack: &Pack) -> Value {
    let prompt = pack.prompt;
    let grids: Vec<_> = prompt.images.iter().map(|image| image.grid).collect();
    let sizes: Vec<_> =
        prompt.images.iter().filter_map(|image| image.unprocessed()).map(|rgb| rgb.dimensions()).collect();
    json!({
        "ids": prompt.ids,
        "positions": prompt.positions,
        "next_position": prompt.next_position,
        "grids": grids,
        "sizes": sizes,
        "responses": pack.completions,
    })
}

/// Parses the reply to `forward`: the log-probs of all tokens, followed by their entropies, as f32.
fn parse_scores(reply: &[u8], packs: &[&Pack]) -> Result<Vec<PackScores>, LearnerError> {
    let mut numbers = Vec::new();
    f32_from_le(reply, &mut numbers);
    let tokens: usize = packs.iter().flat_map(|pack| &pack.completions).map(|completion| completion.len()).sum();
    if numbers.len() != 2 * tokens {
        return Err(LearnerError::torch(format!("it gave {} numbers for {tokens} tokens", numbers.len())));
    }

    let (logprobs, entropies) = numbers.split_at(tokens);
    let mut all_scores = Vec::with_capacity(packs.len());
    let mut start = 0;
    for pack in packs {
        let mut scores = PackScores::default();
        for completion in &pack.completions {
            let end = start + completion.len();
            scores.logprobs.push(logprobs[start..end].to_vec());
            scores.entropy.push(entropies[start..end].to_vec());
            start = end;
        }
        all_scores.push(scores);
    }
    Ok(all_scores)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn micro_batches_are_few_even_and_within_the_limit() {
        let sizes = [60, 10, 50, 20, 40, 30];
        assert_eq!([1000, 110, 70, 69, 1].map(|limit| count_micro_batches(&sizes, limit)), [1, 2, 3, 4, 6]);
        assert_eq!(distribute(&sizes, 3), [[0, 1], [2, 3], [4, 5]]);
        assert_eq!((count_micro_batches(&[500, 10, 10], 100), count_micro_batches(&[], 100)), (2, 0));
        assert_eq!(distribute(&[7], 3), [vec![0], vec![], vec![]], "a rank with less work makes empty passes");
    }
}
