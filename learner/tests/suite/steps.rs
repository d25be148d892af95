//! The learner's loop, on groups that a real worker sampled from the tiny fixture model.

use crate::learning;

use learning::support::checkpoint;
use learning::{at, head, learn, one_step, sample, step_sampled_again, training};
use quorum_core::config::{LossMean, ObjectiveKind, Truncated};
use quorum_core::digest::params_digest;
use quorum_core::reward::RewardSource;
use quorum_proto::v1;

#[test]
fn worker_and_learner_agree_bit_for_bit_on_every_view() {
    let config = training();
    let items = sample(&config);
    let outcome = one_step(&config, &items, 1);
    outcome.result.as_ref().unwrap();
    assert_eq!(outcome.metric(0, "mismatch_nats"), 0.0);
    assert_eq!((outcome.metric(0, "ratio_max"), outcome.metric(0, "groups_used")), (1.0, 3.0));
    assert!(outcome.metric(0, "grad_norm") > 0.0);
    assert!(outcome.metric(0, "entropy") > 0.0);
    let inside = outcome.fake.inside();
    assert_eq!((inside.commits[0].step, inside.commits[0].version), (0, 1));
    let start = checkpoint().load_weights().unwrap();
    assert_eq!(inside.weights[&0], start, "version 0 is the model as it is");
    assert_ne!(inside.weights[&1], start);
    assert_eq!(params_digest(&inside.weights[&1]), inside.commits[0].weights_digest);
    // Check that the comparison can fail: a different augmentation gives a different image.
    let mut shifted = items.clone();
    for c in shifted[0].group.as_mut().unwrap().completions.iter_mut().filter(|c| c.view == 1) {
        c.view = 0;
    }
    assert!(one_step(&config, &shifted, 1).metric(0, "mismatch_nats") > 0.0);
}

#[test]
fn threads_change_no_bit_and_every_setting_is_exact() {
    let mut config = training();
    let items = sample(&config);
    let mut digests = Vec::new();
    for (parts, beta, mean) in [(1, 0.0, LossMean::Sequence), (2, 0.05, LossMean::Token), (3, 0.0, LossMean::Token)] {
        config.optim.gradient_batches = parts;
        config.objective.beta = beta;
        config.objective.loss_mean = mean;
        let one = one_step(&config, &items, 1);
        let three = one_step(&config, &items, 3);
        assert_eq!(one.digest(0), three.digest(0));
        assert_eq!(one.metric_bits(0), three.metric_bits(0));
        assert_eq!(one.metric(0, "mismatch_nats"), 0.0);
        if parts > 1 {
            assert!(one.metric(0, "ratio_max") > 1.0, "the second gradient batch is off policy");
        }
        digests.push(one.digest(0).to_owned());
    }
    digests.sort();
    digests.dedup();
    assert_eq!(digests.len(), 3, "the settings do differ");
}

#[test]
fn a_resumed_run_ends_in_the_same_bits() {
    let config = training();
    let items = sample(&config);
    let dir = tempfile::tempdir().unwrap();
    let first = at(0, &items);
    let second = at(1, &items);
    let mut checkpointed = head(0, &first);
    checkpointed.checkpoint = true;
    let batches = vec![(checkpointed, first.clone()), (head(1, &second), second.clone())];
    let whole = learn(&config, dir.path(), v1::LearnerStart::default(), batches, 1);
    assert_eq!(whole.commits[0].checkpoint, "step-000001");
    let manifest = std::fs::read(dir.path().join("checkpoints/step-000001/MANIFEST.json")).unwrap();
    assert_eq!(whole.commits[0].checkpoint_manifest, quorum_core::digest::sha256_hex(&manifest));

    let start = v1::LearnerStart {
        checkpoint: "step-000001".into(),
        checkpoint_step: 1,
        checkpoint_manifest: whole.commits[0].checkpoint_manifest.clone(),
        ..Default::default()
    };
    let resumed = learn(&config, dir.path(), start.clone(), vec![(head(1, &second), second.clone())], 1);
    assert_eq!(resumed.digest(0), whole.digest(1));
    assert_eq!(resumed.metric_bits(0), whole.metric_bits(1));

    // Damaged: from the model again, replaying the committed step.
    std::fs::write(dir.path().join("checkpoints/step-000001/optimizer.safetensors"), b"torn").unwrap();
    let mut replay = head(0, &first);
    replay.expected_digest = whole.digest(0).to_owned();
    let batches = vec![(replay.clone(), first.clone()), (head(1, &second), second)];
    let replayed = learn(&config, dir.path(), start, batches, 1);
    assert_eq!(replayed.digest(1), whole.digest(1));

    replay.expected_digest = "f".repeat(64);
    let other = learn(&config, dir.path(), v1::LearnerStart::default(), vec![(replay.clone(), first)], 1);
    let error = other.result.unwrap_err().to_string();
    assert!(error.contains("step 1") && error.contains(&replay.expected_digest), "{error}");
    assert!(error.contains(whole.digest(0)), "{error}");
    assert!(other.commits.is_empty(), "{error}");
}

