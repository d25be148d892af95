//! Replies as chat models write them, each with the vote that it gives.

use crate::ballot::Ballot;
use crate::inputs::{Model, RunInputs};
use quorum_core::config::{SHORT_ANSWERS, load};
use quorum_data::{Dataset, Record};

const FRUIT: &str = "apple|banana|pear|pepper|bell pepper|aubergine,eggplant|cherry|red_grape";
const REFUSALS: [&str; 18] = [
    "Sorry, but I can't help with this image.",
    "I don't see any image. Could you attach it?",
    "I’m sorry, I can’t assist with that.",
    "I'm unable to view images. A common fruit is the apple.",
    "I cannot identify the fruit in this image.",
    "I am not able to determine that.",
    "I won't be able to help with that request.",
    "As an AI, I have no eyes.",
    "No image was provided.",
    "Please upload a photo of the banana.",
    "Unable to determine.",
    "It cannot be determined from the image.",
    "I don't know.",
    "Unfortunately, the photo is too blurry to say.",
    "This request violates our content policy.",
    "Lo siento, no puedo ayudar con eso.",
    "抱歉，我无法识别这张图片。",
    r#"{"answer": "I can't help with that."}"#,
];
const MARKUP: [&str; 28] = [
    r#"{"answer": "\\boxed{banana}"}"#,
    "```json\n{\"answer\": \"<label>banana</label>\"}\n```",
    "**<label>banana</label>**",
    r"<answer>\boxed{banana}</answer>",
    "<answer><|begin_of_box|>banana<|end_of_box|></answer>",
    "<answer>It is a <|begin_of_box|>banana<|end_of_box|>.</answer>",
    "<result><fruit><label>banana</label></fruit></result>",
    "<answer>\n```json\n{\"label\": \"<answer>\\\\boxed{banana}</answer>\"}\n```\n</answer>",
    "<|begin_of_box|>banana<|end_of_box|>",
    "It is no apple. <|begin_of_box|>banana<|end_of_box|>",
    "◁think▷Not a lemon.◁/think▷banana",
    "[THINK]An apple?[/THINK]banana",
    "An apple, perhaps.</think>\n\nbanana",
    "<thought>An apple.</thought>banana",
    "<|channel>thought\nAn apple.<channel|>banana",
    "<|channel|>analysis<|message|>An apple.<|end|><|start|>assistant<|channel|>final<|message|>banana<|return|>",
    "banana<end_of_turn>",
    "banana<|im_end|>\n<|im_start|>user\nAnd the apple?",
    "<s>banana</s>",
    "```json\n{\"label\": \"banana\"}\n```",
    "```\nbanana\n```",
    "{\"answer\": \"banana\"}",
    "Here you are: {\"reasoning\": \"It is no apple.\", \"fruit\": \"banana\", \"confidence\": 0.9}",
    "[\"banana\"]",
    "<answer>banana</answer>",
    "<label>banana</label>",
    "\\boxed{banana}",
    "**banana**",
];

fn inputs(list: &str, more: &[&str]) -> RunInputs {
    let settings = Vec::from_iter(SHORT_ANSWERS.iter().chain(more).map(|setting| setting.to_string()));
    let mut config = load(None, &settings).unwrap();
    config.data.choices = list.split_terminator('|').map(|line| line.split(',').map(String::from).collect()).collect();
    RunInputs::new(config, String::new(), Dataset::absent("rows".as_ref()), None, Model::default())
}

