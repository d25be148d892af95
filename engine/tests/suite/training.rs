//! Gradients and the optimiser: every tensor is trained, differences agree, results do not depend on threads, state can
//! be restored.

use crate::common;

use common::{FAMILIES, Model, model, model_of, model_sized};
use quorum_engine::{
    AdamW, CpuTrainer, Engine, GenRequest, HostWeights, Moments, Pack, PackScores, PolicyDist, Sample, Trainer,
};

/// A fixed, uneven weight for each token: the loss is Σ weight · logp.
fn weight(pack: usize, completion: usize, t: usize) -> f32 {
    ((pack * 7 + completion * 3 + t) as f32 * 0.9).sin()
}

fn objective(pack: usize, s: &PackScores) -> Vec<Vec<f32>> {
    let row = |c: usize, n: usize| (0..n).map(|t| weight(pack, c, t)).collect();
    s.logprobs.iter().enumerate().map(|(c, l)| row(c, l.len())).collect()
}

fn loss(scores: &[PackScores]) -> f64 {
    let of = |(p, s): (usize, &PackScores)| -> f64 {
        let row = |(c, l): (usize, &Vec<f32>)| -> f64 {
            l.iter().enumerate().map(|(t, &x)| f64::from(weight(p, c, t)) * f64::from(x)).sum()
        };
        s.logprobs.iter().enumerate().map(row).sum()
    };
    scores.iter().enumerate().map(of).sum()
}

fn sampled(m: &Model) -> (Vec<GenRequest<'_>>, Vec<Vec<Sample>>) {
    let groups = vec![m.request(0, 3, 12), m.request(1, 2, 60), m.request(3, 2, 9), m.request(2, 4, 20)];
    let samples = m.generate(2, &groups);
    (groups, samples)
}

fn gradient(m: &Model, packs: &[Pack], threads: usize, lanes: usize) -> Vec<f32> {
    let mut trainer = CpuTrainer::new(m.engine(threads), lanes, AdamW::default());
    trainer.accumulate(&m.weights, packs, &m.policy(), &objective).unwrap();
    trainer.gradient().to_vec()
}

#[test]
fn every_tensor_receives_a_gradient() {
    for name in FAMILIES {
        let m = model_of(name);
        let (groups, samples) = sampled(&m);
        let g = gradient(&m, &m.packs(&groups, &samples), 2, 2);
        for e in m.checkpoint.layout.entries() {
            let norm: f64 = g[e.range.clone()].iter().map(|&x| f64::from(x).powi(2)).sum::<f64>().sqrt();
            assert!((norm > 1e-7 || common::has_no_effect(&e.name)), "{name}: {} has gradient norm {norm}", e.name);
            assert!(norm.is_finite(), "{name}: {} has gradient norm {norm}", e.name);
        }
    }
}

#[test]
fn gradient_agrees_with_differences() {
    for name in FAMILIES {
        differences(&model_of(name));
    }
}

fn differences(m: &Model) {
    let (groups, samples) = sampled(m);
    let packs = m.packs(&groups, &samples);
    let g = gradient(m, &packs, 1, 1);
    let engine = m.engine(2);
    // Every tensor of the tower and of qk-norm, which the reference in candle does not know, some of the others.
    let new = |n: &str| n.contains("visual.") || n.contains("_norm.weight");
    let all = m.checkpoint.layout.entries().iter().enumerate();
    for (_, e) in all.filter(|(i, e)| i % 9 == 0 || (new(&e.name) && e.range.len() < 3000)) {
        // Along a random direction inside the tensor the noise of single coordinates averages out.
        let sign = |i: usize| if (i.wrapping_mul(2_654_435_761) >> 13) & 1 == 0 { 1.0f32 } else { -1.0 };
        let scale: f64 =
            m.weights[e.range.clone()].iter().map(|&w| f64::from(w).powi(2)).sum::<f64>() / e.range.len() as f64;
        let h = (scale.sqrt() * 2e-3 / (e.range.len() as f64).sqrt().max(1.0) * 24.0) as f32;
        let at = |h: f32| {
            let mut w = m.weights.clone();
            for i in e.range.clone() {
                w[i] += h * sign(i);
            }
            loss(&engine.score(&w, &packs, &m.policy()).unwrap())
        };
        let difference = (at(h) - at(-h)) / (2.0 * f64::from(h));
        let norm: f64 = g[e.range.clone()].iter().map(|&x| f64::from(x).powi(2)).sum::<f64>().sqrt();
        let ours: f64 = e.range.clone().map(|i| f64::from(g[i]) * f64::from(sign(i))).sum();
        assert!(
            (difference - ours).abs() < 0.03 * norm.max(0.05),
            "{}: difference {difference}, gradient {ours}, norm {norm}",
            e.name
        );
    }
}

