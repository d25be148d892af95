//! Checks that every key is documented, and documented correctly.

use super::super::merge::flatten;
use super::super::{ALIASES, from_toml, load};
use super::*;

#[test]
fn every_key_has_a_meaning_and_every_choice_too() {
    let mut documented: Vec<&str> = sections().iter().flat_map(|s| &s.keys).map(|k| k.name.as_str()).collect();
    let mut all = Vec::new();
    flatten(&Table::try_from(RunConfig::default()).unwrap(), "", &mut all);
    documented.sort_unstable();
    all.sort_unstable();
    assert_eq!(documented, all);
    for section in sections() {
        assert!(!section.meaning.is_empty(), "[{}] has no comment", section.name);
        for key in &section.keys {
            assert!(key.meaning.len() > 8, "{} has no comment", key.name);
            assert!(key.choices.iter().all(|(_, what)| !what.is_empty()), "{}: {:?}", key.name, key.choices);
        }
    }
}

#[test]
fn choices_are_read_and_places_are_not_digested() {
    assert!(key("objective.kind").unwrap().choices.iter().any(|(choice, _)| choice == "imitation"));
    for key in sections().iter().flat_map(|s| &s.keys) {
        for (choice, _) in &key.choices {
            let mut needed = vec!["preset=digits-grpo", "data.train_labels=x", "data.template={question}{a}"];
            needed.extend(["rollout.reward_command=x", "rollout.reward_functions=['a.py']", "view.count=2"]);
            needed.extend((choice == "imitation").then_some("teacher.samples=4"));
            needed.extend((choice == "clear_view").then_some("objective.kind=dpo"));
            let set = needed.into_iter().map(str::to_owned).chain([format!("{}={choice}", key.name)]);
            let set: Vec<String> = set.collect();
            load(None, &set).unwrap_or_else(|e| panic!("{e}"));
        }
    }
    let digested = |name: &str| key(name).unwrap().digested;
    for name in [
        "run.dir",
        "model.path",
        "data.train",
        "cluster.listen",
        "checkpoint.every",
        "learner.threads",
        "teacher.run",
        "rollout.reward_command",
    ] {
        assert!(!digested(name), "{name}");
    }
    for name in
        ["run.seed", "rollout.group_size", "objective.kind", "train.freeze", "vote.extract.phrase", "optim.beta1"]
    {
        assert!(digested(name), "{name}");
    }
    assert!(key("rollout.top_p").unwrap().limits.iter().any(|l| l.contains("(0, 1]")));
}

#[test]
fn keys_sections_and_names_elsewhere_are_explained() {
    let one = explain("rollout.group_size", 80).unwrap();
    for word in ["default 10", "Responses per prompt", "at least 2", "part of the digest", "num_generations (TRL)"] {
        assert!(one.contains(word), "{word}: {one}");
    }
    assert!(explain("vote", 80).unwrap().contains("vote.extract.last_number"));
    assert!(explain("objective.loss_mean", 80).unwrap().contains("\"sequence\""));
    assert!(explain("kl_coef", 80).unwrap().contains("objective.beta (default 0.01)"));
    assert!(explain("learning_rate", 80).unwrap().starts_with("optim.learning_rate"));
    let message = load(None, &["kl_coef=0.01".into()]).unwrap_err().to_string();
    assert!(message.contains("objective.beta"), "{message}");
    let wrong = explain("optim.lerning_rate", 80).unwrap_err().to_string();
    assert!(wrong.contains("optim.learning_rate"), "{wrong}");
}

#[test]
fn explanations_fit_the_terminal() {
    for width in [60, 80] {
        let all: Vec<String> = sections().iter().map(|s| explain(&s.name, width).unwrap()).collect();
        let long: Vec<&str> = all.iter().flat_map(|t| t.lines()).filter(|l| l.chars().count() > width).collect();
        // Only lines with a default, a setting to copy or one long name may overflow, because they are not wrapped.
        let is_one_name = |line: &str| !line.trim().trim_start_matches("elsewhere: ").contains(' ');
        assert!(long.iter().all(|l| l.contains("(default ") || l.contains("--set ") || is_one_name(l)), "{long:#?}");
    }
}

#[test]
fn an_annotated_configuration_reads_back() {
    let config = load(None, &["rollout.group_size=9".into(), "data.suffix=\"a = [b]\\n[c]\"".into()]).unwrap();
    let text = annotated(&config, 100).unwrap();
    assert_eq!(from_toml(&text, "annotated").unwrap(), config);
    let lines: Vec<&str> = text.lines().collect();
    let at = lines.iter().position(|l| *l == "group_size = 9").unwrap();
    assert!(lines[at - 1].starts_with("# Responses per prompt"), "{}", lines[at - 1]);
    assert!(lines.iter().all(|l| !l.starts_with("# ") || l.chars().count() <= 100));
}

#[test]
fn names_elsewhere_lead_to_keys() {
    for a in ALIASES {
        assert!(key(a.key).is_some(), "{a:?}");
    }
    for (name, own) in [
        ("worker.rollout.n", "rollout.group_size"),
        ("num_generations", "rollout.group_size"),
        ("algorithm.kl_coef", "objective.beta"),
        ("max_completion_length", "rollout.max_new_tokens"),
    ] {
        assert!(explain(name, 80).unwrap().contains(own), "{name}");
    }
}
