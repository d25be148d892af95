//! Answers as vision-language models write them, units, choices and the benchmarks' metrics.
//! The fixtures are model-labelled.

use quorum_core::answer::benchmark::{anls, relaxed_accuracy, vqa_accuracy};
use quorum_core::answer::options::Readings;
use quorum_core::answer::{Choices, ExtractRule, Grader, Notation, equivalent, extract, opened_thought};
use quorum_core::reward::{Pool, RewardSource, rewards};
use quorum_core::types::Completion;
use quorum_core::vote::{VoteRecord, VoteRule, vote};
use serde_json::Value;

fn fixture(name: &str) -> String {
    std::fs::read_to_string(format!("{}/../tests/fixtures/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

fn list(items: &str) -> Vec<String> {
    items.split('|').map(str::to_owned).collect()
}

fn voted(answers: &str, rule: &VoteRule) -> VoteRecord {
    vote(&list(answers).into_iter().map(Some).collect::<Vec<_>>(), rule)
}

#[test]
fn every_case_that_is_not_a_convention_is_right() {
    let mut wrong = Vec::new();
    for line in fixture("answers/vlm.jsonl").lines() {
        let case: Value = serde_json::from_str(line).unwrap();
        let [a, b] = ["a", "b"].map(|key| case[key].as_str().unwrap());
        let found = case
            .get("rule")
            .map_or(Some(a.to_owned()), |rule| extract(a, &serde_json::from_value(rule.clone()).unwrap()));
        if case["convention"] == false && case["expected"] != found.map_or(b.is_empty(), |a| equivalent(&a, b)) {
            wrong.push(line.to_owned());
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn spellings_of_one_answer_match_and_near_misses_do_not() {
    let text = fixture("answers/spellings.txt");
    let mut wrong = Vec::new();
    for (title, lines) in text.split("\n## ").skip(1).map(|section| section.split_once('\n').unwrap()) {
        for notation in [Notation::Wide].into_iter().chain(title.ends_with("text").then_some(Notation::Text)) {
            let spellings = lines.lines().enumerate().flat_map(|(n, line)| line.split(" | ").map(move |s| (n, s)));
            let all: Vec<_> = spellings.map(|(n, s)| (n, s, Grader::from(notation).read(s).unwrap())).collect();
            for (i, b) in all.iter().enumerate() {
                let miss = all[..i].iter().find(|a| a.2.matches(&b.2) != (a.0 == b.0));
                wrong.extend(miss.map(|a| format!("{notation:?}: {a:?} and {b:?}")));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn answers_are_extracted_whole() {
    let rule = ExtractRule { phrase: true, last_number: true, whole: false };
    for (text, answer) in [
        ("So \u{8}oxed{\u{c}rac{1}{2}}", "0.5"),
        ("So boxed{2 \times 3}", "6"),
        ("The answer is J. K. Rowling. She wrote it.", "JK Rowling"),
        ("The answer is John F. Kennedy.", "John F Kennedy"),
        ("The answer is **B.** Paris", "B"),
        ("Therefore, option (C) is the correct answer.", "C"),
        ("{\"answer\": 4, \"confidence\": 9}", "4"),
        ("It is dated 2021-03-15.", "March 15, 2021"),
    ] {
        let found = extract(text, &rule).unwrap();
        assert!(equivalent(&found, answer), "{text}: {found}");
    }
    assert_eq!(extract("Neither A nor B is correct.", &rule), None);
    assert_eq!(extract("B is correct. So option B is correct.", &rule).as_deref(), Some("B"));
    assert_eq!(extract("B is correct. Option C is correct.", &rule), None);
}

#[test]
fn a_group_splits_by_unit() {
    for notation in [Notation::Common, Notation::Wide, Notation::Text] {
        let rule = VoteRule { notation, ..VoteRule::default() };
        let clusters = |answers| voted(answers, &rule).clusters.into_iter().map(|c| c.samples).collect::<Vec<_>>();
        assert_eq!(clusters("5 cm|5|5 centimeters"), [[0, 1, 2]]);
        assert_eq!(clusters("5 km|5|5 cm|5 cm"), [vec![1, 2, 3], vec![0]]);
        assert_eq!(clusters("5|5 cm|5 km"), [[0], [1], [2]]);
    }
}

#[test]
fn neither_a_label_nor_a_teacher_rewards_another_unit() {
    let rule = VoteRule::default();
    let teacher = voted("5 cm|5", &rule);
    let responses = [0, 1, 2].map(Completion::blank);
    for (answers, expected) in
        [("5 km|5 km|5 cm", [0.0, 0.0, 1.0]), ("5 km|5 km|6", [0.0; 3]), ("5|5|6", [1.0, 1.0, 0.0])]
    {
        let pool = Pool {
            record: &voted(answers, &rule),
            votes: &teacher,
            rule: &rule,
            label: Some("5 cm"),
            responses: &responses,
        };
        for source in [RewardSource::GroundTruth, RewardSource::Majority] {
            assert_eq!(rewards(source, &pool, &mut |_| 0.0), expected, "{answers}");
        }
    }
}

#[test]
fn an_options_letter_text_and_index_are_one_answer() {
    for notation in [Notation::Common, Notation::Wide, Notation::Text] {
        let with = |choices| Grader::from(notation).with_choices(choices);
        let grader = with(Choices::lettered(&list("E. coli|Smith|5 cm|5 km|A")));
        for (answer, key) in
            [("e. coli", "a"), ("A", "a"), ("B. Smith", "b"), ("smith.", "b"), ("5 kilometers", "d"), ("5", "5")]
        {
            assert_eq!(grader.read(answer).unwrap().key, key, "{notation:?} {answer}");
        }
        assert!(["B", "Smith", "1"].iter().all(|label| grader.label(label).unwrap().accepts("b")));
        assert!(grader.same("AC", "A, C"));
        assert!(!grader.same("1", "B"));
        assert!(with(Choices::lettered(&list("1|4"))).label("1").unwrap().accepts("a"), "text before index");
        assert!(with(Choices::in_question("Which?\n(A) cat\n(B) dog\nBe brief.")).same("dog", "B"));
        assert!(with(Choices::new([("cantaloupe".into(), "melon".into())])).same("A cantaloupe", "melon"));
    }
}

#[test]
fn a_small_letter_names_an_option_only_before_that_options_text() {
    let options = list("cat|dog");
    let read = |label| Readings::new(label, &options).letter;
    assert_eq!(["b) dog", "(a) Cat.", "b) cat", "b) 5"].map(read), [Some(1), Some(0), None, None]);

    let grader = Grader::from(Notation::Wide).with_choices(Choices::lettered(&options));
    assert!(grader.same("b) dog", "B"));
    assert!(!grader.same("b) 5", "B"));
}

#[test]
fn a_thought_that_the_prompt_opened_must_be_closed() {
    assert_eq!(
        ["assistant\n<think>\n", "<think>\n\n</think>\n", "Use <think>.\nassistant"].map(opened_thought),
        [Some("</think>"), None, None]
    );
    let rule = VoteRule { open_thought: true, ..VoteRule::default() };
    assert_eq!([r"\boxed{4}", r"\boxed{4}</think>\boxed{5}"].map(|text| rule.answer(text)), [None, Some("5".into())]);
}

#[test]
fn benchmark_metrics_follow_their_definitions() {
    let rounded = |score: f64| (score * 1000.0).round() / 1000.0;
    let ten = list("2|2|2|2|t-shirt|t shirt|t-shirt|don't|dont|1,000");
    assert_eq!(
        ["Two.", "a T-shirt", "don't", "1000", "2.0"].map(|a| rounded(vqa_accuracy(a, &ten))),
        [1.0, 0.9, 0.6, 0.3, 0.0]
    );
    assert_eq!(["CAFÉ", "cafe", "ca", "c"].map(|a| anls(a, &list("restaurant|café"))), [1.0, 0.75, 0.5, 0.0]);
    let pairs = [("105", "100"), ("105.1", "100"), ("50%", "0.5"), ("50%", "50"), ("0.0", "0"), ("YES", "yes")];
    assert_eq!(pairs.map(|(a, label)| relaxed_accuracy(a, &list(label))), [1.0, 0.0, 1.0, 0.0, 0.0, 1.0]);
}
