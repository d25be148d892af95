//! Frozen parts and adapters: what learns gets the gradient it would get in full training, what does not costs none,
//! and every bit of the forward pass is the same in rollout, scoring and training.

use crate::common;
use itertools::Itertools;

use common::{ADAPTED, Model, adapters, bits, frozen, loaded, lora, model_of, objective, with_projector};
use quorum_core::config::{Precision, TrainSection};
use quorum_engine::{AdamW, CpuEngine, CpuTrainer, Engine, HostWeights, Pack, PackScores, TrainerSettings};
use quorum_model::adapter::merged_but_projector;
use quorum_model::{Layout, Part, Partition, RawTensor, SaveDtype};

/// An engine for `train` whose frozen weights come from `params`.
fn engine(m: &Model, params: &[f32], train: &TrainSection, bf16: bool, threads: usize) -> CpuEngine {
    loaded(&m.checkpoint, params, train, bf16, threads).unwrap()
}

/// Extracts the trainable parameters from those of the whole model.
fn cut(layout: &Layout, all: &Layout, params: &[f32]) -> HostWeights {
    Vec::from_iter(layout.entries().iter().flat_map(|e| params[all.get(&e.name).unwrap().range.clone()].to_vec()))
        .into()
}

/// W + scale · B·A for every adapter.
fn merged(m: &Model, engine: &CpuEngine, params: &[f32]) -> HostWeights {
    let mut out = m.weights.clone();
    let parts = engine.partition();
    for e in m.checkpoint.layout.entries() {
        let Some((a, b)) = parts.adapter(&e.name) else { continue };
        let rank = a.shape[0];
        let n = a.shape[1];
        let a = &params[a.range.clone()];
        let b = &params[b.range.clone()];
        for (i, w) in out[e.range.clone()].iter_mut().enumerate() {
            let sum: f64 = (0..rank).map(|r| f64::from(b[i / n * rank + r]) * f64::from(a[r * n + i % n])).sum();
            *w += (sum * f64::from(parts.lora.as_ref().unwrap().scale())) as f32;
        }
    }
    out
}

fn gradient(engine: CpuEngine, params: &HostWeights, m: &Model, packs: &[Pack]) -> (Vec<f32>, Vec<PackScores>) {
    let mut trainer = CpuTrainer::new(engine, 2, AdamW::default());
    let scores = trainer.accumulate(params, packs, &m.policy(), &objective).unwrap();
    (trainer.gradient().to_vec(), scores)
}

fn norm(x: &[f32]) -> f64 {
    x.iter().map(|&x| f64::from(x).powi(2)).sum::<f64>().sqrt()
}

#[test]
fn fresh_adapters_change_no_bit_of_the_policy() {
    for family in ["qwen2_5_vl", "qwen3_text", "qwen3_5"] {
        let m = model_of(family);
        let e = engine(&m, &m.weights, &lora(4, &ADAPTED), false, 2);
        let params = HostWeights::from(e.partition().fresh_adapters(1));
        assert!(norm(&params) > 0.1);
        assert!(params.len() * 3 < m.weights.len());
        assert_eq!(
            e.logits(&params, &m.prompts[1]).unwrap(),
            m.engine(1).logits(&m.weights, &m.prompts[1]).unwrap(),
            "{family}"
        );
    }
}

#[test]
fn adapters_are_the_merged_model() {
    for (family, targets) in
        [("qwen2_5_vl", &ADAPTED[..]), ("qwen2_5_vl", &["k_proj", "up_proj"]), ("qwen2_text", &ADAPTED)]
    {
        let m = model_of(family);
        let e = engine(&m, &m.weights, &lora(3, targets), false, 1);
        let params = adapters(&e);
        let ours = e.logits(&params, &m.prompts[0]).unwrap();
        let want = m.engine(1).logits(&merged(&m, &e, &params), &m.prompts[0]).unwrap();
        let plain = m.engine(1).logits(&m.weights, &m.prompts[0]).unwrap();
        let off = |a: &[f32], b: &[f32]| a.iter().zip(b).map(|(x, y)| (x - y).abs()).max_by(f32::total_cmp).unwrap();
        assert!(off(&plain, &want) > 0.05, "the adapters do something: {}", off(&plain, &want));
        assert!(off(&ours, &want) < 2e-4, "{family} {targets:?}: off by {}", off(&ours, &want));
    }
}

