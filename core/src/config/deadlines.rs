//! Default timeouts, derived from the size of the workload. Every wait has a deadline, but one that a healthy 7B model
//! on one GPU cannot meet would only make it sample the same prompts again and again.

use super::RunConfig;
use crate::reward::RewardSource;

/// Tokens per second below which a worker or a learner is considered hung.
const SLOWEST_WORKER: f64 = 100.0;
const SLOWEST_LEARNER: f64 = 250.0;
/// Minimum timeouts of a lease and of a step, in seconds.
const MIN_LEASE: f64 = 120.0;
const MIN_STEP: f64 = 1800.0;

impl RunConfig {
    /// Seconds until an unanswered lease is given to another worker.
    pub fn lease_seconds(&self) -> f64 {
        let longest = self.rollout.max_new_tokens;
        let answers = self.rollout.group_size.max(self.teacher.samples);
        let judged = match self.rollout.reward {
            RewardSource::Judge => f64::from(self.judge.samples) * f64::from(self.judge.max_new_tokens),
            // The response is scored in a second pass, which is faster than generating it.
            RewardSource::SelfCertainty => f64::from(longest),
            _ => 0.0,
        };
        let answered = f64::from(answers) * (f64::from(longest) + judged);
        let evaluated = f64::from(self.eval.samples) * f64::from(self.eval_tokens());
        let tokens = f64::from(self.cluster.prompts_per_lease) * answered.max(evaluated);
        set(self.cluster.lease_seconds).unwrap_or((tokens / SLOWEST_WORKER).max(MIN_LEASE))
    }

    /// Seconds the learner may take for one step.
    pub fn step_seconds(&self) -> f64 {
        let rollout = &self.rollout;
        let trained = if rollout.train_size == 0 { rollout.group_size } else { rollout.train_size };
        let tokens = f64::from(rollout.prompts_per_step) * f64::from(trained) * f64::from(rollout.max_new_tokens);
        set(self.cluster.step_seconds).unwrap_or((tokens / SLOWEST_LEARNER).max(MIN_STEP))
    }
}

fn set(seconds: f64) -> Option<f64> {
    (seconds > 0.0).then_some(seconds)
}

#[cfg(test)]
mod tests {
    use super::super::load;

    #[test]
    fn deadlines_grow_with_the_work() {
        let of = |set: &[&str]| load(None, &set.iter().map(|s| (*s).to_owned()).collect::<Vec<_>>()).unwrap();
        let bundled = of(&[]);
        assert_eq!((bundled.lease_seconds(), bundled.step_seconds()), (120.0, 1800.0));
        // The method's defaults: 16 prompts per lease, 512 per step, 10 responses of 2,048 tokens.
        let large = of(&["model.path=m", "data.train=d", "cluster.prompts_per_lease=16"]);
        assert_eq!((large.lease_seconds(), large.step_seconds()), (3276.8, 41943.04));
        let judged = of(&["model.path=m", "data.train=d", "cluster.prompts_per_lease=16", "rollout.reward=judge"]);
        assert_eq!(judged.lease_seconds(), 5734.4);
        let own = of(&["cluster.lease_seconds=7", "cluster.step_seconds=8"]);
        assert_eq!((own.lease_seconds(), own.step_seconds()), (7.0, 8.0));
    }
}
