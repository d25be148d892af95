//! The learning rate and the teacher's update rate, as pure functions of the step.

use quorum_core::config::{OptimSection, Schedule, TeacherSection};

/// Rate of `step` (counted from 0) of a run of `steps`: linear warm-up, then the schedule's fall to 0 at `steps`.
pub fn learning_rate(optim: &OptimSection, steps: u64, step: u64) -> f32 {
    let warmup = optim.warmup_steps;
    let factor = if step < warmup {
        // The first step has a rate above 0, and the warm-up's last step has the full rate.
        (step + 1) as f64 / warmup as f64
    } else {
        let length = steps.saturating_sub(warmup).max(1) as f64;
        let progress = ((step - warmup) as f64 / length).min(1.0);
        match optim.schedule {
            Schedule::Constant => 1.0,
            Schedule::Linear => 1.0 - progress,
            Schedule::Cosine => half_cosine(progress),
        }
    };
    (f64::from(optim.learning_rate) * factor) as f32
}

/// Share of the way that a teacher moves towards the policy after `step` (counted from 0) of `steps` (Co-rewarding II,
/// 2508.00410).
pub fn teacher_rate(teacher: &TeacherSection, steps: u64, step: u64) -> f32 {
    let final_rate = if teacher.final_rate == 0.0 { teacher.rate } else { teacher.final_rate };
    let progress = step as f64 / steps.max(1) as f64;
    let excess = f64::from(teacher.rate - final_rate) * half_cosine(progress);
    (f64::from(final_rate) + excess) as f32
}

/// From 1 to 0 as `progress` goes from 0 to 1.
fn half_cosine(progress: f64) -> f64 {
    0.5 * (1.0 + (std::f64::consts::PI * progress).cos())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn optim(schedule: Schedule, warmup_steps: u64) -> OptimSection {
        OptimSection { learning_rate: 1.0, schedule, warmup_steps, ..OptimSection::default() }
    }

    #[test]
    fn warm_up_rises_to_the_full_rate() {
        let o = optim(Schedule::Constant, 4);
        let rates: Vec<f32> = (0..6).map(|s| learning_rate(&o, 10, s)).collect();
        assert_eq!(rates, [0.25, 0.5, 0.75, 1.0, 1.0, 1.0]);
    }

    #[test]
    fn linear_falls_to_zero_at_the_end() {
        let o = optim(Schedule::Linear, 2);
        let rates: Vec<f32> = (0..11).map(|s| learning_rate(&o, 10, s)).collect();
        assert_eq!(rates[..3], [0.5, 1.0, 1.0]);
        assert_eq!((rates[6], rates[10]), (0.5, 0.0));
        assert!(rates[2..].windows(2).all(|w| w[1] < w[0]));
    }

    #[test]
    fn cosine_is_half_way_in_the_middle() {
        let o = optim(Schedule::Cosine, 0);
        assert_eq!(learning_rate(&o, 10, 0), 1.0);
        assert!((learning_rate(&o, 10, 5) - 0.5).abs() < 1e-6);
        assert!(learning_rate(&o, 10, 10).abs() < 1e-6);
        assert!(learning_rate(&o, 10, 1) > 0.97);
    }

    #[test]
    fn odd_settings_stay_in_range() {
        for schedule in [Schedule::Constant, Schedule::Linear, Schedule::Cosine] {
            for (warmup, steps) in [(0, 0), (5, 3), (0, 1)] {
                for step in 0..8 {
                    let rate = learning_rate(&optim(schedule, warmup), steps, step);
                    assert!((0.0..=1.0).contains(&rate), "{schedule:?} {warmup} {steps} {step}: {rate}");
                }
            }
        }
    }
}
