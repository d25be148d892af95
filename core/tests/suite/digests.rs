//! Which settings a run may change when it resumes.

use quorum_core::config::{digest, load};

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
