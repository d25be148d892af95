use super::*;
use crate::inputs::Model;
use quorum_core::RunConfig;
use quorum_core::answer::Notation;
use quorum_data::Dataset;

/// A run whose list has these names, with ids from 0.
fn with_list(names: &[&str]) -> RunInputs {
    let mut config = RunConfig::default();
    config.vote.notation = Notation::Text;
    config.data.choices = names.iter().map(|names| names.split('|').map(String::from).collect()).collect();
    config.data.choice_ids = (0..names.len()).map(|id| id.to_string()).collect();
    RunInputs::new(config, String::new(), Dataset::absent("rows".as_ref()), None, Model::default())
}

fn read(inputs: &RunInputs, text: &str) -> Result<String, String> {
    inputs.known_label(&Record::default(), text, Origin::Given).map(|label| label.unwrap().answer.unwrap())
}

#[test]
fn a_name_wins_over_an_id() {
    let counts = with_list(&["1", "2", "3", "4"]);
    assert_eq!([read(&counts, "3").unwrap(), read(&counts, "3.0").unwrap()], ["3", "3"]);
    assert!(read(&counts, "0").unwrap_err().contains("did you mean `1`"));
    assert_eq!(counts.listed_name_in("label_id", "3"), Some("4"));
    let fruit = with_list(&["lime", "Red_apple"]);
    for text in ["1", "1.0", "001.Red_apple", "red apple.", "**red apple**", "a red-apple"] {
        assert_eq!(read(&fruit, text).unwrap(), "Red_apple", "{text}");
    }
}

#[test]
fn another_form_of_a_listed_answer_is_that_answer() {
    let inputs = with_list(&["Pear", "cherry", "grapes", "no", "B", "2000"]);
    let read_all = ["Pears", "cherries", "grape", "No!", "(B)", "2,000"].map(|text| read(&inputs, text).unwrap());
    assert_eq!(read_all, ["Pear", "cherry", "grapes", "no", "B", "2000"]);
    assert_eq!(read(&inputs, "new: Pears").unwrap(), "Pears");
}

#[test]
fn a_decorated_line_of_the_list_is_its_name() {
    let inputs = with_list(&["red apple", "lime"]);
    for text in ["* red apple", "• red apple", "/r/red/apple"] {
        assert_eq!(inputs.listed_by_name(text), Some("red apple"));
    }
}

#[test]
fn a_clearly_new_answer_stays_as_it_was_typed() {
    let inputs = with_list(&["B", "glass", "cat", "type A", "size 10", "damaged", "William", "shorts", "LT 204"]);
    for text in
        ["B-", "B+", "glasses", "car", "type C", "size 11", "undamaged", "quince", "Williams", "short", "LTS 204", "F"]
    {
        assert_eq!(read(&inputs, text).unwrap(), text);
    }
}

#[test]
fn a_remark_or_a_typo_becomes_an_answer_only_on_request() {
    let listed = with_list(&["apple", "lime", "4-6"]);
    let open = with_list(&[]);
    open.set_answers_in_use(["apple", "lime", "4-6"].repeat(2));
    for inputs in [&listed, &open] {
        for text in ["yes", "X", "OK!", "not sure", "lmie", "aple", "appl-", "6-Apr", "#NAME?", "none of thse"] {
            assert!(read(inputs, text).unwrap_err().contains("did you mean"), "{text}");
            assert_eq!(read(inputs, &format!("new: {text}")).unwrap(), text);
        }
    }
    for text in ["apple*", "apple, lime"] {
        assert!(read(&listed, text).unwrap_err().contains("did you mean `apple`"), "{text}");
    }
}

#[test]
fn without_a_list_opposites_and_corrected_readings_are_answers() {
    let inputs = with_list(&[]);
    inputs.set_answers_in_use(["no", "no", "Wiliams", "Jones"]);
    assert_eq!([read(&inputs, "yes").unwrap(), read(&inputs, "Williams").unwrap()], ["yes", "Williams"]);
}
