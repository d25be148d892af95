//! Answers compared as text, and labels that accept several answers.

use quorum_core::answer::{Canonical, Label, Notation, canonical_in};
use quorum_core::reward::{Pool, RewardSource, rewards};
use quorum_core::types::Completion;
use quorum_core::vote::{VoteRule, vote};

fn key(answer: &str) -> Option<String> {
    canonical_in(answer, Notation::Text).map(Canonical::into_string)
}

#[test]
fn a_plural_has_its_singular_as_key() {
    let pairs = "apples:apple tomatoes:tomato berries:berry peaches:peach leaves:leaf kiwis:kiwi cookies:cookie \
                 asparaguses:asparagus mangoes:mango mangos:mango olives:olive endives:endive chilies:chili \
                 chillies:chilli radishes:radish cheeses:cheese glasses:glass buses:bus houses:house boxes:box \
                 shoes:shoe pies:pie flies:fly knives:knife shelves:shelf gloves:glove women:woman specimens:specimen \
                 children:child lenses:lens irises:iris menus:menu quiches:quiche peas:pea bananas:banana keys:key \
                 skis:ski cacti:cactus";
    for (plural, singular) in pairs.split(' ').map(|pair| pair.split_once(':').unwrap()) {
        assert_eq!([key(plural).unwrap(), key(singular).unwrap()], [singular; 2]);
    }
}

#[test]
fn case_punctuation_and_articles_do_not_count() {
    for (answer, expected) in [
        (" The Apples. ", "apple"),
        ("**\"An orange!\"**", "orange"),
        ("A T-shirt", "t shirt"),
        ("cups of the tea", "cup of tea"),
        ("Yes.", "yes"),
        ("U.S.A.", "usa"),
        ("\\text{Plum}", "plum"),
        ("A", "a"),
        ("(A).", "a"),
        ("Vitamin A", "vitamin a"),
        ("3.5.", "3.5"),
        ("−5", "-5"),
        ("1,000", "1000"),
        ("ÄPFEL", "äpfel"),
        ("苹果。", "苹果"),
    ] {
        assert_eq!(key(answer).as_deref(), Some(expected), "{answer}");
    }
    assert_eq!([key(""), key(" ...! ")], [None, None]);
}

#[test]
fn different_answers_stay_different_and_nothing_is_computed() {
    let answers = "3.5|35|3,5|3/5|3:5|-5|5|.5|-.5|0.5|1/2|2+3|5%|<5|A|B|A, B|A or B|or B|C|C++|C#|lemon|melon|new|news|1990|1990s|pear|pea";
    let mut seen = std::collections::BTreeMap::new();
    for answer in answers.split('|') {
        assert_eq!(seen.insert(key(answer).unwrap(), answer), None, "{answer}");
    }
}

#[test]
fn every_accepted_answer_is_rewarded() {
    let rewarded = |label: &str, notation, answers: [&str; 3]| {
        let rule = VoteRule { notation, ..VoteRule::default() };
        let record = vote(&answers.map(|a| Some(a.to_owned())), &rule);
        let responses = [0, 1, 2].map(Completion::blank);
        let pool = Pool { record: &record, votes: &record, rule: &rule, label: Some(label), responses: &responses };
        rewards(RewardSource::GroundTruth, &pool, &mut |_| 0.0)
    };
    let list = |items: [&str; 2]| Label::join(&items.map(str::to_owned)).unwrap();
    for label in [list(["melon", "honeydew"]).as_str(), "['melon', 'honeydew']"] {
        assert_eq!(rewarded(label, Notation::Text, ["Melons.", "Lemon", "A honeydew"]), [1.0, 0.0, 1.0]);
    }
    assert_eq!(rewarded(&list(["1/2", "3"]), Notation::Wide, ["0.5", "3", "4"]), [1.0, 1.0, 0.0]);
    for one_answer in ["1 or 2", "[1, 2]", r#"["1", "2"]"#] {
        assert_eq!(rewarded(one_answer, Notation::Wide, ["1", "2", one_answer]), [0.0, 0.0, 1.0]);
    }
}

proptest::proptest! {
    #[test]
    fn case_and_a_full_stop_never_count(answer in "[ -~é苹−’]{0,24}[b-z0-9]") {
        proptest::prop_assert_eq!(key(&answer), key(&format!("{}.", answer.to_uppercase())));
    }
}
