//! The health rules that look at each field of a schema.

use quorum_core::RunConfig;
use quorum_core::health::fields::FieldShares;
use quorum_core::health::{Health, Level, Point, Sentinel, assess_with_fields};
use quorum_core::seed::Stream;
use serde_json::{Value, json};

/// Thirty steps of eight groups, and whether the sentinel objects after the last.
fn follow(mut metrics: impl FnMut(u64) -> Value) -> (Health, bool) {
    let config = RunConfig::default();
    let mut lines = Vec::from_iter((0..30).map(&mut metrics));
    let mut sentinel = Sentinel::default();
    for line in &mut lines {
        line["votes_used"] = 8.into();
        sentinel.add_with_fields(Point::from_metrics(line), FieldShares::from_metrics(line), &[], &config);
    }
    let points = Vec::from_iter(lines.iter().map(Point::from_metrics));
    let fields = Vec::from_iter(lines.iter().map(FieldShares::from_metrics));
    (assess_with_fields(&points, &fields, &[], &config), sentinel.bad().is_some())
}

#[test]
fn a_field_that_changes_is_named() {
    for (metric, [start, end], level, text) in [
        ("absent_by_field/tip", [0.3, 1.0], Level::Collapsing, "leave out `tip` (100 % of the responses, 30 %"),
        ("absent_by_field/tip", [0.3, 0.0], Level::Watch, "less often leaves out `tip`"),
        ("alike_by_field/total", [0.0, 0.8], Level::Collapsing, "the same value for `total`"),
        ("valid_ratio", [1.0, 0.8], Level::Watch, "valid JSON has fallen from 100 % to 80 %"),
        ("absent_by_field/tip", [1.0, 1.0], Level::Healthy, ""),
    ] {
        let (health, trips) =
            follow(|step| json!({metric: if step < 10 { start } else { end }, "alike_by_field/shop": 0.9}));
        assert_eq!((health.level, trips), (level, level == Level::Collapsing), "{health:?}");
        assert!(health.line.contains(text), "{health:?}");
        assert!(!health.line.contains("shop"), "{health:?}");
    }
}

#[test]
fn eight_fields_are_named_and_the_others_are_counted() {
    for (fields, ending) in [(1, "at the start)"), (8, "at the start)"), (10, "at the start) and 2 other fields")] {
        let (health, _) = follow(|step| {
            let share = if step < 10 { 0.3 } else { 1.0 };
            Value::from_iter((0..fields).map(|field| (format!("absent_by_field/f{field}"), share)))
        });
        let finding = &health.reasons[0].text;
        assert_eq!(finding.matches("`f").count(), fields.min(8), "{finding}");
        assert!(finding.ends_with(ending), "{finding}");
    }
}

#[test]
fn a_small_rise_counts_only_if_it_stands_out_from_the_scatter_of_the_steps() {
    let judge = |late: [f64; 3]| {
        let share = |step: u64| (if step < 10 { [0.01, 0.03, 0.02] } else { late })[step as usize % 3];
        follow(|step| json!({"alike_by_field/n": share(step)})).0.level
    };
    assert_eq!(judge([0.09, 0.12, 0.15]), Level::Watch);
    assert_eq!(judge([0.0, 0.0, 0.36]), Level::Healthy);
}

#[test]
fn the_chance_order_of_the_images_seldom_gives_a_warning() {
    let warns = |&run: &u64| {
        let mut stream = Stream::named("absent", &[run]);
        let mut share = |step: u64| (0..8).filter(|image| stream.uniform(8 * step + image) < 0.3).count() as f64 / 8.0;
        follow(|step| json!({"absent_by_field/tip": share(step)})).0.level != Level::Healthy
    };
    assert!((0..300).filter(warns).count() <= 3);
}
