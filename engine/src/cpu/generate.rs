//! Sampling with continuous batching: a prompt is prefilled once, its rows join whatever is being decoded, and each
//! leaves with its memory when it ends. A row's tokens and log-probs are a function of weights, prompt and sample key
//! alone.

use crate::cpu::engine::CpuEngine;
use crate::cpu::forward::{Reach, Workspace};
use crate::cpu::kv::{OwnKv, PrefixKv};
use crate::cpu::pool::lock;
use crate::cpu::step::{Living, Prefix, StepBuffers};
use crate::cpu::weights::Weights;
use crate::decoder::{Cancel, Decoder, FinishedRollout, RolloutId};
use crate::error::EngineError;
use crate::kernels::attention::{Heads, Run};
use crate::kernels::threads::with_threads;
use crate::plan::Plan;
use crate::plan::batch::{Sharing, TokenBatch};
use crate::plan::rope_table::RopeTable;
use crate::policy::Policy;
use crate::response::Row;
use crate::sampling::DrawScratch;
use crate::schedule::{Shards, packs_sharing_images, side_by_side};
use crate::types::{GenRequest, Pack, Sample};
use quorum_core::HostWeights;
use quorum_core::footprint::ROWS;
use quorum_core::parallel::parallel;
use quorum_core::types::Span;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};

/// Tokens that each of several shards decodes before the rows are shared anew.
const BURST: usize = 8;

/// The responses to one prompt, in the making.
struct Rollout {
    /// Retained while any row is still decoding.
    prefix: Option<Prefix>,
    /// In the order of the keys; keys and values of those that live.
    rows: Vec<(Row, Option<OwnKv>)>,
}

impl Rollout {
    /// Whether every response has ended.
    fn is_done(&self) -> bool {
        self.prefix.is_none()
    }

    /// Most tokens whose keys and values it will hold from now on: the prompt's, and the longest response for each row
    /// that lives.
    fn reserved(&self) -> usize {
        let living = self.rows.iter().filter(|(_, kv)| kv.is_some()).count();
        self.prefix.as_ref().map_or(0, |p| p.kv.len + living * p.sampling.max_new_tokens as usize)
    }

    /// The responses in the order of their keys.
    fn into_samples(self) -> Vec<Sample> {
        self.rows.into_iter().map(|(row, _)| row.into()).collect()
    }

    fn living(&mut self) -> impl Iterator<Item = Living<'_>> {
        let prefix = self.prefix.as_ref();
        self.rows.iter_mut().filter_map(move |(row, kv)| Some(Living { prefix: prefix?, row, kv: kv.as_mut()? }))
    }

    /// [`Self::living`], those that are alike so far side by side.
    fn twins_together(&mut self) -> Vec<Living<'_>> {
        let mut rows: Vec<Living> = self.living().collect();
        rows.sort_unstable_by(|a, b| a.row.tokens.cmp(&b.row.tokens));
        rows
    }

    /// Frees what only ended responses needed.
    fn release(&mut self) {
        self.rows.iter_mut().filter(|(row, _)| row.finish.is_some()).for_each(|(_, kv)| *kv = None);
        self.prefix.take_if(|_| self.rows.iter().all(|(_, kv)| kv.is_none()));
    }
}

fn same_prompt(a: &GenRequest, b: &GenRequest) -> bool {
    a.prompt == b.prompt
}

/// Splits requests into batches for `threads`, never between two that share a prompt.
fn prefill_batches(plan: &Plan, requests: &[GenRequest], threads: usize) -> Vec<Range<usize>> {
    let mut distinct = Vec::new();
    let mut starts = vec![0];
    for alike in requests.chunk_by(same_prompt) {
        starts.push(starts[distinct.len()] + alike.len());
        distinct.push(Pack { prompt: alike[0].prompt, completions: Vec::new() });
    }
    let total: usize = distinct.iter().map(|pack| pack.prompt.ids.len()).sum();
    let parts = packs_sharing_images(plan, &distinct, ROWS.min(total.div_ceil(threads)));
    parts.into_iter().map(|part| starts[part.start]..starts[part.end]).collect()
}

/// The rows of a prompt among those of a batch, which are `ld` elements apart, as consecutive rows.
fn gather_rows<'a>(prompt: &[Run], all: &'a [f32], ld: usize) -> Cow<'a, [f32]> {
    let rows = |run: &Run| &all[run.start * ld..][..run.len * ld];
    match prompt {
        [run] => rows(run).into(),
        _ => Vec::from_iter(prompt.iter().map(rows)).concat().into(),
    }
}

