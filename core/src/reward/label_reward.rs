//! The built-in rewards of verl and of early EasyR1, which pay for a response's format beside its answer.

use crate::answer::pattern::pattern;
use serde::{Deserialize, Serialize};

/// verl's sources whose rewards run a program or need a search engine. A name that ends in `_` is a prefix.
const UNSCORED_SOURCES: [&str; 5] = ["codecontests", "apps", "codeforces", "taco", "searchR1_"];

/// How a label rewards a response.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LabelReward {
    /// 1 for the right answer.
    #[default]
    Answer,
    /// 0.9 for the right answer in `\boxed{}`, and 0.1 for a box after `<think>…</think>`.
    ThinkAndBox,
    /// 0.5 for the right answer, and 0.5 for `<think>…</think><answer>…</answer>`.
    ThinkAndTags,
    /// As verl does for the row's `data_source`: Geometry3K as "think_and_box", GSM8K only after `####`, MATH only in a
    /// box, and DAPO and AIME with 1 or -1 after `Answer:`. Any other source as "answer".
    DataSource,
}

impl LabelReward {
    /// The reward of a response with this `text`, whose answer `is_right` or not, to a row of this `source`.
    pub fn score(self, source: &str, text: &str, is_right: bool) -> f32 {
        let is_right_in = |format: &regex::Regex| f32::from(is_right && format.is_match(text));
        let is_right_in_box = || is_right_in(pattern!(r"\\boxed"));
        match (self, source) {
            (Self::ThinkAndBox, _) | (Self::DataSource, "hiyouga/geometry3k") => {
                let has_format = pattern!(r"(?s)^<think>.*</think>.*\\boxed\{.*\}").is_match(text);
                0.9 * is_right_in_box() + 0.1 * f32::from(has_format)
            }
            (Self::ThinkAndTags, _) => {
                let has_format = pattern!(r"(?s)^<think>.*</think>\s*<answer>.*</answer>$").is_match(text);
                0.5 * f32::from(is_right) + 0.5 * f32::from(has_format)
            }
            (Self::DataSource, "openai/gsm8k") => is_right_in(pattern!(r"#### -?[0-9.,]")),
            (Self::DataSource, "lighteval/MATH" | "DigitalLearningGmbH/MATH-lighteval" | "HuggingFaceH4/MATH-500") => {
                is_right_in_box()
            }
            (Self::DataSource, _) if pattern!(r"^(math$|math_dapo|aime)").is_match(source) => {
                2.0 * is_right_in(pattern!(r"(?i)answer\s*:")) - 1.0
            }
            (Self::Answer | Self::DataSource, _) => f32::from(is_right),
        }
    }

    /// Whether it can score the rows of this `source`.
    pub fn can_score(self, source: &str) -> bool {
        let is_unscored = |name: &&str| source == *name || name.ends_with('_') && source.starts_with(name);
        self != Self::DataSource || !UNSCORED_SOURCES.iter().any(is_unscored)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_source_is_scored_as_in_verl() {
        for (source, text, is_right, reward) in [
            ("hiyouga/geometry3k", "<think>Add.</think> \\boxed{18}", true, 1.0),
            ("hiyouga/geometry3k", "Just \\boxed{18}", true, 0.9),
            ("hiyouga/geometry3k", "The answer is 18.", true, 0.0),
            ("hiyouga/geometry3k", "<think>Guess.</think> \\boxed{17}", false, 0.1),
            ("openai/gsm8k", "So\n#### 18", true, 1.0),
            ("openai/gsm8k", "So \\boxed{18}", true, 0.0),
            ("lighteval/MATH", "Answer: 18", true, 0.0),
            ("math_dapo", "Answer: 18", true, 1.0),
            ("aime2024", "Answer: 17", false, -1.0),
            ("sums", "18", true, 1.0),
        ] {
            assert_eq!(LabelReward::DataSource.score(source, text, is_right), reward, "{source}: {text}");
        }
        assert!(!LabelReward::DataSource.can_score("searchR1_nq"));
        assert!(LabelReward::Answer.can_score("taco"));
    }

    #[test]
    fn tags_earn_half() {
        let score = |text, is_right| LabelReward::ThinkAndTags.score("", text, is_right);
        assert_eq!(score("<think>a</think> <answer>1</answer>", false), 0.5);
        assert_eq!(score("<answer>1</answer>", true), 0.5);
    }
}
