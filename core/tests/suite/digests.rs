//! Pins the configuration digests stored in earlier runs' ledgers.
//! If a digest changed, those runs could not be resumed.

use quorum_core::config::{digest, load};

#[test]
fn settings_keep_their_digests() {
    let cases: [&[&str]; 7] = [
        &["model.path=M", "data.train=D"],
        &["optim.learning_rate=1e-6", "objective.epsilon_high=0.28", "optim.beta2=0.95", "vote.min_answered=0.3"],
        &["rollout.repeats=false", "rollout.truncated=mask", "eval.max_new_tokens=512", "run.steps=9"],
        &["data.min_pixels=3136", "data.max_pixels=262144", "data.preset=geometry3k", "train.lora.rank=16"],
        &["objective.kl_estimator=k3_corrected", "objective.ratio=sequence", "train.micro_batch_tokens=4096"],
        &["learner.ranks=2", "learner.max_mismatch_nats=0.5", "run.epochs=2.5", "run.mirror=s3://b/p"],
        &["run.steps=20", "run.extended_from=[5,7]", "checkpoint.keep_best=true", "cluster.relay_fanout=2"],
    ];
    // The base preset with which the digests were recorded.
    let base = |items: &[&str]| if items[0].starts_with("model.path") { None } else { Some("preset=digits-grpo") };
    let all =
        |items: &[&str]| base(items).into_iter().chain(items.iter().copied()).map(str::to_owned).collect::<Vec<_>>();
    // Pin the settings that such a run's resolved configuration has, regardless of the current defaults.
    let of = |items: &[&str]| {
        digest(
            &load(None, &all(&[items, &["learner.share_prefixes=false", "data.rules=1", "vote.rules=1"]].concat()))
                .unwrap(),
        )
    };
    let recorded = [
        "5b20479538ec8fd430610120db57e06a6ae21955fc57e4a46aeed1646b8b4523",
        "af384674fc8b6ecefd36657286dbcae96ce9f515e4aeecaa8dbfe0dc6fda5292",
        "d1661ef3ebd300248488d89830cd0d9fa2f777c9510f3feb7cb11489ffd0e8af",
        "35f3aeebf7ec7d5cba47d2fcc5e455c03e667f571ff6ce9618ed8d460457a826",
        "7c3363dab4ea7630d37d2a07924eaf30368e971e66f390d6c9fc047e13116a03",
        "3c4d7fa304456ff70aee6855bbbcaf3138e3552c459ea9ed0f697524a44a36d1",
        "a60c75e829e0d79d211bcc55df960ea271c4da9edbbe9a086419140a88a70be0",
    ];
    assert_eq!(cases.map(of), recorded);
}

fn digest_with(settings: &[&str]) -> String {
    let all = ["model.path=M", "data.train=D"].iter().chain(settings);
    let all = Vec::from_iter(all.map(|setting| setting.to_string()));
    digest(&load(None, &all).unwrap())
}

#[test]
fn a_run_can_resume_with_another_reward_program() {
    let with_program = digest_with(&["rollout.reward=command", "rollout.reward_command=./reward"]);
    assert_eq!(
        with_program,
        digest_with(&["rollout.reward=command", "rollout.reward_command=./reward -v", "rollout.reward_seconds=5"])
    );
    assert_ne!(with_program, digest_with(&[]), "the source of the rewards matters");
    let read = digest_with(&["vote.extract_command=./read"]);
    assert_eq!(read, digest_with(&["vote.extract_command=./read -v"]));
    assert_ne!(read, digest_with(&[]), "who reads matters");
    assert!(load(None, &["rollout.reward=command".into()]).unwrap_err().to_string().contains("rollout.reward_command"));
}

/// Whether a run with these settings gets another digest by `change`.
fn changes_digest(settings: &[&str], change: &str) -> bool {
    digest_with(settings) != digest_with(&[settings, &[change]].concat())
}

#[test]
fn a_pytorch_run_can_go_on_with_other_ranks() {
    assert!(changes_digest(&[], "learner.ranks=2"));
    assert!(!changes_digest(&["learner.backend=torch"], "learner.ranks=2"));
}

#[test]
fn the_pools_rules_count_only_where_they_can_change_a_label() {
    let teacher = "teacher.samples=4";
    assert!(!changes_digest(&[teacher], "pool.rules=2"));
    assert!(changes_digest(&[teacher, "pool.neighbours=5"], "pool.rules=2"));
    assert!(!changes_digest(&[teacher, "pool.neighbours=5"], "pool.rules=3"));
    assert!(changes_digest(&[teacher, r#"teacher.known_labels=["known.csv"]"#], "pool.rules=3"));
}