/// The batch of a [`CpuEngine`].
pub struct CpuDecoder {
    engine: CpuEngine,
    rollouts: BTreeMap<RolloutId, Rollout>,
    admitted: u64,
    /// One a shard.
    steps: Vec<StepBuffers>,
}

impl CpuDecoder {
    pub(crate) fn new(engine: CpuEngine) -> Self {
        Self { engine, rollouts: BTreeMap::new(), admitted: 0, steps: Vec::new() }
    }

    /// Reads prompts and draws the first token of each response.
    fn read(
        &self,
        weights: &Weights,
        requests: &[GenRequest],
        policies: &[Policy],
        rope: &Arc<RopeTable>,
        ws: &mut Workspace,
    ) -> Result<Vec<Rollout>, EngineError> {
        let plan = &*self.engine.plan;
        let mut batch = TokenBatch { sharing: Sharing::Images, ..TokenBatch::default() };
        let mut packs = Vec::with_capacity(requests.len());
        for (pack, alike) in requests.chunk_by(same_prompt).enumerate() {
            batch.push(plan, rope, alike[0].prompt, &[]);
            packs.extend(std::iter::repeat_n(pack, alike.len()));
        }
        let runs: Vec<_> = batch.packs.iter().filter_map(|p| p.prefix).collect();
        let mut kv: Vec<PrefixKv> = runs.iter().map(|_| PrefixKv::default()).collect();
        plan.forward(weights, &batch, ws, Reach::PREFILL, &mut |layer, mixed| {
            let block = &plan.blocks[layer];
            let ld = block.geometry().ld();
            for (i, (kv, pack)) in kv.iter_mut().zip(&batch.packs).enumerate() {
                match block.delta() {
                    Some(_) => kv.memories.push(mixed.memories[i].clone()),
                    None => {
                        let qkv = gather_rows(pack.prompt(), &mixed.qkv, ld);
                        kv.push(block.heads, qkv.len() / ld, &qkv, ld);
                    }
                }
            }
        })?;
        let d = plan.hidden();
        let mut scratch = DrawScratch::default();
        let text = &plan.config.text;
        let heads = Heads { heads: text.num_heads, kv_heads: text.num_kv_heads, hd: text.head_dim };
        let mut rollouts = Vec::with_capacity(requests.len());
        let shared: Vec<Arc<PrefixKv>> = kv.into_iter().map(Arc::new).collect();
        let mut kv = packs.iter().map(|&pack| shared[pack].clone());
        let runs: Vec<_> = packs.iter().map(|&pack| runs[pack]).collect();
        for (policies, runs) in policies.chunks(plan.chunk()).zip(runs.chunks(plan.chunk())) {
            let last: Vec<f32> = runs.iter().flat_map(|r| &ws.x[(r.start + r.len - 1) * d..][..d]).copied().collect();
            plan.sampling_rows(weights, &last, runs.len(), &mut ws.head);
            for (k, (policy, kv)) in policies.iter().cloned().zip(kv.by_ref()).enumerate() {
                let request = &requests[rollouts.len()];
                let sampling = request.sampling;
                let stop = request.policy.stop.clone();
                let next_position = request.prompt.next_position;
                let prefix = Prefix { kv, next_position, rope: rope.clone(), sampling, policy, stop };
                // The last token is drawn and not read.
                let limit = (sampling.max_new_tokens as usize).saturating_sub(1);
                let first = ws.head.read(k, plan.head.n_out, &prefix.policy)?;
                let begin = |key| {
                    let mut row = Row::new(key);
                    prefix.draw(&mut row, first, &mut scratch);
                    (row, Some(prefix.kv.fork(heads, limit)))
                };
                let rows = request.samples.iter().map(begin).collect();
                rollouts.push(Rollout { prefix: Some(prefix), rows });
            }
        }
        rollouts.iter_mut().for_each(Rollout::release);
        Ok(rollouts)
    }
}

