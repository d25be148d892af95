//! Which responses of a group are trained on.

use crate::edges::{config, group, item};
use quorum_learner::batch::{Batch, Usage};
use quorum_learner::{encode, mismatch, unusable::unusable};
use quorum_proto::v1;

pub fn read(set: &str, rollbacks: u32, item: v1::BatchItem) -> Batch {
    Batch::read(&v1::BatchHead { items: 1, rollbacks, ..Default::default() }, vec![item], &config(set)).unwrap()
}

/// Sample and advantage of each.
fn trained(set: &str, item: v1::BatchItem) -> Vec<(u32, f32)> {
    read(set, 0, item).items[0].sequences.iter().map(|s| (s.tokens[0] - 20, s.advantage)).collect()
}

#[test]
fn the_gate_is_for_own_votes_after_a_rollback_and_lets_its_own_height_pass() {
    let gated = |set, rollbacks| read(set, rollbacks, item("aabc", &[1.0, 1.0, 0.0, 0.0])).gated;
    assert_eq!([0, 1].map(|rollbacks| gated("vote.band_low=0.6", rollbacks)), [0, 1]);
    assert_eq!(gated("vote.band_low=0.6 rollout.reward=random", 1), 0);
    assert_eq!(gated("vote.band_low=0.5 vote.band_high=0.5", 1), 0);
}

#[test]
fn whose_vote_drops_a_group_and_whose_rewards_count() {
    let usage = |set, rewards: &[f32]| read(set, 0, item("ab", rewards)).items[0].usage;
    assert_eq!(usage("", &[1.0, 0.0]), Usage::Dropped);
    assert_eq!(usage("rollout.reward=entropy", &[1.0, 0.0]), Usage::Train);
    assert_eq!(usage("rollout.reward=entropy vote.gate_all=true", &[1.0, 0.0]), Usage::Dropped);
    assert_eq!([&[1.0, 0.0][..], &[]].map(|given| usage("teacher.samples=4", given)), [Usage::Train, Usage::Dropped]);
    let pair = || item("aa", &[1.0, 0.0]);
    assert_eq!(trained("objective.scale_advantages=false", pair()), [(0, 0.5), (1, -0.5)]);
    for set in ["objective.kind=distillation view.count=2", "objective.kind=imitation teacher.samples=4"] {
        assert_eq!(trained(set, pair()), [(0, 1.0), (1, 1.0)], "{set}");
    }
    let flat = read("", 0, item("aa", &[1.0, 1.0]));
    let counted = |skip| encode::outline(&flat, &config(&format!("objective.skip_flat_groups={skip}"))).counted.len();
    assert_eq!([false, true].map(counted), [2, 0]);
}

#[test]
fn a_doubtful_majority_is_not_reinforced_and_one_that_needs_no_image_counts_less() {
    let learned = |set: &str, same_blind: &[u32]| {
        let head = v1::BatchHead { items: 1, same_blind: same_blind.into(), ..Default::default() };
        let config = config(&format!("objective.scale_advantages=false rollout.blind_share=1 {set}"));
        let item = Batch::read(&head, vec![item("aaab", &[1.0, 1.0, 1.0, 0.0])], &config).unwrap().items.remove(0);
        (item.usage, item.sequences.iter().map(|s| s.advantage).collect::<Vec<_>>())
    };
    let whole = (Usage::Train, vec![0.25, 0.25, 0.25, -0.75]);
    assert_eq!(learned("", &[0]), whole);
    assert_eq!(learned("objective.negative_below=0.75", &[]), whole, "three of four are not below it");
    assert_eq!(learned("objective.negative_below=0.8", &[]).1, [0.0, 0.0, 0.0, -0.75]);
    assert_eq!(learned("objective.blind_weight=0.5", &[1]), whole, "another slot");
    assert_eq!(learned("objective.blind_weight=0.5", &[0]).1, [0.125, 0.125, 0.125, -0.375]);
    assert_eq!(learned("objective.blind_weight=0.5 objective.negative_below=1", &[0]).1, [0.0, 0.0, 0.0, -0.375]);
    assert_eq!(learned("objective.blind_weight=0", &[0]), (Usage::Train, vec![0.0; 4]));
}

#[test]
fn where_a_teacher_votes_its_doubt_counts_and_not_the_groups() {
    let learned = |doubted: &[u32]| {
        let head = v1::BatchHead { items: 1, doubted: doubted.into(), ..Default::default() };
        let config = config("objective.scale_advantages=false teacher.samples=8 objective.negative_below=0.8");
        let item = Batch::read(&head, vec![item("aaab", &[1.0, 1.0, 1.0, 0.0])], &config).unwrap().items.remove(0);
        item.sequences.iter().map(|s| s.advantage).collect::<Vec<_>>()
    };
    assert_eq!(learned(&[1]), [0.25, 0.25, 0.25, -0.75]);
    assert_eq!(learned(&[0]), [0.0, 0.0, 0.0, -0.75]);
}

#[test]
fn a_preference_is_between_whole_judged_answers_of_the_view_where_they_differ_most() {
    let set = "objective.kind=dpo rollout.reward=judge rollout.truncated=mask train.micro_batch_tokens=1";
    let mut odd = item("aaaa-", &[3.0, 2.0, 1.0, 1.0, 1.0]);
    group(&mut odd).completions[2].finish = v1::Finish::Length.into();
    group(&mut odd).completions[3].judged = None;
    assert_eq!(trained(set, odd.clone()), [(0, 1.0), (1, -1.0)]);
    assert_eq!(encode::outline(&read(set, 0, odd.clone()), &config(set)).packs.len(), 1, "a pair stays together");
    let cut: Vec<bool> = read("", 0, odd).items[0].sequences.iter().map(|s| s.truncated).collect();
    assert_eq!(cut, [false, false, true, false, false]);
    let better = |most| {
        let mut augmented = item("aaaa", &[1.0, 0.5, most, 0.25]);
        group(&mut augmented).completions[2..].iter_mut().for_each(|c| c.view = 1);
        trained(set, augmented)[0].0
    };
    assert_eq!([0.5, 0.75, 1.0].map(better), [0, 0, 2]);
}

#[test]
fn tokens_without_a_probability_and_empty_responses_are_refused() {
    let refused = |tokens: &[u32]| {
        let mut one = item("a", &[1.0]);
        let completion = &mut group(&mut one).completions[0];
        completion.tokens = tokens.into();
        completion.logprobs = vec![-1.0; tokens.len()];
        unusable(&[one], 50, &[7]).pop().map(|group| group.reason)
    };
    assert_eq!([49, 50, 7].map(|token| refused(&[token]).is_some()), [false, true, true]);
    assert_eq!(refused(&[]).unwrap(), "sample 0 has no tokens");
}

#[test]
fn only_fresh_groups_of_our_own_kernels_must_be_exact() {
    let exact = |theirs: &str, own, expected_digest: &str| {
        let mut one = item("aa", &[1.0, 0.0]);
        group(&mut one).instruction_set = theirs.into();
        mismatch::sampled_by(&Batch { expected_digest: expected_digest.into(), ..read("", 0, one) }, own)[0].exact
    };
    assert!(exact("avx2, avx2", "avx2", ""));
    assert!(!exact("avx2, vllm", "avx2", ""));
    assert!(!exact("", "", ""));
    assert!(!exact("avx2", "avx2", "replayed"));
    let found = mismatch::judge([(0, Some(1.0)), (1, Some(3.0)), (2, Some(2.0))].into_iter(), &[], 1.0);
    assert_eq!((found.beyond.len(), mismatch::worst(&found.beyond).unwrap().slot), (2, 1));
}