#[test]
fn rollout_logprobs_are_those_of_training_with_adapters() {
    for (family, bf16) in [("qwen2_5_vl", false), ("qwen3_text", true)] {
        let m = model_of(family);
        let e = engine(&m, &m.weights, &lora(5, &ADAPTED), bf16, 2);
        let params = adapters(&e);
        let groups = m.requests();
        let samples = e.generate(&params, &groups, &|| false).unwrap();
        let sampled = bits(samples.iter().flatten().map(|s| &s.logprobs));
        let packs = m.packs(&groups, &samples);
        let scores = e.score(&params, &packs, &m.policy()).unwrap();
        assert_eq!(bits(scores.iter().flat_map(|s| &s.logprobs)), sampled, "{family}");
        assert_eq!(gradient(e, &params, &m, &packs).1, scores);
        let alone = engine(&m, &m.weights, &lora(5, &ADAPTED), bf16, 1);
        for (g, want) in groups.iter().zip_eq(&samples) {
            assert_eq!(&alone.generate(&params, std::slice::from_ref(g), &|| false).unwrap()[0], want);
        }
    }
}

/// With G = dL/dW of the merged model: dA = scale · Bᵀ·G, dB = scale · G·Aᵀ.
#[test]
fn adapter_gradients_follow_from_the_merged_models() {
    let m = model_of("qwen2_5_vl");
    let e = engine(&m, &m.weights, &lora(3, &ADAPTED), false, 2);
    let params = adapters(&e);
    let parts = e.partition().clone();
    let whole = merged(&m, &e, &params);
    let (groups, samples) = sampled(&m);
    let packs = m.packs(&groups, &samples);
    let full = gradient(m.engine(2), &whole, &m, &packs).0;
    let ours = gradient(e, &params, &m, &packs).0;
    let scale = f64::from(parts.lora.as_ref().unwrap().scale());
    for entry in m.checkpoint.layout.entries() {
        let Some((a, b)) = parts.adapter(&entry.name) else { continue };
        let rank = a.shape[0];
        let n = a.shape[1];
        let rows = b.shape[0];
        let g = &full[entry.range.clone()];
        let av = &params[a.range.clone()];
        let bv = &params[b.range.clone()];
        let da = (0..rank * n).map(|i| {
            (0..rows).map(|o| f64::from(bv[o * rank + i / n]) * f64::from(g[o * n + i % n])).sum::<f64>() * scale
        });
        let db = (0..rows * rank).map(|i| {
            (0..n).map(|k| f64::from(g[i / rank * n + k]) * f64::from(av[i % rank * n + k])).sum::<f64>() * scale
        });
        for (part, want) in [(a, da.collect::<Vec<_>>()), (b, db.collect())] {
            let ours = &ours[part.range.clone()];
            let off = ours.iter().zip(&want).map(|(x, y)| (f64::from(*x) - y).powi(2)).sum::<f64>().sqrt();
            let size = want.iter().map(|x| x * x).sum::<f64>().sqrt();
            assert!(size > 1e-4, "{}: off by {off} of {size}", part.name);
            assert!(off < 2e-3 * size, "{}: off by {off} of {size}", part.name);
        }
    }
}

fn sampled(m: &Model) -> (Vec<quorum_engine::GenRequest<'_>>, Vec<Vec<quorum_engine::Sample>>) {
    let groups = vec![m.request(0, 3, 12), m.request(1, 2, 30), m.request(2, 2, 9), m.request(3, 2, 12)];
    let samples = m.generate(2, &groups);
    (groups, samples)
}