impl Decoder<HostWeights> for CpuDecoder {
    fn admit(
        &mut self,
        weights: &HostWeights,
        requests: &[GenRequest],
        cancel: &Cancel,
    ) -> Result<Vec<RolloutId>, EngineError> {
        let CpuEngine { plan, pool, threads, .. } = &self.engine;
        let panels = pool.panels(plan, weights, *threads)?;
        let (policies, last) = plan.check_requests(requests)?;
        let rope = pool.rope.cover(plan, last);
        let parts = prefill_batches(plan, requests, *threads);
        let read = |i: usize| {
            if cancel() {
                return Err(EngineError::Cancelled);
            }
            let requests = &requests[parts[i].clone()];
            let policies = &policies[parts[i].clone()];
            pool.with_workspace(|ws| self.read(&panels.weights(weights), requests, policies, &rope, ws))
        };
        let rollouts = side_by_side(*threads, parts.len(), read)?;

        let ids = Vec::from_iter((self.admitted..).take(requests.len()).map(RolloutId));
        self.admitted += ids.len() as u64;
        self.rollouts.extend(ids.iter().copied().zip(rollouts.into_iter().flatten()));
        Ok(ids)
    }

    /// Decodes one token, or up to `BURST` where the rows are many.
    fn advance(&mut self, weights: &HostWeights, cancel: &Cancel) -> Result<Vec<FinishedRollout>, EngineError> {
        let CpuEngine { plan, pool, threads, .. } = &self.engine;
        let panels = pool.panels(plan, weights, *threads)?;
        let weights = panels.weights(weights);
        let rows: Vec<Living> = self.rollouts.values_mut().flat_map(Rollout::twins_together).collect();
        let twins: Vec<usize> = rows.chunk_by(Living::is_twin).map(<[_]>::len).collect();
        let Shards { rows: share, inner } =
            Shards::new(twins.len(), *threads, plan.hidden(), plan.sizes.panels + plan.sizes.frozen_panels);
        self.steps.resize_with(twins.len().div_ceil(share).max(self.steps.len()), StepBuffers::default);
        let mut rows = rows.into_iter();
        let parts = twins.chunks(share).map(|twins| Vec::from_iter(rows.by_ref().take(twins.iter().sum())));
        let shards: Vec<_> = self.steps.iter_mut().zip(parts).map(Mutex::new).collect();
        drop(rows);
        let burst = if shards.len() > 1 { BURST } else { 1 };
        parallel(*threads, shards.len(), EngineError::Thread, |i| {
            let (step, rows) = &mut *lock(&shards[i]);
            pool.with_workspace(|ws| {
                for _ in 0..burst {
                    if cancel() {
                        return Err(EngineError::Cancelled);
                    }
                    with_threads(inner, || step.run(plan, &weights, rows, &mut ws.head))?;
                    rows.retain(|living| living.row.finish.is_none());
                    if rows.is_empty() {
                        break;
                    }
                }
                Ok(())
            })
        })?;

        self.rollouts.values_mut().for_each(Rollout::release);
        let finished = self.rollouts.extract_if(.., |_, rollout| rollout.is_done());
        Ok(finished.map(|(id, rollout)| FinishedRollout { id, samples: rollout.into_samples() }).collect())
    }

    fn cancel(&mut self, id: RolloutId) {
        self.rollouts.remove(&id);
    }

    fn count_reserved_tokens(&self, id: RolloutId) -> usize {
        self.rollouts.get(&id).map_or(0, Rollout::reserved)
    }