#[test]
fn gradient_does_not_depend_on_threads() {
    let m = model();
    let (groups, samples) = sampled(&m);
    let packs = m.packs(&groups, &samples);
    let one = gradient(&m, &packs, 1, 3);
    for threads in [2, 3, 5] {
        assert!(gradient(&m, &packs, threads, 3) == one, "{threads} threads");
    }
}

#[test]
fn shared_prefix_gradient_is_the_sum_over_completions() {
    let m = model();
    let (groups, samples) = sampled(&m);
    is_the_sum_over_completions(&m, &m.packs(&groups[1..2], &samples[1..2]));
}

#[test]
fn logits_that_are_computed_again_in_chunks_give_the_gradient_of_those_that_are_kept() {
    // A chunk has 64 rows: a response fits, three do not.
    let m = model_sized(16, quorum_core::footprint::LOGITS / 64);
    let groups = [m.request(0, 3, 45)];
    let samples = m.generate(1, &groups);
    assert!(samples[0].iter().all(|s| s.tokens.len() == 45));
    is_the_sum_over_completions(&m, &m.packs(&groups, &samples));
}

#[test]
fn tokens_that_responses_begin_with_alike_get_the_gradient_of_all() {
    for name in ["qwen2_5_vl", "qwen3_text", "qwen3_5"] {
        let m = model_of(name);
        let responses = common::forking();
        let completions = responses.iter().map(Vec::as_slice).collect();
        is_the_sum_over_completions(&m, &[Pack { prompt: &m.prompts[0], completions }]);
    }
}

fn is_the_sum_over_completions(m: &Model, packs: &[Pack]) {
    let together = gradient(m, packs, 1, 1);
    let mut trainer = CpuTrainer::new(m.engine(1), 1, AdamW::default());
    for (c, &tokens) in packs[0].completions.iter().enumerate() {
        let one = Pack { prompt: packs[0].prompt, completions: vec![tokens] };
        let only = |_: usize, s: &PackScores| vec![(0..s.logprobs[0].len()).map(|t| weight(0, c, t)).collect()];
        trainer.accumulate(&m.weights, &[one], &m.policy(), &only).unwrap();
    }
    let apart = trainer.gradient();
    let norm = together.iter().map(|&x| f64::from(x).powi(2)).sum::<f64>().sqrt();
    let off = together.iter().zip(apart).map(|(a, b)| f64::from(a - b).powi(2)).sum::<f64>().sqrt();
    assert!(norm > 0.1, "off by {off} of {norm}");
    assert!(off < 1e-5 * norm, "off by {off} of {norm}");
}

#[test]
fn accumulation_in_parts_is_accumulation_at_once() {
    let m = model();
    let (groups, samples) = sampled(&m);
    let packs = m.packs(&groups, &samples);
    let at_once = gradient(&m, &packs, 1, 1);
    let mut trainer = CpuTrainer::new(m.engine(1), 1, AdamW::default());
    for (i, pack) in packs.iter().enumerate() {
        let shifted = |_: usize, s: &PackScores| objective(i, s);
        trainer.accumulate(&m.weights, std::slice::from_ref(pack), &m.policy(), &shifted).unwrap();
    }
    let off = at_once.iter().zip(trainer.gradient()).map(|(a, b)| (a - b).abs()).max_by(f32::total_cmp).unwrap();
    let largest = at_once.iter().map(|x| x.abs()).fold(0.0, f32::max);
    assert!(off <= 1e-5 * largest, "off by {off} of {largest}");
}