#[test]
fn dropped_and_quarantined_groups_move_nothing() {
    let mut config = training();
    config.objective.beta = 0.0;
    let mut items = sample(&config);
    for (i, group) in items.iter_mut().filter_map(|i| i.group.as_mut()).enumerate() {
        if i == 0 {
            group.completions = Vec::new();
            group.rewards = Vec::new();
        } else {
            group.rewards.fill(1.0);
        }
    }
    let outcome = one_step(&config, &items, 1);
    let start = params_digest(&checkpoint().load_weights().unwrap());
    assert_eq!(outcome.digest(0), start, "nothing to learn leaves the weights as they are");
    assert_eq!((outcome.metric(0, "groups_dropped"), outcome.metric(0, "groups_zero_variance")), (1.0, 2.0));
    // Under majority vote, unboxed answers give no reward signal. A step that trains no token has no token metrics, but
    // still makes a version.
    config.rollout.reward = RewardSource::Majority;
    let outcome = one_step(&config, &items, 1);
    assert_eq!((outcome.metric(0, "groups_dropped"), outcome.metric(0, "tokens")), (3.0, 0.0));
    for name in [
        "loss",
        "policy_loss",
        "kl_loss",
        "kl",
        "entropy",
        "grad_norm",
        "clip_low",
        "clip_high",
        "ratio_max",
        "ratio_mean",
        "mismatch_nats",
    ] {
        assert!(outcome.metric(0, name).is_nan(), "{name}");
    }
    assert_eq!((outcome.digest(0), outcome.metric(0, "groups_mismatched")), (start.as_str(), 0.0));
    // With a reference, flat groups are still held to it; at the start the pull is zero.
    config.rollout.reward = RewardSource::Random;
    config.objective.beta = 0.1;
    assert_eq!(one_step(&config, &items, 1).metric(0, "kl"), 0.0);
}

#[test]
fn a_worker_that_computes_alike_and_differs_is_named_and_nothing_is_trained() {
    let mut config = training();
    let mut items = sample(&config);
    let by = |items: &mut [v1::BatchItem], set: &str| {
        for (prompt_index, group) in items.iter_mut().filter_map(|i| i.group.as_mut()).enumerate() {
            group.worker = format!("worker-{prompt_index}");
            group.instruction_set = set.to_owned();
        }
    };
    let shift = |items: &mut [v1::BatchItem], prompt_index: usize, nats: f32| {
        let completion = &mut items[prompt_index].group.as_mut().unwrap().completions[2];
        completion.logprobs[0] =
            if nats == 0.0 { completion.logprobs[0].next_down() } else { completion.logprobs[0] - nats };
    };
    let own = quorum_engine::instruction_set();
    by(&mut items, own);
    assert_eq!(one_step(&config, &items, 1).metric(0, "mismatch_nats"), 0.0);
    for parts in [1, 2] {
        config.optim.gradient_batches = parts;
        // A difference of one ULP is enough. The group that differs most is named first.
        let mut false_items = items.clone();
        shift(&mut false_items, 2, 0.0);
        let outcome = one_step(&config, &false_items, 1);
        let error = outcome.result.unwrap_err().to_string();
        assert!(
            error.contains("step 1 was not trained") && error.contains("worker `worker-2`") && error.contains(own),
            "{error}"
        );
        let inside = outcome.fake.inside();
        assert!(outcome.commits.is_empty(), "no version, no commit");
        assert_eq!(inside.weights.len(), 1, "no version, no commit");
        let refused: Vec<_> = inside.refused.iter().flat_map(|r| r.groups.iter().map(|g| (r.step, g.slot))).collect();
        assert_eq!(refused, [(0, 2)]);
        assert!(inside.refused[0].groups[0].nats > 0.0);
    }
    // Both differ, by 184 nats and a little: both are refused.
    config.optim.gradient_batches = 1;
    shift(&mut items, 0, 184.0);
    shift(&mut items, 1, 0.0);
    let outcome = one_step(&config, &items, 1);
    assert!(outcome.result.unwrap_err().to_string().contains("worker `worker-0`"));
    let inside = outcome.fake.inside();
    assert_eq!(inside.refused[0].groups.iter().map(|g| g.slot).collect::<Vec<_>>(), [0, 1]);
    drop(inside);
    // On another device rounding differs: it is counted where it is beyond the bound, and trained on.
    by(&mut items, "cuda:0");
    let outcome = one_step(&config, &items, 1);
    assert!((outcome.metric(0, "mismatch_nats") - 184.0).abs() < 1e-3);
    assert_eq!((outcome.metric(0, "groups_mismatched"), outcome.metric(0, "groups_used")), (1.0, 3.0));
    config.learner.max_mismatch_nats = 200.0;
    assert_eq!(one_step(&config, &items, 1).metric(0, "groups_mismatched"), 0.0);
}

