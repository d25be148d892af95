//! Rewards from the user's Python functions, `rollout.reward_functions`. The coordinator calls them.

use super::{Pool, Rewards, Rule};
use serde::Serialize;
use std::fmt;
use std::str::FromStr;

pub(super) static RULE: Rule = Rule {
    name: "function",
    own_votes: false,
    needs_views: false,
    needs_labels: false,
    by_vote: false,
    reads_responses: true,
    judged: None,
    between_views: false,
    description: "by Python functions of the user's (`rollout.reward_functions`)",
    assign,
};

/// The name that verl and EasyR1 give a reward function.
const USUAL_NAME: &str = "compute_score";

/// Leaves all rewards at 0; the functions supply them later.
fn assign(_: &Pool, _: &mut Rewards) {}

/// One entry of `rollout.reward_functions`: `FILE.py[:FUNCTION][=WEIGHT]`.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct RewardFunction {
    pub file: String,
    pub name: String,
    pub weight: f64,
}

impl FromStr for RewardFunction {
    type Err = String;

    fn from_str(spec: &str) -> Result<Self, String> {
        let wrong = || format!("`{spec}` is not FILE.py:FUNCTION or FILE.py:FUNCTION=WEIGHT");
        let (stem, rest) = spec.rsplit_once(".py").ok_or_else(wrong)?;
        let (name, weight) = rest.split_once('=').unwrap_or((rest, "1"));
        let name = if name.is_empty() { USUAL_NAME } else { name.strip_prefix(':').ok_or_else(wrong)? };
        let weight: f64 = weight.trim().parse().map_err(|_| wrong())?;
        let is_identifier = !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || c == '_');
        if !is_identifier || !weight.is_finite() {
            return Err(wrong());
        }
        Ok(Self { file: format!("{stem}.py"), name: name.to_owned(), weight })
    }
}

impl fmt::Display for RewardFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.name)?;
        if self.weight == 1.0 { Ok(()) } else { write!(f, "={}", self.weight) }
    }
}

impl RewardFunction {
    /// The weight of an entry `majority[=WEIGHT]`, which adds the vote's reward to those of the functions.
    pub fn read_majority_weight(spec: &str) -> Option<f64> {
        let (name, weight) = spec.split_once('=').unwrap_or((spec, "1"));
        weight.trim().parse().ok().filter(|weight: &f64| name == super::majority::RULE.name && weight.is_finite())
    }

    /// The weight of the vote's reward beside a configuration's functions, if it has that reward.
    pub fn find_majority_weight(config: &crate::RunConfig) -> Option<f64> {
        let weights = config.rollout.reward_functions.iter().filter_map(|spec| Self::read_majority_weight(spec));
        weights.reduce(|sum, weight| sum + weight).filter(|_| config.rollout.reward == super::RewardSource::Function)
    }

    /// The functions that a validated configuration calls. There are none unless they are its reward.
    pub fn list(config: &crate::RunConfig) -> Vec<Self> {
        if config.rollout.reward != super::RewardSource::Function {
            return Vec::new();
        }
        config.rollout.reward_functions.iter().filter_map(|spec| spec.parse().ok()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_and_the_weight_may_be_left_out() {
        let read = |spec: &str| spec.parse::<RewardFunction>().map(|function| function.to_string());
        assert_eq!(read("a.py").unwrap(), "a.py:compute_score");
        assert_eq!(read("x=1/my.python/a.py:f=-0.50").unwrap(), "x=1/my.python/a.py:f=-0.5");
        for wrong in ["a", "a.py:", "a.py:f:0.5", "a.py:f=x", "a.py:f=inf", "a.pyc"] {
            assert!(read(wrong).unwrap_err().contains("FILE.py:FUNCTION=WEIGHT"), "{wrong}");
        }
    }
}
