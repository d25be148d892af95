//! Checks the statistics that losses report against directly computed values, and tests small conversions.

use crate::edges::config;
use itertools::Itertools;
use quorum_core::advantage::AdvantageRule;
use quorum_core::config::Precision;
use quorum_core::objective::{Aggregation, Clipping, Correction, GrpoRule, Sequence, Stats, grpo};
use quorum_core::preference::{DpoRule, Judged, dpo};
use quorum_core::{digest, judge};

fn near(found: &[f64], expected: &[f64]) {
    assert!(found.iter().zip_eq(expected).all(|(a, b)| (a - b).abs() < 1e-5), "{found:?}, not {expected:?}");
}

/// Log-probs with the given ratios to the old log-probs of `sequence`.
fn with_ratios(ratios: [f32; 4]) -> [f32; 4] {
    ratios.map(|ratio| ratio.ln() - 2.0)
}

fn sequence(logp: &[f32; 4], advantage: f32) -> Sequence<'_> {
    Sequence { logp, old: &[-2.0; 4], reference: Some(&[-2.0; 4]), advantage, teacher: None, sampler: None }
}

#[test]
fn clipped_tokens_ratios_and_distances_are_counted_over_all_sequences() {
    // Even with a clip range of zero, a ratio of 1 is not clipped.
    let rule = GrpoRule { epsilon_low: 0.0, epsilon_high: 0.0, dual_clip: Some(3.0), ..GrpoRule::default() };
    let logp = with_ratios([0.5, 1.0, 2.0, 4.0]);
    let mut all = Stats::default();
    assert_eq!(all.mean_ratio(), 0.0);
    [1.0, 0.0, -1.0].iter().for_each(|a| all.merge(&grpo(&sequence(&logp, *a), &rule, 1.0).unwrap().stats));
    assert_eq!([all.sequences, all.tokens, all.clipped_low, all.clipped_high, all.clipped_dual], [3, 12, 1, 2, 1]);
    // k3 is 1/r + ln r − 1.
    let kl = (3.75 + 4f64.ln() - 4.0) / 4.0;
    let found = [all.clip_fraction_low(), all.clip_fraction_high(), all.mean_ratio(), all.mean_kl()];
    near(&found, &[1.0 / 12.0, 0.25, 1.875, kl]);
}

#[test]
fn cispo_cuts_the_weight_of_a_token_and_keeps_its_gradient() {
    let rule = |epsilon_high| GrpoRule {
        epsilon_high,
        clip: Clipping::Weight,
        beta: 0.0,
        aggregation: Aggregation::Token,
        ..GrpoRule::default()
    };
    let logp = with_ratios([0.5, 1.0, 2.0, 4.0]);
    let loss = grpo(&sequence(&logp, 2.0), &rule(0.5), 1.0).unwrap();
    near(&loss.grad.iter().map(|g| f64::from(*g)).collect::<Vec<_>>(), &[-1.0, -2.0, -3.0, -3.0]);
    near(&[loss.policy], &[18.0 - 8.0 * 2f64.ln()]);
    assert_eq!(grpo(&sequence(&logp, 2.0), &rule(0.0), 1.0).unwrap().stats.clipped_high, 2);
    assert_eq!([0.4, 0.5, 2.0, 2.1].map(|ratio| Correction::Masked.weight(ratio, 2.0, 0.5)), [0.0, 0.5, 2.0, 0.0]);
}

#[test]
fn a_pair_is_one_of_its_batch_and_tells_its_distance() {
    let one = Judged { logp: &[-3.0], reference: &[-2.0] };
    let rule = DpoRule::from(&config("objective.beta=0.5").objective);
    let [better, worse] = dpo(one, one, &rule, 4.0).unwrap();
    near(&[better.grad[0].into(), worse.grad[0].into(), worse.stats.kl_sum], &[-0.0625, 0.0625, 1f64.exp() - 2.0]);
}

#[test]
fn rules_are_made_of_the_settings() {
    let c = config("objective.dual_clip=0 objective.loss_mean=constant objective.scale_advantages=false").objective;
    let rule = GrpoRule::from(&c);
    assert_eq!(
        (rule.dual_clip, rule.aggregation, AdvantageRule::from(&c).epsilon),
        (None, Aggregation::Constant, None)
    );
    assert_eq!(GrpoRule::from(&config("objective.dual_clip=5").objective).dual_clip, Some(5.0));
}

#[test]
fn weights_as_bytes() {
    assert_eq!([Precision::F32, Precision::Bf16].map(digest::weight_size), [4, 2]);
    assert_eq!([0x7f80_0001, 0xffc0_0000].map(|nan| digest::round_bf16(f32::from_bits(nan))), [0x7fc0, 0xffc0]);
    let mut back = Vec::new();
    digest::f32_from_le(&[0, 0, 0x80, 0x3f, 9], &mut back);
    assert_eq!(digest::f32_to_le(&back), [0, 0, 0x80, 0x3f]);
    let texts = [("a", 64), ("a", 63), ("A", 64)].map(|(digit, n)| digit.repeat(n));
    assert_eq!(texts.map(|text| digest::is_sha256(&text)), [true, false, false]);
}

#[test]
fn a_score_stands_near_its_word_and_a_path_is_one_word() {
    let score = |blanks| judge::score(&config("").judge, &format!("Score{}4 of them", " ".repeat(blanks)));
    assert_eq!([16, 17].map(score), [Some(0.8), None]);
    assert_eq!(quorum_core::shell::path("my run".as_ref()), "'my run'");
}

#[test]
fn views_differ_by_step_and_jobs_run_on_other_threads() {
    assert_ne!(quorum_core::seed::augmentation_seed(1, 1), quorum_core::seed::augmentation_seed(1, 2));
    let own = std::thread::current().id();
    let at_home =
        |threads| quorum_core::parallel::parallel(threads, 2, drop, |_| Ok(std::thread::current().id() == own));
    assert_eq!([1, 2].map(at_home), [Ok(vec![true; 2]), Ok(vec![false; 2])]);
}