#[test]
fn what_is_not_frozen_gets_the_gradient_of_full_training() {
    for (family, freeze) in [
        ("qwen2_5_vl", &["vision"][..]),
        ("qwen2_5_vl", &["vision", "embeddings"]),
        ("qwen2_5_vl", &["language", "embeddings"]),
        ("qwen2_text", &["embeddings"]),
        ("qwen3_vl", &["language"]),
    ] {
        let m = model_of(family);
        let train = TrainSection { freeze: freeze.iter().map(|s| s.to_string()).collect(), ..TrainSection::default() };
        let e = engine(&m, &m.weights, &train, false, 2);
        let params = cut(e.layout(), &m.checkpoint.layout, &m.weights);
        assert!(params.len() < m.weights.len());
        let (groups, samples) = sampled(&m);
        let packs = m.packs(&groups, &samples);
        let full = gradient(m.engine(2), &m.weights, &m, &packs);
        let layout = e.layout().clone();
        let ours = gradient(e, &params, &m, &packs);
        assert_eq!(ours.1, full.1, "{family} {freeze:?}: scores");
        assert!(ours.0 == cut(&layout, &m.checkpoint.layout, &full.0)[..], "{family} {freeze:?}: gradients differ");
        assert!(norm(&ours.0) > 0.0);
    }
}

#[test]
fn frozen_bf16_is_the_f32_engine_on_the_same_values() {
    for family in ["qwen2_5_vl", "qwen2_text"] {
        let m = model_of(family);
        let mut rounded = m.weights.clone();
        for e in m.checkpoint.layout.entries().iter().filter(|e| e.shape.len() > 1) {
            rounded[e.range.clone()].iter_mut().for_each(|x| *x = half(*x));
        }
        let train = lora(4, &ADAPTED);
        let wide = engine(&m, &rounded, &train, false, 2);
        let narrow = engine(&m, &m.weights, &train, true, 1);
        let params = adapters(&wide);
        let (groups, samples) = sampled(&m);
        let packs = m.packs(&groups, &samples);
        let a = gradient(wide, &params, &m, &packs);
        let b = gradient(narrow, &params, &m, &packs);
        assert!(a == b, "{family}");
        assert!(norm(&a.0) > 0.0, "{family}");
    }
}

#[test]
fn bf16_policy_computes_with_rounded_weights_everywhere() {
    let m = model_of("qwen2_5_vl");
    let train = TrainSection { precision: Precision::Bf16, ..TrainSection::default() };
    let e = engine(&m, &m.weights, &train, true, 2);
    let rounded = HostWeights::from(Vec::from_iter(m.weights.iter().map(|x| half(*x))));
    let (groups, samples) = sampled(&m);
    let packs = m.packs(&groups, &samples);
    let want = gradient(m.engine(1), &rounded, &m, &packs);
    assert!(gradient(e.clone(), &m.weights, &m, &packs) == want, "masters are rounded on the way in");
    assert!(gradient(e, &rounded, &m, &packs) == want, "what is rounded already stays");
}

fn half(x: f32) -> f32 {
    let bits = x.to_bits();
    f32::from_bits((bits + 0x7fff + ((bits >> 16) & 1)) & 0xffff_0000)
}

#[test]
fn checkpointing_changes_no_bit() {
    ["qwen2_5_vl", "qwen3_vl", "llama_rope", "qwen3_5"].iter().for_each(|name| checkpointing(&model_of(name)));
}

fn checkpointing(m: &Model) {
    let (groups, samples) = sampled(m);
    let packs = m.packs(&groups, &samples);
    let run = |on: bool| {
        let mut t =
            m.engine(2).trainer(TrainerSettings { checkpointing: on, ..TrainerSettings::new(2, AdamW::default()) });
        t.accumulate(&m.weights, &packs, &m.policy(), &objective).unwrap();
        t.gradient().to_vec()
    };
    assert!(run(true) == run(false));
}