#[test]
fn groups_that_cannot_be_trained_on_are_sent_back_and_leave_no_trace() {
    let config = training();
    let items = sample(&config);
    let whole = one_step(&config, &items, 1);
    let pad = checkpoint().processor.forbidden_tokens()[0];
    let mut spoilt = items.clone();
    spoilt[0].group.as_mut().unwrap().completions[1].tokens[0] = 1_000_000_000;
    spoilt[1].group.as_mut().unwrap().completions[1].tokens[0] = pad;
    spoilt[2].group.as_mut().unwrap().completions[1].logprobs[0] = f32::NAN;
    let outcome = step_sampled_again(&config, &spoilt, &items);
    assert_eq!((outcome.digest(0), outcome.metric_bits(0)), (whole.digest(0), whole.metric_bits(0)));
    let inside = outcome.fake.inside();
    let refused: Vec<_> = inside.refused.iter().flat_map(|r| &r.groups).map(|g| (g.slot, g.reason.as_str())).collect();
    assert_eq!(refused.iter().map(|r| r.0).collect::<Vec<_>>(), [0, 1, 2]);
    assert!(refused[0].1.contains("token 1000000000"), "{refused:?}");
    assert!(refused[2].1.contains("not finite"), "{refused:?}");
    drop(inside);
    // The learner gives up if the coordinator never replaces the invalid groups.
    let error = step_sampled_again(&config, &spoilt, &[]).result.unwrap_err().to_string();
    assert!(error.contains("step 1") && error.contains("cannot be trained on"), "{error}");
}

#[test]
fn a_batch_that_does_not_fit_is_refused_by_name() {
    let config = training();
    let items = sample(&config);
    let mut swapped = items.clone();
    swapped.swap(0, 1);
    let error = one_step(&config, &swapped, 1).result.unwrap_err().to_string();
    assert!(error.contains("step 0") && error.contains("slot 1"), "{error}");
    let mut stale = items.clone();
    stale[2].group.as_mut().unwrap().version = 9;
    let error = one_step(&config, &stale, 1).result.unwrap_err().to_string();
    assert!(error.contains("version 9"), "{error}");
}

#[test]
fn supervised_tuning_lowers_its_loss() {
    let mut config = training();
    config.objective.kind = ObjectiveKind::Sft;
    config.optim.learning_rate = 2e-4;
    let mut items = sample(&config);
    for group in items.iter_mut().filter_map(|i| i.group.as_mut()) {
        group.completions.truncate(1);
        group.completions[0].logprobs.fill(0.0);
        group.rewards = vec![1.0];
        group.vote_json = String::new();
    }
    let dir = tempfile::tempdir().unwrap();
    let batches = (0..4).map(|step| (head(step, &items), at(step, &items))).collect();
    let outcome = learn(&config, dir.path(), v1::LearnerStart::default(), batches, 1);
    outcome.result.as_ref().unwrap();
    let losses: Vec<f64> = (0..4).map(|step| outcome.metric(step, "loss")).collect();
    assert!(losses.windows(2).all(|w| w[1] < w[0]), "{losses:?}");
    assert!(outcome.metric(0, "mismatch_nats").is_nan(), "nothing to compare with");
    assert!(outcome.metric(0, "kl").is_nan(), "nothing to compare with");
    assert_eq!(outcome.metric(0, "groups_used"), 3.0);
}