#[test]
fn a_restored_trainer_goes_on_as_if_nothing_happened() {
    let m = model();
    let (groups, samples) = sampled(&m);
    let packs = m.packs(&groups, &samples);
    let step = |t: &mut CpuTrainer, w: &mut HostWeights| {
        t.accumulate(w, &packs, &m.policy(), &objective).unwrap();
        let stats = t.step(w, 1e-4).unwrap();
        assert!(stats.finite);
        assert!(stats.grad_norm > 0.0);
    };
    let mut a = CpuTrainer::new(m.engine(2), 2, AdamW::default());
    let mut w = m.weights.clone();
    step(&mut a, &mut w);
    step(&mut a, &mut w);
    let saved = (a.state().m.to_vec(), a.state().v.to_vec(), a.state().t, w.clone());
    step(&mut a, &mut w);
    let mut b = CpuTrainer::new(m.engine(1), 2, AdamW::default());
    let mut resumed = b.restore(saved.3, Moments { m: saved.0, v: saved.1, t: saved.2 }).unwrap();
    step(&mut b, &mut resumed);
    assert!(resumed == w);
    assert!(b.state().m == a.state().m);
    assert_eq!(b.state().t, 3);
    assert!(b.restore(resumed, Moments::new(1)).is_err());
}

#[test]
fn a_gradient_that_is_not_finite_changes_nothing() {
    let m = model();
    let (groups, samples) = sampled(&m);
    let packs = m.packs(&groups, &samples);
    let mut trainer = CpuTrainer::new(m.engine(2), 2, AdamW::default());
    let mut weights = m.weights.clone();
    let bad = |i: usize, s: &PackScores| {
        let mut g = objective(i, s);
        if i == 1 {
            g[0][0] = f32::NAN;
        }
        g
    };
    trainer.accumulate(&weights, &packs, &m.policy(), &bad).unwrap();
    let stats = trainer.step(&mut weights, 1e-3).unwrap();
    assert!(!stats.finite);
    assert!(weights == m.weights);
    assert_eq!(trainer.state().t, 0);
    assert!(trainer.state().m.iter().all(|&x| x == 0.0));
    assert!(trainer.gradient().iter().all(|&x| x == 0.0));
    let wrong_shape = |_: usize, _: &PackScores| vec![];
    assert!(trainer.accumulate(&weights, &packs, &m.policy(), &wrong_shape).is_err());
    assert!(trainer.gradient().iter().all(|&x| x == 0.0), "a failed batch leaves no gradient");
}

#[test]
fn forbidden_completions_are_refused_and_empty_ones_score_nothing() {
    let m = model();
    let policy = PolicyDist { forbidden: vec![7], ..PolicyDist::unmasked() };
    let pack = |c: Vec<&'static [u32]>| Pack { prompt: &m.prompts[0], completions: c };
    assert!(m.engine(1).score(&m.weights, &[pack(vec![&[5, 7]])], &policy).is_err());
    assert!(m.engine(1).score(&m.weights, &[pack(vec![&[5, 100_000]])], &policy).is_err());
    let scores = m.engine(1).score(&m.weights, &[pack(vec![&[], &[5], &[5, 6, 8]]), pack(vec![])], &policy).unwrap();
    assert_eq!(scores[0].logprobs.iter().map(Vec::len).collect::<Vec<_>>(), [0, 1, 3]);
    assert_eq!(scores[0].logprobs[1][0], scores[0].logprobs[2][0]);
    assert!(scores[0].entropy[2].iter().all(|&h| h > 0.0 && h < 7.0));
    assert!(scores[1].logprobs.is_empty());
}

#[test]
fn training_lowers_the_loss() {
    let m = model();
    let (groups, samples) = sampled(&m);
    let packs = m.packs(&groups, &samples);
    let mut trainer = CpuTrainer::new(m.engine(2), 2, AdamW::default());
    let mut weights = m.weights.clone();
    let likelihood = |_: usize, s: &PackScores| s.logprobs.iter().map(|l| vec![-1.0; l.len()]).collect::<Vec<_>>();
    let total = |s: &[PackScores]| -> f32 { s.iter().flat_map(|s| &s.logprobs).flatten().sum() };
    let mut history = Vec::new();
    for _ in 0..6 {
        history.push(total(&trainer.accumulate(&weights, &packs, &m.policy(), &likelihood).unwrap()));
        trainer.step(&mut weights, 1e-3).unwrap();
    }
    assert!(history[5] > 0.7 * history[0], "log-likelihood went {history:?}");
}
