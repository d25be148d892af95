//! Scores of given answers and features of images, against the model's plain logits and image tokens.

use itertools::Itertools;
use quorum_cluster::weights::PolicyVersion;
use quorum_engine::{CpuEngine, Engine};
use quorum_model::Checkpoint;
use quorum_proto::v1;
use quorum_rollout_worker::generator::{Generated, Generator, LeasedPrompt};
use std::path::Path;
use std::sync::Arc;

const QUESTION: &str = "<image>What is the sum?";

#[test]
fn scores_are_log_probs_at_temperature_1_and_features_the_mean_image_token() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let model = Arc::new(Checkpoint::open(&root.join("assets/model")).unwrap());
    let engine = CpuEngine::new(&model.config, model.layout.clone(), 2).unwrap();
    let params = model.load_weights().unwrap();
    let candidates = ["7", "71", "72", "x"].map(|text| model.processor.encode_text(text).unwrap());
    let lease = |row: u64, file: &str| {
        let grant = v1::LeaseGrant {
            purpose: v1::Purpose::Teach.into(),
            prompt: Some(v1::PromptSpec { row, text: QUESTION.into(), ..Default::default() }),
            sampling: Some(v1::SamplingSpec { temperature: 0.3, top_p: 1.0, top_k: 0, max_new_tokens: 3 }),
            samples: vec![v1::SampleSpec { sample: 0, view: 0 }],
            candidates: candidates.iter().map(|tokens| v1::Candidate { tokens: tokens.clone() }).collect(),
            features: true,
            ..Default::default()
        };
        LeasedPrompt {
            grant,
            images: vec![std::fs::read(root.join("tests/fixtures/images").join(file)).unwrap().into()],
        }
    };
    let mut work = [lease(0, "img_56x56.png"), lease(1, "img_84x56.png"), lease(2, "img_56x56.png")];
    work[2].grant.candidates.clear();
    let config = quorum_core::config::load(None, &["preset=digits".into()]).unwrap();
    let weights = Arc::new(PolicyVersion { version: 0, params: params.into(), digest: String::new() });
    let answers = Generator::new(model.clone(), Arc::new(config), engine.clone()).answer(&weights, &work, &|| false);

    let vocabulary = model.config.text.vocab_size;
    let forbidden = model.processor.forbidden_tokens();
    for (leased, answer) in work.iter().zip_eq(answers) {
        let Generated::Group(group) = answer else { panic!("{answer:?}") };
        assert_eq!(group.scores.len(), leased.grant.candidates.len());
        assert_eq!(group.completions.len(), usize::from(group.scores.is_empty()), "what is scored is not sampled");
        let image = quorum_data::decode(&leased.images[0], &Default::default()).unwrap();
        let prompt = model.processor.encode_prompt(QUESTION, &[image]).unwrap();
        for (tokens, score) in candidates.iter().zip(&group.scores) {
            let mut longer = prompt.clone();
            let mut want = 0.0;
            for &token in tokens {
                let logits = engine.logits(&weights.params, &longer).unwrap();
                let last = &logits[logits.len() - vocabulary..];
                let allowed = (0..).zip(last).filter(|(id, _)| !forbidden.contains(id));
                want += f64::from(last[token as usize]) - allowed.map(|(_, &z)| f64::from(z).exp()).sum::<f64>().ln();
                longer.ids.push(token);
                longer.positions.iter_mut().for_each(|axis| axis.push(longer.next_position));
                longer.next_position += 1;
            }
            assert!((f64::from(*score) - want).abs() < 1e-3, "{tokens:?}: {score} against {want}");
        }
        let tokens = engine.image_features(&weights.params, &[&prompt.images[0]]).unwrap();
        let rows: Vec<&[f32]> = tokens.chunks(model.config.text.hidden_size).collect();
        assert_eq!(group.features.len(), rows[0].len());
        for (column, feature) in group.features.iter().enumerate() {
            assert!((feature - rows.iter().map(|row| row[column]).sum::<f32>() / rows.len() as f32).abs() < 1e-4);
        }
    }
}