#[test]
fn a_partition_holds_every_tensor_once_and_says_what_is_wrong() {
    let m = model_of("qwen2_5_vl");
    let config = &m.checkpoint.config;
    let layout = &m.checkpoint.layout;
    let train = TrainSection { freeze: vec!["vision".into()], ..TrainSection::default() };
    let parts = Partition::from_config(config, layout, &train).unwrap();
    assert_eq!(parts.frozen.total() + parts.trainable.total(), layout.total());
    for e in layout.entries() {
        let part = if e.name.starts_with("visual.") { Part::Frozen } else { Part::Trainable };
        assert_eq!(parts.get(&e.name).unwrap().0, part, "{}", e.name);
    }
    let all = ["vision", "embeddings", "language"].map(str::to_owned).to_vec();
    let nothing = TrainSection { freeze: all, ..TrainSection::default() };
    assert!(Partition::from_config(config, layout, &nothing).unwrap_err().to_string().contains("nothing"));
    let mut loader = CpuEngine::loader(config, parts, false, 1).unwrap();
    assert!(loader.put("visual.merger.ln_q.weight", &RawTensor::new(SaveDtype::F32, &[0; 4])).is_err());
    assert!(loader.finish().err().unwrap().to_string().contains("visual."));
}

#[test]
fn fresh_adapters_leave_every_family_as_it_is() {
    for family in common::FAMILIES {
        let m = common::model_of(family);
        let train = common::lora(2, &["q_proj"]);
        let frozen = common::loaded(&m.checkpoint, &m.weights, &train, false, 1).unwrap();
        let logits = frozen.logits(&frozen.partition().fresh_adapters(1).into(), &m.prompts[3]).unwrap();
        assert!(logits == m.engine(1).logits(&m.weights, &m.prompts[3]).unwrap(), "{family}");
    }
}

/// The model that an export writes, and the gradient by finite differences, with an adapter on the projector.
#[test]
fn the_projectors_adapter_is_the_merged_model_and_gets_its_gradient() {
    for family in ["smolvlm", "qwen2_vl", "qwen2_5_vl", "qwen3_vl", "qwen3_5", "internvl"] {
        let m = model_of(family);
        let e = engine(&m, &m.weights, &with_projector(lora(2, &["v_proj"])), false, 2);
        let params = adapters(&e);
        let parts = e.partition().clone();
        let (a, b, scale) = parts.projector_adapter().unwrap();
        assert_eq!((a.shape[0], scale), (3, 4.0));
        let logits = |e: &CpuEngine, params: &HostWeights| e.logits(params, &m.prompts[3]).unwrap();
        let off = |a: &[f32], b: &[f32]| a.iter().zip(b).map(|(x, y)| (x - y).abs()).max_by(f32::total_cmp).unwrap();
        let ours = logits(&e, &params);
        let whole = quorum_model::merged(&m.checkpoint, &parts, &params).unwrap();
        assert!(off(&ours, &logits(&m.engine(1), &whole.into())) < 3e-4, "{family}");
        assert!(off(&ours, &logits(&m.engine(1), &merged(&m, &e, &params))) > 0.01, "{family}: it does something");
        let (beside, values) = merged_but_projector(m.checkpoint.clone(), &parts, &params).unwrap();
        let frozen = frozen(&beside, &values, None);
        assert!(off(&ours, &logits(&frozen, &HostWeights::default())) < 3e-4, "{family}");

        let (groups, samples) = sampled(&m);
        let packs = m.packs(&groups, &samples);
        let loss = |params: &HostWeights| {
            let scores = e.score(params, &packs, &m.policy()).unwrap();
            let terms = scores.iter().enumerate().map(|(i, s)| (objective(i, s).concat(), s.logprobs.concat()));
            terms.flat_map(|(g, l)| g.into_iter().zip(l)).map(|(g, l)| f64::from(g * l)).sum::<f64>()
        };
        let found = gradient(e.clone(), &params, &m, &packs).0;
        for matrix in [a, b] {
            let range = matrix.range.clone();
            let step = 1e-3;
            let size = norm(&found[range.clone()]);
            let moved = |by: f64| {
                let mut params = params.clone();
                range.clone().for_each(|i| params[i] += (by * f64::from(found[i]) / size) as f32);
                loss(&params)
            };
            let slope = (moved(step) - moved(-step)) / (2.0 * step);
            assert!(size > 0.1, "{family} {}: {slope}, {size}", matrix.name);
            assert!((slope / size - 1.0).abs() < 0.03, "{family} {}: {slope}, {size}", matrix.name);
        }
    }
}
