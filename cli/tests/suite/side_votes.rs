//! Blind and teacher votes, and what the learner receives of them.

use crate::fake;

use fake::coordinator::{Coordinator, history};
use fake::learner::Learner;
use fake::worker::Worker;
use quorum_coordinator::run::RunEnd;
use quorum_proto::v1::GroupMsg;
use quorum_store::ledger::History;
use std::time::Duration;

#[test]
fn prompts_without_their_images_are_counted_and_change_nothing() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let run = |set: &[&str]| {
        let dir = tempfile::tempdir().unwrap();
        runtime.block_on(async {
            let c = Coordinator::start(dir.path(), &[&["eval.enabled=false"], set].concat());
            let worker = tokio::spawn(Worker::join(&c.url, "w").await.unwrap().work(Duration::ZERO));
            let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
            assert!(learner.work(None).await.unwrap().accepted);
            assert_eq!(c.ended().await, RunEnd::Complete);
            worker.await.unwrap().unwrap();
        });
        history(dir.path())
    };
    let seen = run(&[]);
    let unseen = run(&["rollout.blind_share=0.4"]);
    let digests = |of: &History| of.steps.iter().map(|step| step.digest.clone()).collect::<Vec<_>>();
    assert_eq!(digests(&seen), digests(&unseen));
    assert_eq!((seen.evals.len(), unseen.evals.len()), (0, 4 * 2), "two of four prompts, rounded up");
    for (step, row) in unseen.steps.iter().enumerate() {
        let share = serde_json::from_str::<serde_json::Value>(&row.metrics).unwrap()["blind_agreement_ratio"].as_f64();
        assert!(share.is_some_and(|share| [0.0, 0.5, 1.0].contains(&share)), "step {step}: {share:?}");
    }
    assert!(!seen.steps[0].metrics.contains("blind"));
}

#[test]
fn the_learner_is_told_which_majorities_need_no_image_also_in_a_replay() {
    let dir = tempfile::tempdir().unwrap();
    let reported = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let set =
            ["eval.enabled=false", "rollout.blind_share=1", "rollout.prompts_per_step=12", "rollout.group_size=7"];
        let c = Coordinator::start(dir.path(), &set);
        let _worker = tokio::spawn(Worker::join(&c.url, "w").await.unwrap().work(Duration::ZERO));
        let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
        learner.work(Some(0)).await.unwrap();
        let fresh = learner.batch(1.0).await.unwrap();
        learner.work(Some(3)).await.unwrap();
        assert_eq!(learner.batch_of(0, 1.0).await.unwrap().0.same_blind, fresh.0.same_blind);
        fresh
    });
    let first = |vote: &str| {
        let vote: serde_json::Value = serde_json::from_str(vote).unwrap();
        (vote["outcome"] != "tie").then(|| vote["clusters"][0]["key"].clone())
    };
    let blind = history(dir.path()).evals;
    let same = |group: &&GroupMsg| {
        let vote = blind.iter().find(|vote| (vote.version, vote.slot) == (0, group.slot)).unwrap();
        first(&group.vote_json).is_some() && first(&vote.outcome) == first(&group.vote_json)
    };
    let indices: Vec<u32> =
        reported.1.iter().filter_map(|item| item.group.as_ref()).filter(same).map(|g| g.slot).collect();
    assert!((1..12).contains(&indices.len()), "some are, and some are not: {indices:?}");
    assert_eq!(reported.0.same_blind, indices);
}

#[test]
fn the_learner_is_told_where_the_teacher_doubts_also_in_a_replay() {
    let dir = tempfile::tempdir().unwrap();
    let (head, items) = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let teacher = ["teacher.samples=9", "teacher.every=2", "objective.negative_below=0.5"];
        let c = Coordinator::start(
            dir.path(),
            &[&teacher[..], &["eval.enabled=false", "rollout.prompts_per_step=10"]].concat(),
        );
        let _worker = tokio::spawn(Worker::join(&c.url, "w").await.unwrap().work(Duration::ZERO));
        let mut learner = Learner::join(&c.url, "learner", dir.path()).await.unwrap();
        learner.work(Some(0)).await.unwrap();
        let fresh = learner.batch(5.0).await.unwrap();
        learner.work(Some(3)).await.unwrap();
        assert_eq!(learner.batch_of(0, 1.0).await.unwrap().0.doubted, fresh.0.doubted, "not by the second teacher");
        fresh
    });
    let teacher_answers = history(dir.path()).evals;
    let doubts = |group: &&GroupMsg| {
        let vote = teacher_answers.iter().find(|vote| (vote.version, vote.row) == (0, group.prompt)).unwrap();
        let vote: serde_json::Value = serde_json::from_str(&vote.outcome).unwrap();
        vote["clusters"][0]["samples"].as_array().unwrap().len() < 5
    };
    let indices: Vec<u32> =
        items.iter().filter_map(|item| item.group.as_ref()).filter(doubts).map(|g| g.slot).collect();
    assert!((1..10).contains(&indices.len()), "some are, and some are not: {indices:?}");
    assert_eq!(head.doubted, indices);
}
