//! Tests that publications, commits and submissions are refused if they contradict the known state.

use super::fixtures::{LEARNER, digest, terms};
use super::*;
use quorum_proto::v1::Role;

/// A state in which all groups of step 0 are durable and version 0 is in the store.
fn sample_first_step() -> RunState {
    let mut state = RunState::new(Terms { questions: 0, ..terms() }, Recovered { epoch: 1, ..Recovered::default() });
    state.join(0.0, LEARNER, Member::new(Role::Learner, 0.0)).unwrap();
    state.published(0.0, 0, &digest(0));
    state.join(0.0, "w0", Member::new(Role::RolloutWorker, 0.0)).unwrap();
    for grant in state.grant(0.0, "w0", 99).unwrap() {
        assert_eq!(state.submit(0.0, "w0", grant.lease, grant.fence, 0).unwrap(), Admission::Record);
        assert!(state.recorded(0.0, grant.task));
    }
    assert_eq!(state.phase(), Phase::Train { step: 0 });
    state
}

#[test]
fn only_the_digest_that_was_published_is_committed() {
    let mut state = sample_first_step();
    let is_refused = |outcome: CommitOutcome| matches!(outcome, CommitOutcome::Refused(_));
    assert!(is_refused(state.judge_commit(0, 1, &digest(1))), "nothing was published");
    assert_eq!(state.judge_publish(1, &digest(1)), PublishOutcome::Keep);
    state.published(0.0, 1, &digest(1));
    assert!(is_refused(state.judge_commit(0, 1, &digest(7))), "other bits than the published ones");
    assert!(
        is_refused(state.judge_commit(0, 2, &digest(1))) && is_refused(state.judge_commit(1, 2, &digest(1))),
        "another step"
    );
    assert_eq!(state.judge_commit(0, 1, &digest(1)), CommitOutcome::Fresh);
}

#[test]
fn a_version_that_is_known_comes_back_with_its_digest_or_ends_the_run() {
    let mut state = sample_first_step();
    state.published(0.0, 1, &digest(1));
    state.commit(0.0, 0, &digest(1));
    assert_eq!(state.judge_publish(1, &digest(1)), PublishOutcome::Keep);
    assert_eq!(state.judge_publish(0, &digest(0)), PublishOutcome::Known);
    assert_eq!(state.judge_commit(0, 1, &digest(1)), CommitOutcome::Replayed);
    for (version, expected) in [(0, "the model directory changed"), (1, "the replay of step 1")] {
        let outcome = state.judge_publish(version, &digest(7));
        assert!(matches!(&outcome, PublishOutcome::Diverged(why) if why.contains(expected)), "{outcome:?}");
    }
    let outcome = state.judge_commit(0, 1, &digest(7));
    assert!(matches!(&outcome, CommitOutcome::Diverged(why) if why.contains(&digest(1))), "{outcome:?}");
    assert!(matches!(state.judge_publish(2, &digest(2)), PublishOutcome::Refused(_)), "not before step 1 is trained");
}

#[test]
fn samples_of_another_version_are_not_taken() {
    let mut state = sample_first_step();
    state.published(0.0, 1, &digest(1));
    state.commit(0.0, 0, &digest(1));
    let grant = state.grant(0.0, "w0", 1).unwrap()[0];
    assert_eq!(grant.version, 1);
    for version in [0, 2] {
        let admission = state.submit(0.0, "w0", grant.lease, grant.fence, version).unwrap();
        assert!(matches!(&admission, Admission::StaleVersion(why) if why.contains("asks for 1")), "{admission:?}");
    }
    assert_eq!(state.submit(0.0, "w0", grant.lease, grant.fence, 1).unwrap(), Admission::Record);
}