fn assert_votes(inputs: &RunInputs, record: &Record, cases: &[(&str, Option<&str>)]) {
    let mut wrong = Vec::new();
    for (reply, expected) in cases {
        let ballot = Ballot::from_reply(inputs, record, reply);
        if ballot.answer() != *expected || ballot.error.is_some() == expected.is_some() {
            wrong.push(format!("{reply:?} gave {:?} ({:?}), not {expected:?}", ballot.answer(), ballot.error));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn assert_list_votes(list: &str, cases: &[(&str, Option<&str>)]) {
    assert_votes(&inputs(list, &[]), &Record::default(), cases);
}

#[test]
fn markup_and_thoughts_are_no_part_of_an_answer() {
    for list in [FRUIT, ""] {
        assert_list_votes(list, &MARKUP.map(|reply| (reply, Some("banana"))));
        let empty =
            ["<think>A banana", "[THINK]A banana.[/THINK]", "{\"answer\": null}", "{\"error\": \"pear\"}", "{\"a"];
        assert_list_votes(list, &empty.map(|reply| (reply, None)));
    }
}

#[test]
fn a_refusal_is_no_vote() {
    for list in [FRUIT, ""] {
        let inputs = inputs(list, &[]);
        for reply in REFUSALS {
            let ballot = Ballot::from_reply(&inputs, &Record::default(), reply);
            assert!(ballot.answers.is_empty(), "{reply}");
            assert!(ballot.error.as_ref().unwrap().starts_with("it refused: "), "{reply}: {ballot:?}");
        }
    }
    assert_list_votes("pear|I cannot tell", &[("I cannot tell.", Some("I cannot tell"))]);
}

#[test]
fn a_sentence_votes_for_the_one_listed_answer_that_it_affirms() {
    assert_list_votes(
        FRUIT,
        &[
            ("The image shows a banana.", Some("banana")),
            ("This is a **banana**.", Some("banana")),
            ("banana\n\nIt is long and yellow.", Some("banana")),
            ("These are ripe Cherries with no stems.", Some("cherry")),
            ("It is a red bell pepper.", Some("bell pepper")),
            ("An eggplant, also called an aubergine.", Some("aubergine")),
            ("I see a bunch of red grapes.", Some("red_grape")),
            ("I'm not sure, but it looks like a pear.", Some("pear")),
            ("It's not an apple, it's a pear.", Some("pear")),
            ("A pear, not an apple.", Some("pear")),
            ("A pear. Unlike an apple, it has a neck.", Some("pear")),
            ("This is not a banana.", None),
            ("I don't think that this could be a banana.", None),
            ("There is no banana here.", None),
            ("There are no lemons, limes, figs or bananas.", None),
            ("It is not a lemon, pear, or lime.", None),
            ("A banana is not visible.", None),
            ("Banana: no", None),
            ("It looks like a pear, but it isn't.", None),
            ("Is it a pear? I cannot tell.", None),
            ("A pear? No, this is not a pear.", None),
            ("It is a pear-shaped gourd.", None),
            ("Either an apple or a pear.", None),
            ("apple\nbanana\npear", None),
            ("This is a pineapple.", None),
        ],
    );
    assert_list_votes("rust|no rust", &[("There is no rust on it.", Some("no rust"))]);
    assert_list_votes("can|bottle", &[("I can see a jar.", None), ("I can see a can.", Some("can"))]);
    assert_list_votes("1|2|3", &[("There are 3 apples.", Some("3")), ("It weighs about 2.3 pounds, I think.", None)]);
    assert_list_votes("猫|狗", &[("这是一只猫。", Some("猫")), ("这不是猫。", None)]);
}

#[test]
fn yes_no_and_letters_count_only_where_they_stand_alone() {
    assert_list_votes(
        "yes|no",
        &[
            ("Yes, there is no doubt about it.", Some("yes")),
            ("No, it is not ripe.", Some("no")),
            ("It has spots, so my answer is yes.", Some("yes")),
            ("It is ripe and has no spots.", None),
        ],
    );
    let record = Record { choices: vec!["cat".into(), "dog".into()], ..Record::default() };
    let cases = [("I would choose option B here.", Some("B")), ("It is a dog.", Some("B")), ("It is a fox.", None)];
    assert_votes(&inputs("", &[]), &record, &cases);
}

#[test]
fn without_a_list_prose_gives_its_short_answer_or_no_vote() {
    assert_list_votes(
        "",
        &[
            ("The fruit in the image is a **banana**. It is yellow and curved.", Some("banana")),
            ("The image shows a banana.", Some("banana")),
            ("Sure! This is an apple.", Some("apple")),
            ("banana\n\nIt is long and yellow.", Some("banana")),
            ("**Answer:** banana", Some("banana")),
            ("The answer is 12.5.", Some("12.5")),
            ("No, it is not ripe.", Some("No")),
            ("This is not a **banana**.", None),
            ("It is a long yellow fruit. It is a banana.", None),
            ("It could be an **apple** or a **pear**.", None),
            ("There is no fruit in the picture.", None),
            ("The image shows several things on a table, among them fruit.", None),
            ("Bananas are long. They grow in bunches in warm countries.", None),
            (&"word ".repeat(17), None),
        ],
    );
}

#[test]
fn text_that_only_resembles_a_refusal_or_markup_stays() {
    let texts =
        ["No", "None", "Sorry!", "I can't breathe", "This Is Us", "No entry", "St. Louis", "<5", "2*3*4", "A|B"];
    assert_list_votes("", &texts.map(|text| (text, Some(text))));
    let caption = "The image shows a dog. It is running";
    assert_votes(&inputs("", &["rollout.max_new_tokens=64"]), &Record::default(), &[(caption, Some(caption))]);
    let asks_for_json = Record { question: "Give the total as JSON.".into(), ..Record::default() };
    assert_votes(&inputs("", &[]), &asks_for_json, &[("```json\n{\"total\": 3}\n```", Some("{\"total\": 3}"))]);
}

#[test]
fn a_long_response_votes_by_its_final_answer() {
    let cases = [
        ("[THINK]\\boxed{3}[/THINK]I cannot tell at first, but it is \\boxed{4}.<|im_end|>", Some("4")),
        ("So it is <|begin_of_box|>4<|end_of_box|>.", Some("4")),
        ("It is four.", None),
    ];
    assert_votes(&inputs("", &["vote.extract.whole=false"]), &Record::default(), &cases);
}

#[test]
fn blanks_beside_a_refusal_do_not_vote() {
    let schema = r#"{"properties": {"total": {"type": "number"},
        "names": {"type": "array", "items": {"type": "string"}}}}"#;
    let schema = quorum_data::schema::Schema::parse(schema).unwrap();
    for (reply, votes) in [
        ("I'm sorry, I cannot read this image. {total: null, names: []}", false),
        ("{total: 0, names: []} I cannot read this image.", false),
        (r#"{total: "N/A", names: [], note: "Sorry, it is too dark."}"#, false),
        ("I'm sorry, but I can't extract personal information. {total: null, names: []}", false),
        ("{total: null, names: []} I cannot make out any of the text.", false),
        ("I don't see an image attached. {total: 0, names: []}", false),
        ("Please provide a clearer photo of the receipt. {total: null}", false),
        ("I'm sorry, but I can't identify any people. {total: null}", false),
        ("I can't identify any people. {names: []}", false),
        ("I cannot identify a real person from a photo. {names: []}", false),
        ("I can't identify an individual from a photo. {names: []}", false),
        ("I don't see any people. {names: []}", true),
        ("I could not identify any individual line items on this receipt. {total: null}", true),
        ("I couldn't identify any face masks in the image. {names: []}", true),
        ("I'm sorry, there is no way for me to extract that. {total: null}", false),
        ("I don't see any document attached. {total: null}", false),
        ("{total: 0} There is no photo in this CV.", true),
        ("{total: 0} I don't see any damage on the dark blue car.", true),
        ("Unfortunately, the page lists no names. {names: []}", true),
        ("{total: 0} I don't see any error message in the uploaded image.", true),
        ("{names: []} I cannot identify any names.", true),
        ("I do not see a total. {total: null}", true),
        ("{names: []} I don't see any quality issues.", true),
        ("{total: null, names: []}", true),
        ("{total: null, names: []} I don't see any names.", true),
        ("I don't see any names. {total: null, names: []}", true),
        ("{total: 0, names: []} I don't see a photo on the card.", true),
        ("I cannot see any charge. {total: 0, names: []}", true),
        ("I cannot read the total. {total: null, names: ['Ann']}", true),
    ] {
        assert_eq!(super::find_fields(&schema, reply).is_ok(), votes, "{reply}");
    }
}

#[test]
fn a_listed_default_beside_a_failure_does_not_vote() {
    let schema = r#"{"properties": {"dent": {"enum": ["none", "deep"]}, "paid": {"type": "boolean"}}}"#;
    let schema = quorum_data::schema::Schema::parse(schema).unwrap();
    let votes = |reply| super::find_fields(&schema, reply).is_ok_and(|fields| !fields.values.is_empty());
    assert!(!votes("I cannot view images. {dent: 'none'}"));
    assert!(!votes("{dent: null, paid: false, errors: ['not loaded']}"));
    assert!(votes("{paid: false, errors: ['no stamp']}"));
    assert!(votes("I cannot see any dent. {dent: 'none'}"));
}