    fn begin_span(&mut self, version: u64) {
        for Living { row, .. } in self.rollouts.values_mut().flat_map(Rollout::living) {
            row.spans.push(Span { start: row.tokens.len() as u32, version });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Engine, PolicyDist, Trainer};
    use quorum_core::{SampleKey, Sampling, TaskKind};
    use quorum_model::Checkpoint;

    #[test]
    fn adjacent_requests_share_a_prefill_and_sample_as_they_do_alone() {
        let model =
            Checkpoint::open(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures/qwen3_text").as_ref()).unwrap();
        let weights = HostWeights::from(model.load_weights().unwrap());
        let engine = CpuEngine::new(&model.config, model.layout.clone(), 2).unwrap();
        let prompts = ["one", "one", "one", "two"].map(|text| model.processor.encode_prompt(text, &[]).unwrap());
        let request = |(prompt, temperature)| GenRequest {
            prompt,
            samples: vec![SampleKey { seed: 1, purpose: TaskKind::Train, step: 0, prompt: 0, sample: 0, view: 0 }],
            sampling: Sampling { temperature, top_p: 1.0, top_k: 0, max_new_tokens: 4 },
            policy: PolicyDist { temperature, ..PolicyDist::unmasked() },
        };
        let requests: Vec<_> = prompts.iter().zip([0.0, 0.7, 1.3, 0.7]).map(request).collect();
        let mut decoder = engine.decoder();
        decoder.admit(&weights, &requests, &|| false).unwrap();
        let sharers: Vec<_> =
            decoder.rollouts.values().map(|r| Arc::strong_count(&r.prefix.as_ref().unwrap().kv)).collect();
        assert_eq!(sharers, [3, 3, 3, 1]);
        let generate = |requests| engine.generate(&weights, requests, &|| false).unwrap();
        assert_eq!(generate(&requests[..]), requests.chunks(1).flat_map(generate).collect::<Vec<_>>());
    }

    #[test]
    fn questions_about_one_image_share_its_rows_and_get_the_bits_that_they_get_alone() {
        for family in ["smolvlm", "qwen2_5_vl", "qwen3_vl", "qwen3_5", "internvl"] {
            let dir = format!("{}/../tests/fixtures/{family}", env!("CARGO_MANIFEST_DIR"));
            let model = Checkpoint::open(dir.as_ref()).unwrap();
            let weights = HostWeights::from(model.load_weights().unwrap());
            let engine = CpuEngine::new(&model.config, model.layout.clone(), 2).unwrap();
            let encode = |(text, shade): (&str, u8)| {
                let image = image::RgbImage::from_fn(60, 56, |x, y| [x as u8, y as u8, shade].into());
                model.processor.encode_prompt(text, &[image]).unwrap()
            };
            let questions = [
                ("<image>What is it?", 0),
                ("<image>What else?", 0),
                ("<image>Why?", 0),
                ("<image>Why?", 99),
                ("See <image>", 99),
            ];
            let prompts = questions.map(encode);
            let policy = PolicyDist::unmasked();

            let packs = prompts.each_ref().map(|prompt| Pack { prompt, completions: vec![&[5, 6, 7], &[5, 8, 9]] });
            let rope = engine.pool.rope.cover(&engine.plan, 4096);
            let (batch, _) = engine.batch(&packs, &[0, 1, 2, 3, 4], Sharing::Images, &rope);
            let shares = Vec::from_iter(batch.packs.iter().map(|pack| pack.continued.is_some()));
            assert_eq!(shares, [false, true, true, false, false], "{family}");
            assert_eq!(packs_sharing_images(&engine.plan, &packs, 1), [0..3, 3..4, 4..5], "{family}");
            let score = |packs| engine.score(&weights, packs, &policy).unwrap();
            assert_eq!(score(&packs[..]), Vec::from_iter(packs.chunks(1).flat_map(score)), "{family}");

            let compute_gradient = |questions| {
                let mut trainer = crate::CpuTrainer::new(engine.clone(), 2, crate::AdamW::default());
                let weigh = |pack: usize, _: &crate::PackScores| vec![vec![1.0 + pack as f32; 3], vec![-1.0; 3]];
                let scores = trainer.backward(&weights, &packs, questions, &policy, &weigh).unwrap();
                assert_eq!(scores, score(&packs[..]), "{family}");
                trainer.gradient().to_vec()
            };
            let apart = compute_gradient(None);
            let shared = compute_gradient(Some(&[0, 0, 0, 1, 2]));
            let norm: f32 = apart.iter().map(|a| a * a).sum();
            let error: f32 = apart.iter().zip(&shared).map(|(a, b)| (a - b).powi(2)).sum();
            assert!(error > 0.0 && error < 1e-9 * norm, "{family}: {error} of {norm}");

            let requests = prompts.each_ref().map(|prompt| GenRequest {
                prompt,
                samples: vec![SampleKey { seed: 1, purpose: TaskKind::Train, step: 0, prompt: 0, sample: 0, view: 0 }],
                sampling: Sampling { temperature: 1.0, top_p: 1.0, top_k: 0, max_new_tokens: 4 },
                policy: policy.clone(),
            });
            let generate = |requests| engine.generate(&weights, requests, &|| false).unwrap();
            assert_eq!(generate(&requests[..]), Vec::from_iter(requests.chunks(1).flat_map(generate)), "{family}");
        }
    }
}