#[test]
fn only_what_the_teacher_is_rewarded_for_is_imitated() {
    let mut config = training();
    config.objective.kind = ObjectiveKind::Imitation;
    config.teacher.samples = 4;
    let mut items = sample(&config);
    for group in items.iter_mut().filter_map(|i| i.group.as_mut()) {
        group.completions.truncate(1);
        group.completions[0].logprobs.fill(0.0);
        group.rewards = vec![1.0];
    }
    let all = one_step(&config, &items, 1);
    items[1].group.as_mut().unwrap().rewards.clear();
    let some = one_step(&config, &items, 1);
    assert_eq!((all.metric(0, "groups_used"), some.metric(0, "groups_used")), (3.0, 2.0));
    assert_ne!(all.digest(0), some.digest(0));
}

#[test]
fn numbers_that_are_not_finite_skip_their_gradient_batch_and_are_counted() {
    let items = sample(&training());
    for (parts, skipped) in [(1, [0.0, 1.0]), (2, [1.0, 2.0])] {
        let mut config = training();
        config.optim.learning_rate = 1e30;
        config.optim.gradient_batches = parts;
        let dir = tempfile::tempdir().unwrap();
        let batches = (0..2).map(|step| (head(step, &items), at(step, &items))).collect();
        let outcome = learn(&config, dir.path(), v1::LearnerStart::default(), batches, 1);
        outcome.result.as_ref().unwrap();
        assert_eq!(
            [outcome.metric(0, "nonfinite"), outcome.metric(1, "nonfinite")],
            skipped,
            "{parts} gradient batches"
        );
        assert_eq!(outcome.digest(1), outcome.digest(0), "the broken step changes nothing");
        assert_eq!(outcome.commits[1].version, 2, "and the run continues");
        assert!(outcome.metric(0, "grad_norm") > 0.0, "the batch that was learned has its figures");
    }
}

#[test]
fn a_group_in_several_passes_has_the_same_gradient() {
    let mut config = training();
    config.objective.beta = 0.05;
    config.optim.gradient_batches = 1;
    config.optim.grad_clip = 0.0;
    // A part that is split into as many passes as it has sequences, into some, and not at all; large epsilon: Adam's
    // first step does not turn rounding of near-zero gradients into signs.
    config.optim.epsilon = 1.0;
    config.optim.learning_rate = 1.0;
    let items = sample(&config);
    let whole = one_step(&config, &items, 1);
    let weights = |o: &learning::Outcome| o.fake.inside().weights[&1].clone();
    let start = checkpoint().load_weights().unwrap();
    let moved = weights(&whole).iter().zip(&start).map(|(a, b)| (a - b).abs()).fold(0.0, f32::max);
    for limit in [1, 13] {
        config.train.micro_batch_tokens = limit;
        let split = one_step(&config, &items, 1);
        assert_eq!(one_step(&config, &items, 3).digest(0), split.digest(0), "the same bits for any number of threads");
        assert_ne!(split.digest(0), whole.digest(0), "sums are taken in another order");
        let apart =
            weights(&whole).iter().zip(weights(&split)).map(|(a, b)| (a - b).abs()).max_by(f32::total_cmp).unwrap();
        assert!(apart < 1e-4 * moved, "{apart} of {moved}");
        for metric_name in ["loss", "kl", "entropy", "grad_norm", "tokens", "groups_used"] {
            let a = whole.metric(0, metric_name);
            let b = split.metric(0, metric_name);
            assert!((a - b).abs() <= 1e-5 * a.abs().max(1e-3), "{metric_name}: {a} and {b}");
        }
        assert_eq!(split.metric(0, "mismatch_nats"), 0.0);
    }
}

