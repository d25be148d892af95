//! D1 and D2: a sample does not depend on batch, order or threads, and its log-probs are the training forward's, bit
//! for bit.

use crate::common;
use itertools::Itertools;

use common::{Model, bits, model, model_of, model_sized};
use quorum_core::types::Finish;
use quorum_engine::{AdamW, CpuTrainer, Decoder, Engine, EngineError, GenRequest, Pack, PackScores, Sample};
use std::collections::HashSet;
use std::sync::atomic::{AtomicUsize, Ordering};

fn logprobs(samples: &[Vec<Sample>]) -> Vec<Vec<u32>> {
    bits(samples.iter().flatten().map(|s| &s.logprobs))
}

/// Every shape of block: biases, qk-norm, LayerNorm towers, windows, deepstack, DeltaNet.
const SHAPES: [&str; 5] = ["qwen2_5_vl", "qwen3_text", "qwen2_vl", "qwen3_vl", "qwen3_5"];

#[test]
fn rollout_logprobs_are_the_training_forwards_bit_for_bit() {
    SHAPES.iter().for_each(|name| rollout_is_training(&model_of(name)));
}

fn rollout_is_training(m: &Model) {
    let groups = m.requests();
    let samples = m.generate(2, &groups);
    let tokens: usize = samples.iter().flatten().map(|s| s.tokens.len()).sum();
    assert!(tokens > 300, "only {tokens} tokens were sampled");
    let packs = m.packs(&groups, &samples);
    let scores = m.engine(1).score(&m.weights, &packs, &m.policy()).unwrap();
    assert_eq!(bits(scores.iter().flat_map(|s| &s.logprobs)), logprobs(&samples));

    let mut trainer = CpuTrainer::new(m.engine(2), 3, AdamW::default());
    let ones = |_: usize, s: &PackScores| s.logprobs.iter().map(|l| vec![1.0; l.len()]).collect::<Vec<_>>();
    let trained = trainer.accumulate(&m.weights, &packs, &m.policy(), &ones).unwrap();
    assert_eq!(trained, scores, "the forward of training is the forward of scoring");
}

#[test]
fn samples_do_not_depend_on_threads_batch_or_order() {
    SHAPES.iter().for_each(|name| samples_depend_on_nothing_else(&model_of(name)));
}

fn samples_depend_on_nothing_else(m: &Model) {
    let groups = m.requests();
    let together = m.generate(1, &groups);
    for threads in [2, 3, 7] {
        assert_eq!(m.generate(threads, &groups), together, "{threads} threads");
    }
    let reversed: Vec<GenRequest> = groups.iter().rev().cloned().collect();
    let mut backwards = m.generate(2, &reversed);
    backwards.reverse();
    assert_eq!(backwards, together);
    for (g, want) in groups.iter().zip_eq(&together) {
        assert_eq!(&m.generate(1, std::slice::from_ref(g))[0], want, "a group alone");
        for (key, want) in g.samples.iter().zip_eq(want) {
            let alone = GenRequest { samples: vec![*key], ..g.clone() };
            assert_eq!(&m.generate(1, &[alone])[0][0], want, "a row alone");
        }
    }
    let distinct: HashSet<_> = together[2].iter().map(|s| &s.tokens).collect();
    assert!(distinct.len() > 1, "samples of a group must differ");
}

#[test]
fn rows_that_take_turns_or_share_products_get_the_bits_that_they_have_alone() {
    for m in [model(), model_sized(512, 4099)] {
        let mut groups = [m.request(0, 30, 12), m.request(1, 1, 20), m.request(2, 29, 9)];
        groups[1].policy.temperature = 0.5;
        let alone: Vec<_> = groups.chunks(1).flat_map(|group| m.generate(1, group)).collect();
        for threads in [1, 2, 12] {
            assert_eq!(m.generate(threads, &groups), alone, "{threads} threads");
        }
        let scores = m.engine(3).score(&m.weights, &m.packs(&groups[..1], &alone[..1]), &m.policy()).unwrap();
        assert_eq!(bits(&scores[0].logprobs), logprobs(&alone[..1]));
    }
}

