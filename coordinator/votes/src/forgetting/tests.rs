use super::*;
use quorum_core::answer::Notation;

fn reply(text: &str) -> Reply {
    Reply { text: text.into(), answer: Some(text.trim().into()), is_cut: false }
}

fn pair(label: Option<&str>, start: &str, trained: &str) -> (Question, Reply) {
    let question = Question {
        kind: "words".into(),
        image: None,
        text: "What?".into(),
        label: label.map(String::from),
        grader: Notation::Text.into(),
        start: reply(start),
    };
    (question, reply(trained))
}

fn repeat(times: usize, label: Option<&str>, start: &str, trained: &str) -> Vec<(Question, Reply)> {
    (0..times).map(|_| pair(label, start, trained)).collect()
}

fn assess(pairs: &[(Question, Reply)], answers: &[&str]) -> Forgetting {
    let config = RunConfig::default();
    let mut task = TaskAnswers::new(&config);
    for answer in answers {
        task.add(answer);
    }
    Forgetting::assess(pairs, &task, &config)
}

#[test]
fn the_sign_test_has_the_critical_values_of_the_binomial_tables() {
    for (changes, critical) in [(6, 6), (9, 8), (12, 10), (20, 15), (100, 61), (10_000, 5099)] {
        assert!(exceeds_chance(critical, changes - critical), "{changes}");
        assert!(!exceeds_chance(critical - 1, changes - critical + 1), "{changes}");
    }
    assert!(!exceeds_chance(0, 0));
    assert!(!exceeds_chance(5, 0));
    assert!(!exceeds_chance(0, 50));
}

#[test]
fn lost_answers_warn_only_beyond_chance() {
    let mut pairs = repeat(20, Some("MUSEUM"), " Museum.", "museum");
    pairs.extend(repeat(6, Some("MUSEUM"), " Museum.", " Mushroom."));
    let lost = assess(&pairs, &[]);
    assert_eq!(lost.level, ForgettingLevel::Warning);
    assert_eq!(lost.known, Known { questions: 26, start_right: 26, lost: 6, gained: 0 });
    assert!(lost.line.contains(r#""What?" got "Mushroom." instead of "Museum.""#), "{}", lost.line);
    pairs.extend(repeat(2, Some("3"), "2", "Three."));
    let mixed = assess(&pairs, &[]);
    assert_eq!(mixed.level, ForgettingLevel::NoClearLoss);
    assert!(mixed.line.contains("6 of 28 known answers lost and 2 gained"), "{}", mixed.line);
}

#[test]
fn a_task_answer_counts_only_where_it_does_not_belong() {
    let task = ["apple", "orange", "passion fruit", "3"];
    let leaks = |label, start, trained| assess(&[pair(label, start, trained)], &task).leaks.trained;
    assert_eq!(leaks(None, " Red.", " Apples."), 1);
    assert_eq!(leaks(None, " Purple.", "passion fruit"), 1);
    assert_eq!(leaks(None, " Orange.", "orange"), 0, "the start model says it too");
    assert_eq!(leaks(None, " Green and orange.", "orange"), 0);
    assert_eq!(leaks(None, " Red.", "The apples are red."), 0, "a sentence is no bare answer");
    assert_eq!(leaks(Some("3"), "4", "3"), 0, "it is the right answer");
    assert_eq!(assess(&repeat(6, None, "Red.", "Apple."), &task).level, ForgettingLevel::Warning);
    let mut both = repeat(6, None, "Red.", "Apple.");
    both.extend(repeat(3, None, "Apple.", "Red."));
    let both = assess(&both, &task);
    assert_eq!(both.leaks, Leaks { questions: 9, start: 3, trained: 6 });
    assert_eq!(both.level, ForgettingLevel::NoClearLoss);
}

#[test]
fn with_a_schema_the_beginning_of_an_object_is_a_leak() {
    let mut config = RunConfig::default();
    config.data.schema = r#"{"type":"object","properties":{"total":{"type":"number"}}}"#.into();
    let pairs = [pair(None, "White.", r#"{"total": 9.5, "da"#), pair(None, "White.", "The total is white.")];
    assert_eq!(Forgetting::assess(&pairs, &TaskAnswers::new(&config), &config).leaks.trained, 1);
}

#[test]
fn a_model_that_cannot_answer_is_not_judged() {
    let find = |right: usize, wrong: usize| {
        let pairs = repeat(right, Some("a cat"), "a cat", "").into_iter().chain(repeat(wrong, Some("dog"), "7", ""));
        Forgetting::find_unjudged(Vec::from_iter(pairs).iter().map(|(question, _)| question))
    };
    assert!(find(9, 31).unwrap().line.ends_with("gets only 9 of 40 known answers right"));
    assert_eq!(find(10, 30), None);
    assert_eq!(find(0, 0), None, "questions without answers still show the task's answers");
}

#[test]
fn the_advice_fits_the_run() {
    let advice = |set: &[&str]| {
        let set = Vec::from_iter(["model.path=m", "data.train=d"].iter().chain(set).map(|set| set.to_string()));
        advise(&quorum_core::config::load(None, &set).unwrap())
    };
    assert!(advice(&["teacher.voters=['v']", "recipe=ensemble"]).ends_with("--recipe ensemble_replay"));
    assert!(advice(&["teacher.voters=['v']"]).contains("raise replay.share"));
    assert!(advice(&["teacher.voters=['v']", "recipe=ensemble", "data.schema='{}'"]).contains("--set replay.share="));
    assert!(advice(&["recipe=adapt"]).contains("--set replay.share="));
    assert!(!advice(&["recipe=mm_upt_lora"]).contains("replay"));
}
