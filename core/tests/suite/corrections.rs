//! Losses of off-policy samples against the published formulas, worked out in f64 apart from our code. With r = π /
//! π_old and ρ = π_old / π_sampler, of a token or as the geometric mean over the response, the loss is the mean of −w ·
//! min(r·A, clip(r, 0.875, 1.25)·A), for CISPO of −min(r, 1.25) · A · log π.

use itertools::Itertools;
use quorum_core::objective::Clipping::{Ratio, Weight};
use quorum_core::objective::RatioLevel::{Sequence as Whole, Token};
use quorum_core::objective::{Aggregation, Correction, GrpoRule, Sequence, grpo};

#[test]
fn corrected_losses_are_those_of_the_formulas() {
    // r = 1.28, 0.88, 0.61, 1; ρ = 1.28, 3.08, 0.37, 7.39, whose geometric mean is 1.81.
    let logp = [-0.5, -1.0, -2.0, -0.25];
    let old = [-0.75, -0.875, -1.5, -0.25];
    let sampler = [-1.0, -2.0, -0.5, -2.25];
    for (name, clip, ratio, correction, [importance_cap, importance_floor], losses) in [
        ("TIS", Ratio, Token, Correction::Truncated, [2.0, 0.0], [-1.398_288_934, 1.433_902_397]),
        ("MIS", Ratio, Token, Correction::Masked, [2.0, 0.0], [-0.457_040_483, 0.492_653_945]),
        ("IcePop", Ratio, Token, Correction::Masked, [5.0, 0.5], [-1.080_828_400, 1.091_750_775]),
        ("GSPO", Ratio, Whole, Correction::None, [2.0, 0.0], [-0.910_510_361, 0.910_510_361]),
        ("a sequence within its mask", Ratio, Whole, Correction::Masked, [2.0, 0.0], [-1.648_721_271, 1.648_721_271]),
        ("one beyond it", Ratio, Whole, Correction::Masked, [1.5, 0.0], [0.000_000_000, 0.000_000_000]),
        ("CISPO", Weight, Token, Correction::None, [2.0, 0.0], [0.742_639_556, -0.742_639_556]),
    ] {
        let epsilon_low = 0.125;
        let epsilon_high = 0.25;
        let aggregation = Aggregation::Token;
        let plain = GrpoRule { epsilon_low, epsilon_high, aggregation, beta: 0.0, ..GrpoRule::default() };
        let rule = GrpoRule { clip, ratio, correction, importance_cap, importance_floor, ..plain };
        for (advantage, expected) in [1.0, -1.0].into_iter().zip_eq(losses) {
            let sampler = Some(&sampler[..]);
            let sequence = Sequence { logp: &logp, old: &old, reference: None, sampler, teacher: None, advantage };
            let found = grpo(&sequence, &rule, 4.0).unwrap().total();
            assert!((found - expected).abs() < 1e-8, "{name}, advantage {advantage}: {found}, not {expected}");
        }
    }
}
