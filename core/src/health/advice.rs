//! Advice that depends on the run's configuration, so that it never suggests a setting already in effect.

use crate::config::RunConfig;
use crate::reward::RewardSource;

/// The keys to change, likeliest first, and the message.
pub(super) type Remedy = (&'static [&'static str], String);

/// Whether the prompts ask for the answer in a format that is extracted.
fn asks(c: &RunConfig) -> bool {
    let mark = |text: &String| text.contains("\\boxed") || text.contains("<answer>");
    c.data.suffix == "method" || [&c.data.suffix, &c.data.template, &c.template.system].into_iter().any(mark)
}

/// Advice for responses that end without an answer.
pub(super) fn unanswered(c: &RunConfig) -> Remedy {
    if c.vote.by_program() {
        let why = "the program in vote.extract_command finds none in them: try it on one of them";
        return (&["vote.extract_command", "data.suffix"], why.to_owned());
    }
    if !c.data.schema.is_empty() {
        let why = "they are no JSON object with the schema's fields: teach the model that form first, with --voter";
        return (&["model.path", "rollout.temperature"], why.to_owned());
    }
    let extract = &c.vote.extract;
    let off = [("vote.extract.phrase", extract.phrase), ("vote.extract.last_number", extract.last_number)];
    let off: Vec<String> = off.iter().filter(|(_, on)| !on).map(|(key, _)| format!("{key} = true")).collect();
    let found = off.join(" and ");
    let first =
        if extract.whole { "" } else { "if the model answers in a few words, pass --short-answers; otherwise " };
    match (asks(c), off.is_empty()) {
        (false, false) => (
            &["data.suffix", "vote.extract"],
            format!(
                "they end without a \\boxed{{…}}, which nothing here asks for: {first}set data.suffix = \"method\", or \
                 extract unboxed answers with {found}"
            ),
        ),
        (false, true) => (
            &["data.suffix"],
            format!("they end without an extractable answer: {first}ask for it with data.suffix = \"method\""),
        ),
        (true, false) => (
            &["vote.extract", "model.path"],
            format!(
                "they end without the \\boxed{{…}} that the prompts ask for: {first}extract unboxed answers with \
                 {found}, or use a model that follows instructions"
            ),
        ),
        (true, true) => (
            &["model.path", "data.suffix"],
            format!(
                "they end without an extractable answer, though the prompts ask for it: {first}use a model that \
                 follows instructions"
            ),
        ),
    }
}

/// Advice for groups with too few answers to vote; names the stricter of the two limits.
pub(super) fn too_few(c: &RunConfig) -> Remedy {
    let share = f64::from(c.vote.min_answered) * f64::from(c.rollout.group_size);
    let (keys, key): (&'static [&'static str], _) = match share > f64::from(c.vote.min_votes) {
        true => (&["vote.min_answered", "vote.extract"], "vote.min_answered"),
        false => (&["vote.min_votes", "vote.extract"], "vote.min_votes"),
    };
    (keys, format!("they have fewer answers than {key} asks for; lower it, or see why answers are missing"))
}

/// Advice for groups in which every response has a different answer.
pub(super) fn scattered(c: &RunConfig) -> Remedy {
    match (asks(c), c.vote.extract.last_number) {
        (false, _) => (
            &["data.suffix", "vote.extract", "rollout.temperature"],
            "ask for one short answer with data.suffix, or ask easier questions".to_owned(),
        ),
        (true, true) => (
            &["vote.extract", "rollout.temperature", "data.train"],
            "vote.extract.last_number may take numbers that are not answers; otherwise lower rollout.temperature, or \
             ask easier questions"
                .to_owned(),
        ),
        (true, false) => {
            (&["rollout.temperature", "data.train"], "lower rollout.temperature, or ask easier questions".to_owned())
        }
    }
}

/// Advice for when no group had different rewards and the votes do not explain it.
pub(super) fn no_signal(c: &RunConfig) -> Remedy {
    match c.rollout.reward {
        RewardSource::GroundTruth => (
            &["data.train_labels", "rollout.reward"],
            "check that the labels (data.answer_column or data.train_labels) have the same format as the model's answers"
                .to_owned(),
        ),
        RewardSource::Function | RewardSource::Command => (
            &["rollout.reward"],
            "read some responses with `quorum view`, and try your reward on them".to_owned(),
        ),
        RewardSource::Judge => (
            &["judge.prompt", "judge.max_new_tokens"],
            "a judgement without a score gives no reward: check that the model follows judge.prompt, and has enough \
             tokens"
                .to_owned(),
        ),
        _ => (&["rollout.reward", "vote.extract"], "see the votes_… of metrics.jsonl".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(set: &[&str]) -> RunConfig {
        let own = ["model.path=m", "data.train=d"].iter().chain(set).map(|s| (*s).to_owned()).collect::<Vec<_>>();
        crate::config::load(None, &own).unwrap()
    }

    #[test]
    fn nobody_is_told_to_set_what_is_set() {
        let unanswered = |set: &[&str]| unanswered(&with(set));
        let (keys, text) = unanswered(&[]);
        assert!(!text.contains("data.suffix") && text.contains("vote.extract.last_number = true"), "{text}");
        assert!(text.contains("--short-answers"), "{text}");
        assert!(!unanswered(&crate::config::SHORT_ANSWERS).1.contains("--short-answers"));
        assert!(!keys.contains(&"data.suffix"), "{keys:?}");
        let (_, text) = unanswered(&["data.suffix= Answer in \\boxed{}.", "vote.extract.phrase=true"]);
        assert!(!text.contains("data.suffix") && !text.contains("vote.extract.phrase"), "{text}");
        let (keys, text) = unanswered(&["data.suffix="]);
        assert!(text.contains("set data.suffix = \"method\""), "{text}");
        assert!(keys[0] == "data.suffix", "{text}");
        let all = ["data.suffix=", "vote.extract.phrase=true", "vote.extract.last_number=true"];
        assert!(!unanswered(&all).1.contains("vote.extract"));
        assert_eq!(unanswered(&all[1..]).0[0], "model.path");
        assert_eq!(unanswered(&["vote.extract_command=./read"]).0[0], "vote.extract_command");
        assert!(!scattered(&with(&[])).1.contains("data.suffix"));
        assert!(scattered(&with(&["data.suffix="])).1.contains("data.suffix"));
    }

    #[test]
    fn the_limit_that_holds_and_the_reward_in_use_are_named() {
        assert!(too_few(&with(&[])).1.contains("vote.min_answered"));
        assert!(too_few(&with(&["vote.min_votes=6"])).1.contains("vote.min_votes"));
        assert!(!no_signal(&with(&[])).1.contains("labels"));
        assert!(
            no_signal(&with(&["rollout.reward=ground_truth", "data.train_labels=l"])).1.contains("data.train_labels")
        );
    }
}
