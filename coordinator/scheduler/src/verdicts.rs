//! Tests that publications, commits and submissions are refused if they contradict the known state.

use super::fixtures::{LEARNER, digest, terms};
use super::*;
use quorum_proto::v1::Role;

/// A state in which all groups of step 0 are durable and version 0 is in the store.
fn training() -> RunState {
    let mut s = RunState::new(Terms { questions: 0, ..terms() }, Recovered { epoch: 1, ..Recovered::default() });
    s.join(0.0, LEARNER, Member::new(Role::Learner, 0.0)).unwrap();
    s.published(0.0, 0, &digest(0));
    s.join(0.0, "w0", Member::new(Role::RolloutWorker, 0.0)).unwrap();
    for g in s.grant(0.0, "w0", 99).unwrap() {
        assert_eq!(s.submit(0.0, "w0", g.lease, g.fence, 0).unwrap(), Admission::Record);
        assert!(s.recorded(0.0, g.task));
    }
    assert_eq!(s.phase(), Phase::Train { step: 0 });
    s
}

#[test]
fn only_the_digest_that_was_published_is_committed() {
    let mut s = training();
    let refused = |v: CommitOutcome| matches!(v, CommitOutcome::Refused(_));
    assert!(refused(s.judge_commit(0, 1, &digest(1))), "nothing was published");
    assert_eq!(s.judge_publish(1, &digest(1)), PublishOutcome::Keep);
    s.published(0.0, 1, &digest(1));
    assert!(refused(s.judge_commit(0, 1, &digest(7))), "other bits than the published ones");
    assert!(refused(s.judge_commit(0, 2, &digest(1))) && refused(s.judge_commit(1, 2, &digest(1))), "another step");
    assert_eq!(s.judge_commit(0, 1, &digest(1)), CommitOutcome::Fresh);
}

#[test]
fn a_version_that_is_known_comes_back_with_its_digest_or_ends_the_run() {
    let mut s = training();
    s.published(0.0, 1, &digest(1));
    s.commit(0.0, 0, &digest(1));
    assert_eq!(s.judge_publish(1, &digest(1)), PublishOutcome::Keep);
    assert_eq!(s.judge_publish(0, &digest(0)), PublishOutcome::Known);
    assert_eq!(s.judge_commit(0, 1, &digest(1)), CommitOutcome::Replayed);
    for (version, expected) in [(0, "the model directory changed"), (1, "the replay of step 1")] {
        let outcome = s.judge_publish(version, &digest(7));
        assert!(matches!(&outcome, PublishOutcome::Diverged(why) if why.contains(expected)), "{outcome:?}");
    }
    let outcome = s.judge_commit(0, 1, &digest(7));
    assert!(matches!(&outcome, CommitOutcome::Diverged(why) if why.contains(&digest(1))), "{outcome:?}");
    assert!(matches!(s.judge_publish(2, &digest(2)), PublishOutcome::Refused(_)), "not before step 1 is trained");
}

#[test]
fn samples_of_another_version_are_not_taken() {
    let mut s = training();
    s.published(0.0, 1, &digest(1));
    s.commit(0.0, 0, &digest(1));
    let g = s.grant(0.0, "w0", 1).unwrap()[0];
    assert_eq!(g.version, 1);
    for version in [0, 2] {
        let admission = s.submit(0.0, "w0", g.lease, g.fence, version).unwrap();
        assert!(matches!(&admission, Admission::StaleVersion(why) if why.contains("asks for 1")), "{admission:?}");
    }
    assert_eq!(s.submit(0.0, "w0", g.lease, g.fence, 1).unwrap(), Admission::Record);
}
