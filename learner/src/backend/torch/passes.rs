//! Packs as micro-batches. FSDP gathers every layer from all ranks, so all make the same number of passes, of about the
//! same size.

use super::Torch;
use crate::backend::Context;
use crate::error::LearnerError;
use crate::share::balance;
use quorum_core::digest::{f32_from_le, f32_to_le};
use quorum_engine::{Objective, Pack, PackScores};
use serde_json::{Value, json};

/// Patches that cost a vision tower about what a token costs the decoder.
const PATCHES: usize = 4;

/// With the model's `own_processor`, each response has a row of its own, padded to the longest.
fn size(pack: &Pack, own_processor: bool) -> usize {
    let patches: usize = pack.prompt.images.iter().map(|image| image.grid.iter().product::<usize>()).sum();
    if own_processor {
        let longest = pack.completions.iter().map(|c| c.len()).max().unwrap_or(0);
        return pack.completions.len().max(1) * (pack.prompt.ids.len() + patches + longest);
    }
    pack.prompt.ids.len() + pack.completions.iter().map(|c| c.len()).sum::<usize>() + patches / PATCHES
}

/// The packs of each of `count` micro-batches.
fn deal(sizes: &[usize], count: usize) -> Vec<Vec<usize>> {
    let mut dealt = vec![Vec::new(); count];
    balance(sizes, count).into_iter().enumerate().for_each(|(pack, bin)| dealt[bin].push(pack));
    dealt
}

/// The fewest micro-batches of at most `limit` tokens. A larger pack goes alone.
fn needed(sizes: &[usize], limit: usize) -> usize {
    let fits = |packs: &Vec<usize>| packs.len() == 1 || packs.iter().map(|&i| sizes[i]).sum::<usize>() <= limit;
    let least = sizes.iter().map(|size| limit.min(*size)).sum::<usize>().div_ceil(limit);
    (least..sizes.len()).find(|&count| deal(sizes, count).iter().all(fits)).unwrap_or(sizes.len())
}

impl Torch {
    /// Scores packs and, with an objective, adds their gradient. A pack whose numbers are not finite has no scores.
    pub(super) fn passes(
        &self,
        cx: &mut Context<'_>,
        packs: &[Pack],
        objective: Option<&Objective>,
    ) -> Result<Vec<Option<PackScores>>, LearnerError> {
        let sizes: Vec<usize> =
            packs.iter().map(|pack| size(pack, cx.model.config.family.has_own_processor())).collect();
        let own = (needed(&sizes, self.micro_batch_tokens), packs.iter().any(|pack| !pack.prompt.images.is_empty()));
        let all = cx.group.gather("the number of micro-batches", Ok(own))?;
        let (count, tower) = all.into_iter().fold(own, |a, b| (a.0.max(b.0), a.1 || b.1));
        tracing::debug!(passes = count, needed = own.0, images = own.1, tower, "micro-batches");
        let mut scores = vec![None; packs.len()];
        for members in deal(&sizes, count) {
            let scored =
                self.forward(&members.iter().map(|&i| &packs[i]).collect::<Vec<_>>(), tower, objective.is_some())?;
            let mut gradient = Vec::new();
            for (i, scored) in members.into_iter().zip(scored) {
                let finite = scored.logprobs.iter().flatten().all(|x| x.is_finite());
                let tokens = scored.logprobs.iter().map(Vec::len).sum();
                let own = objective.filter(|_| finite).map_or_else(|| vec![0.0; tokens], |of| of(i, &scored).concat());
                if own.len() != tokens {
                    // The other ranks wait inside the pass, where no message reaches them.
                    self.python.kill();
                    let reason =
                        format!("the objective of pack {i} gave gradients of another shape than its log-probs");
                    return Err(LearnerError::Batch { step: cx.step, reason });
                }
                gradient.extend(own);
                scores[i] = finite.then_some(scored);
            }
            if objective.is_some() {
                self.python.exchange::<()>("backward", &json!({}), &f32_to_le(&gradient))?;
            }
        }
        Ok(scores)
    }

    fn forward(&self, packs: &[&Pack], tower: bool, train: bool) -> Result<Vec<PackScores>, LearnerError> {
        let mut pixels = Vec::new();
        for image in packs.iter().flat_map(|pack| &pack.prompt.images) {
            match image.unprocessed() {
                Some(rgb) => pixels.extend_from_slice(rgb),
                None => pixels.extend(f32_to_le(&image.patches.to_vec())),
            }
        }
        let described = |Pack { prompt, completions }: &Pack| {
            json!({
                "ids": prompt.ids,
                "positions": prompt.positions,
                "next_position": prompt.next_position,
                "grids": prompt.images.iter().map(|image| image.grid).collect::<Vec<_>>(),
                "sizes": Vec::from_iter(prompt.images.iter().filter_map(|image| Some(image.unprocessed()?.dimensions()))),
                "responses": completions,
            })
        };
        let mut request = json!({"tower": tower, "train": train});
        request["packs"] = packs.iter().copied().map(described).collect::<Value>();
        let mut numbers = Vec::new();
        f32_from_le(&self.python.exchange::<()>("forward", &request, &pixels)?.1, &mut numbers);
        let tokens: usize = packs.iter().flat_map(|pack| &pack.completions).map(|c| c.len()).sum();
        if numbers.len() != 2 * tokens {
            return Err(LearnerError::torch(format!("it gave {} numbers for {tokens} tokens", numbers.len())));
        }
        let mut halves = [&numbers[..tokens], &numbers[tokens..]].map(|half| half.iter().copied());
        let scores = |pack: &&Pack| {
            let [logprobs, entropy] = halves
                .each_mut()
                .map(|half| pack.completions.iter().map(|c| half.by_ref().take(c.len()).collect()).collect());
            PackScores { logprobs, entropy, certainty: Vec::new() }
        };
        Ok(packs.iter().map(scores).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn micro_batches_are_few_even_and_within_the_limit() {
        let sizes = [60, 10, 50, 20, 40, 30];
        assert_eq!([1000, 110, 70, 69, 1].map(|limit| needed(&sizes, limit)), [1, 2, 3, 4, 6]);
        assert_eq!(deal(&sizes, 3), [[0, 1], [2, 3], [4, 5]]);
        assert_eq!((needed(&[500, 10, 10], 100), needed(&[], 100)), (2, 0));
        assert_eq!(deal(&[7], 3), [vec![0], vec![], vec![]], "a rank with less work makes empty passes");
    }
}