#[test]
fn prompts_that_join_a_batch_under_way_get_the_same_bits() {
    for (name, threads) in SHAPES.into_iter().zip([1, 2, 3, 1]) {
        let m = model_of(name);
        // Beyond two doublings of a row's keys and values.
        let mut groups = [m.request(0, 3, 150), m.request(1, 2, 1), m.request(2, 5, 66), m.request(1, 2, 65)];
        groups.iter_mut().for_each(|g| g.policy.stop.clear());
        let engine = m.engine(threads);
        let mut decoder = engine.decoder();
        let mut ids = Vec::new();
        let mut finished = Vec::new();
        for group in groups.chunks(1) {
            ids.extend(decoder.admit(&m.weights, group, &|| false).unwrap());
            (0..3).for_each(|_| finished.extend(decoder.advance(&m.weights, &|| false).unwrap()));
        }
        let reserved = [ids[0], ids[1]].map(|id| decoder.count_reserved_tokens(id));
        assert_eq!(reserved, [groups[0].prompt.ids.len() + 3 * 150, 0]);
        let given_up = decoder.admit(&m.weights, &groups[..1], &|| false).unwrap()[0];
        decoder.cancel(given_up);
        assert_eq!(decoder.count_reserved_tokens(given_up), 0);
        while finished.len() < ids.len() {
            finished.extend(decoder.advance(&m.weights, &|| false).unwrap());
        }
        finished.sort_by_key(|rollout| rollout.id);
        let samples: Vec<_> = finished.into_iter().map(|rollout| rollout.samples).collect();
        assert_eq!(samples, m.generate(1, &groups), "{name}");
        let scores = engine.score(&m.weights, &m.packs(&groups, &samples), &m.policy()).unwrap();
        assert_eq!(bits(scores.iter().flat_map(|s| &s.logprobs)), logprobs(&samples), "{name}");
    }
}

#[test]
fn scores_do_not_depend_on_company() {
    SHAPES.iter().for_each(|name| scores_depend_on_nothing_else(&model_of(name)));
}

fn scores_depend_on_nothing_else(m: &Model) {
    let groups = m.requests();
    let samples = m.generate(2, &groups);
    let packs = m.packs(&groups, &samples);
    let together = m.engine(2).score(&m.weights, &packs, &m.policy()).unwrap();
    for (pack, want) in packs.iter().zip_eq(&together) {
        let alone = m.engine(1).score(&m.weights, std::slice::from_ref(pack), &m.policy()).unwrap();
        assert_eq!(&alone[0], want);
        for (c, &tokens) in pack.completions.iter().enumerate() {
            let one = Pack { prompt: pack.prompt, completions: vec![tokens] };
            let row = m.engine(1).score(&m.weights, &[one], &m.policy()).unwrap();
            assert_eq!(row[0].logprobs[0], want.logprobs[c]);
            assert_eq!(row[0].entropy[0], want.entropy[c]);
        }
    }
}

#[test]
fn responses_that_begin_alike_are_scored_as_they_are_alone() {
    for m in SHAPES.map(model_of) {
        let responses = common::forking();
        let pack = |of: &[Vec<u32>]| -> PackScores {
            let pack = Pack { prompt: &m.prompts[0], completions: of.iter().map(Vec::as_slice).collect() };
            m.engine(1).score(&m.weights, &[pack], &m.policy()).unwrap().remove(0)
        };
        let together = pack(&responses);
        for (c, alone) in responses.chunks(1).map(pack).enumerate() {
            assert_eq!((&alone.logprobs[0], &alone.entropy[0]), (&together.logprobs[c], &together.entropy[c]), "{c}");
        }
    }
}

#[test]
fn responses_that_begin_alike_are_sampled_as_they_are_alone() {
    for (m, threads) in SHAPES.map(model_of).iter().zip([1, 2, 3, 2, 2]) {
        // Two tokens to choose from: each step parts about half of those that were alike.
        // The same prompt twice is two prompts.
        let mut groups = [m.request(0, 40, 12), m.request(0, 9, 12)];
        groups.iter_mut().for_each(|g| g.sampling.top_k = 2);
        groups[1].policy.temperature = 0.5;
        let together = m.generate(threads, &groups);
        let beginnings = |n| together[0].iter().map(|s| s.tokens.get(..n)).collect::<HashSet<_>>().len();
        assert!(beginnings(1) < beginnings(4) && beginnings(4) < beginnings(12));
        for (g, want) in groups.iter().zip_eq(&together) {
            let alone = g.samples.iter().map(|key| GenRequest { samples: vec![*key], ..g.clone() });
            assert_eq!(&m.generate(1, &alone.collect::<Vec<_>>()).concat(), want);
        }
    }
}

