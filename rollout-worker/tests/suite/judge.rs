//! Tests of `rollout.reward = "judge"` and `"self_certainty"`. They use the bundled model, which sometimes outputs a
//! boxed number as long as the responses are too short to confuse it.

use itertools::Itertools;
use quorum_cluster::weights::PolicyVersion;
use quorum_core::config::load;
use quorum_data::{Dataset, OpenOptions};
use quorum_engine::CpuEngine;
use quorum_model::Checkpoint;
use quorum_proto::v1;
use quorum_rollout_worker::generator::{Generated, Generator, LeasedPrompt};
use std::path::Path;
use std::sync::Arc;

const SAMPLES: u32 = 4;

/// Samples the groups of these rows in one batch, for one task kind.
fn groups(kind: v1::Purpose, rows: &[usize], set: &[&str]) -> Vec<v1::GroupMsg> {
    let assets = Path::new(env!("CARGO_MANIFEST_DIR")).join("../assets");
    let own = [
        "preset=digits-grpo",
        "rollout.reward=judge",
        r"judge.prompt={question} {response} \boxed",
        // The worker never runs this program, and judges every response for it.
        "vote.extract_command=unused",
        "judge.points=18",
        "judge.max_new_tokens=40",
    ];
    let config = load(None, &own.iter().chain(set).map(|s| (*s).to_owned()).collect::<Vec<_>>()).unwrap();
    let checkpoint = Arc::new(Checkpoint::open(&assets.join("model")).unwrap());
    let data = Dataset::open(&assets.join("data/unlabelled.parquet"), &OpenOptions::from(&config.data)).unwrap();
    let engine = CpuEngine::new(&checkpoint.config, checkpoint.layout.clone(), 2).unwrap();
    let weights =
        PolicyVersion { version: 0, params: checkpoint.load_weights().unwrap().into(), digest: String::new() };
    let work = rows.iter().map(|&row| {
        let record = data.get(row).unwrap();
        let grant = v1::LeaseGrant {
            purpose: kind.into(),
            seed: 1,
            prompt: Some(v1::PromptSpec { row: row as u64, text: record.question.clone(), ..Default::default() }),
            sampling: Some(v1::SamplingSpec { temperature: 1.0, top_p: 1.0, top_k: 0, max_new_tokens: 3 }),
            samples: (0..SAMPLES).map(|sample| v1::SampleSpec { sample, view: 0 }).collect(),
            ..v1::LeaseGrant::default()
        };
        LeasedPrompt { grant, images: record.images.iter().map(|image| image.load().unwrap()).collect() }
    });
    let work: Vec<LeasedPrompt> = work.collect();
    let generator = Generator::new(checkpoint, Arc::new(config), engine);
    let group = |answer| match answer {
        Generated::Group(group) => group,
        other => panic!("{other:?}"),
    };
    generator.answer(&Arc::new(weights), &work, &|| false).into_iter().map(group).collect()
}

fn judged(group: &v1::GroupMsg) -> Vec<Option<f32>> {
    group.completions.iter().map(|c| c.judged).collect()
}

#[test]
fn a_judgement_depends_on_its_response_alone() {
    let together = groups(v1::Purpose::Train, &[3, 8], &[]);
    let given: Vec<f32> = together.iter().flat_map(judged).flatten().collect();
    assert!(!given.is_empty(), "{given:?}");
    assert!(given.iter().all(|j| (0.0..=1.0).contains(j)), "{given:?}");
    assert_eq!(groups(v1::Purpose::Train, &[8], &[])[0], together[1], "whatever else is in the batch");
    // Few single judgements of this model hold a number, so it takes many rows to get some.
    let rows = Vec::from_iter(3..35);
    let once = groups(v1::Purpose::Train, &rows, &["judge.samples=1"]);
    let texts = |g: &v1::GroupMsg| g.completions.iter().map(|c| c.text.clone()).collect::<Vec<_>>();
    assert_eq!(texts(&once[0]), texts(&together[0]), "judging changes no response");
    let harsh = groups(v1::Purpose::Train, &rows, &["judge.points=36", "judge.samples=1"]);
    assert!(once.iter().flat_map(judged).any(|points| points > Some(0.0)));
    for (of_18, of_36) in once.iter().flat_map(judged).zip_eq(harsh.iter().flat_map(judged)) {
        assert!(of_18.is_none_or(|points| of_36 == Some(points / 2.0)), "{of_18:?}, {of_36:?}");
    }
}

#[test]
fn only_what_is_rewarded_is_judged() {
    for (kind, set) in [
        (v1::Purpose::EvalSampled, &[][..]),
        (v1::Purpose::Blind, &[]),
        (v1::Purpose::Teach, &[]),
        (v1::Purpose::Train, &["rollout.reward=soft"]),
        // Three tokens are too few for a boxed answer.
        (v1::Purpose::Train, &["vote.extract_command="]),
    ] {
        for group in groups(kind, &[3, 8], set) {
            assert_eq!(judged(&group), [None; SAMPLES as usize], "{kind:?} {set:?}");
        }
    }
}

#[test]
fn how_certain_the_policy_was_depends_on_its_response_alone() {
    let certain = ["rollout.reward=self_certainty"];
    let together = groups(v1::Purpose::Train, &[3, 8], &certain);
    let given: Vec<f32> = together.iter().flat_map(judged).flatten().collect();
    assert_eq!(given.len(), 2 * SAMPLES as usize, "of every response");
    assert!(given.iter().all(|nats| (0.1..100.0).contains(nats)), "{given:?}");
    assert_eq!(groups(v1::Purpose::Train, &[8], &certain)[0], together[1], "whatever else is in the batch");
    let other = &groups(v1::Purpose::Train, &[8], &[])[0];
    let texts = |g: &v1::GroupMsg| g.completions.iter().map(|c| c.text.clone()).collect::<Vec<_>>();
    assert_eq!(texts(other), texts(&together[1]), "a reward changes no response");
    assert_eq!(judged(&groups(v1::Purpose::EvalSampled, &[3], &certain)[0]), [None; SAMPLES as usize]);
}