#[test]
fn masked_responses_count_in_the_baseline_and_teach_nothing() {
    let mut config = training();
    let items = sample(&config);
    let mut cut = items.clone();
    for (prompt_index, item) in cut.iter_mut().enumerate() {
        for (i, c) in item.group.as_mut().unwrap().completions.iter_mut().enumerate() {
            c.finish = if prompt_index == 0 && i < 2 { v1::Finish::Length } else { v1::Finish::Stop }.into();
        }
    }
    let as_voted = one_step(&config, &cut, 1);
    config.rollout.truncated = Truncated::Mask;
    let masked = one_step(&config, &cut, 1);
    assert_ne!(masked.digest(0), as_voted.digest(0));
    let of = |n: &dyn Fn(usize) -> bool| -> usize {
        let group = cut[0].group.as_ref().unwrap();
        group.completions.iter().enumerate().filter(|(i, _)| n(*i)).map(|(_, c)| c.tokens.len()).sum()
    };
    assert_eq!(as_voted.metric(0, "tokens") - masked.metric(0, "tokens"), of(&|i| i < 2) as f64);
    // All of them: nothing of the group is left.
    for c in &mut cut[0].group.as_mut().unwrap().completions {
        c.finish = v1::Finish::Length.into();
    }
    let none = one_step(&config, &cut, 1);
    assert_eq!((none.metric(0, "groups_dropped"), none.metric(0, "groups_used")), (1.0, 2.0));
}

#[test]
fn after_a_rollback_a_step_is_that_of_a_learner_that_never_went_astray() {
    let mut config = training();
    let dir = tempfile::tempdir().unwrap();
    // Augmentations differ from step to step.
    config.view.count = 1;
    let items = sample(&config);
    let step = |step, change: v1::BatchHead| {
        let v1::BatchHead { checkpoint, rollback_to, rollbacks, .. } = change;
        (v1::BatchHead { checkpoint, rollback_to, rollbacks, ..head(step, &items) }, at(step, &items))
    };
    let plain = v1::BatchHead::default;
    let back = |to| v1::BatchHead { rollback_to: Some(to), ..plain() };
    let run = |config: &_, batches| learn(config, dir.path(), v1::LearnerStart::default(), batches, 1);
    let straight = run(&config, vec![step(0, v1::BatchHead { checkpoint: true, ..plain() }), step(1, plain())]);
    let v1::CommitRequest { checkpoint: name, checkpoint_manifest: manifest, .. } = straight.commits[0].clone();
    let good = v1::CheckpointRef { name, step: 1, manifest };
    let careful = v1::BatchHead { rollbacks: 2, ..plain() };
    let heads = [plain(), plain(), back(good.clone()), plain(), back(v1::CheckpointRef::default()), careful];
    let astray = run(&config, (0..).zip(heads).map(|(n, head)| step(n, head)).collect());
    assert_eq!([astray.digest(2), astray.digest(3)], [straight.digest(0), straight.digest(1)]);
    assert_eq!(astray.commits[2].timings["learner_tokens_per_second"], 0.0, "a rollback trains on nothing");

    let damaged = run(&config, vec![step(0, back(v1::CheckpointRef { manifest: "0".repeat(64), ..good }))]);
    assert!(damaged.result.unwrap_err().to_string().contains("step-000001, which is damaged"));
    config.optim.learning_rate /= 4.0;
    assert_eq!(astray.digest(5), run(&config, vec![step(0, plain())]).digest(0));
}

#[test]
fn after_rollbacks_groups_must_agree_more() {
    use quorum_learner::batch::{Batch, Usage};
    let mut config = training();
    let mut items = sample(&config);
    config.rollout.reward = RewardSource::Majority;
    config.rollout.group_size = 10;
    config.vote = quorum_core::vote::VoteRule::default();
    for (item, alike) in items.iter_mut().zip([2, 4, 6]) {
        let answers: Vec<_> = (1..=10).map(|i: u32| Some(i.max(alike).to_string())).collect();
        let vote = quorum_core::vote::vote(&answers, &config.vote);
        item.group.as_mut().unwrap().vote_json = serde_json::to_string(&vote).unwrap();
    }
    let trained = |rollbacks| {
        let batch = Batch::read(&v1::BatchHead { rollbacks, ..head(0, &items) }, items.clone(), &config).unwrap();
        (batch.items.iter().filter(|item| item.usage == Usage::Train).count(), batch.gated)
    };
    // The gates are 0, 0.3, 0.5 and 0.63.
    assert_eq!([0, 1, 2, 3].map(trained), [(3, 0), (2, 1), (1, 2), (0, 3)]);
}