#[test]
fn forbidden_tokens_never_come_and_stop_tokens_end() {
    let m = model();
    let mut g = m.request(2, 32, 30);
    // Stop at tokens the model likes, forbid what it likes most.
    let free = m.generate(2, std::slice::from_ref(&g));
    let mut count = vec![0; m.checkpoint.config.text.vocab_size];
    for s in free.iter().flatten() {
        for &t in &s.tokens {
            count[t as usize] += 1;
        }
    }
    let mut order: Vec<u32> = (0..count.len() as u32).collect();
    order.sort_by_key(|&t| std::cmp::Reverse(count[t as usize]));
    g.policy.forbidden.extend(&order[..10]);
    g.policy.stop = order[10..30].to_vec();
    let samples = m.generate(2, &[g.clone()]);
    let mut stopped = 0;
    for s in samples.iter().flatten() {
        assert!(s.tokens.iter().all(|t| !g.policy.forbidden.contains(t)));
        let ends: Vec<usize> = (0..s.tokens.len()).filter(|&i| g.policy.stop.contains(&s.tokens[i])).collect();
        match s.finish {
            Finish::Stop => assert_eq!(ends, [s.tokens.len() - 1], "nothing follows a stop token"),
            Finish::Length => assert!(ends.is_empty() && s.tokens.len() == 30),
        }
        stopped += usize::from(s.finish == Finish::Stop);
    }
    assert!(stopped > 0, "no row met a stop token");
    let highest = samples.iter().flatten().flat_map(|s| &s.logprobs).copied().max_by(f32::total_cmp).unwrap();
    assert!(highest <= 0.0);
}

#[test]
fn top_k_of_one_is_greedy() {
    let m = model();
    let mut g = m.request(0, 3, 20);
    g.sampling.top_k = 1;
    let sampled = m.generate(1, &[g.clone()]);
    g.sampling.temperature = 0.0;
    let greedy = m.generate(1, &[g]);
    assert_eq!(sampled, greedy);
}

#[test]
fn cancelling_and_bad_input_are_errors() {
    let m = model();
    let engine = m.engine(2);
    let polls = AtomicUsize::new(0);
    let cancel = || polls.fetch_add(1, Ordering::Relaxed) >= 5;
    assert_eq!(engine.generate(&m.weights, &m.requests(), &cancel), Err(EngineError::Cancelled));
    let mut damaged = m.weights.clone();
    damaged[m.checkpoint.layout.get("model.norm.weight").unwrap().range.start] = f32::NAN;
    assert!(matches!(engine.generate(&damaged, &m.requests(), &|| false), Err(EngineError::NotFinite(_))));
    assert!(matches!(
        engine.generate(&m.weights[1..].to_vec().into(), &m.requests(), &|| false),
        Err(EngineError::BufferLength { .. })
    ));
    let mut g = m.request(0, 1, 5);
    g.sampling.temperature = f32::NAN;
    assert!(matches!(engine.generate(&m.weights, &[g], &|| false), Err(EngineError::Request(_))));
    let mut prompt = m.prompts[0].clone();
    prompt.images.clear();
    let g = GenRequest { prompt: &prompt, ..m.request(0, 1, 5) };
    assert!(matches!(engine.generate(&m.weights, &[g], &|| false), Err(EngineError::Request(_))));
    assert_eq!(engine.generate(&m.weights, &[], &|| false), Ok(vec![]));
}

#[test]
fn changed_weights_are_noticed() {
    let m = model();
    let engine = m.engine(1);
    let g = m.request(0, 2, 10);
    let before = engine.generate(&m.weights, std::slice::from_ref(&g), &|| false).unwrap();
    let mut weights = m.weights.clone();
    let r = m.checkpoint.layout.get("model.layers.1.mlp.up_proj.weight").unwrap().range.clone();
    weights[r.start + 77] += 0.5;
    let after = engine.generate(&weights, std::slice::from_ref(&g), &|| false).unwrap();
    assert_ne!(before, after, "one changed weight changes the log-probs");
    assert_eq!(m.generate(1, std::slice::from_ref(&g)), before);
    assert_eq!(engine.generate(&m.weights, &[g], &|| false).unwrap(), before);
}
