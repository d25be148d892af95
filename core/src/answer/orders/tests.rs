use super::*;
use crate::answer::Notation;
use crate::answer::options::in_text;

fn find(question: &str) -> Option<OptionOrders> {
    OptionOrders::find(question, &Choices::lettered(&in_text(question)))
}

fn list(options: &[&str]) -> String {
    let lines = options.iter().enumerate().map(|(index, option)| format!("{}. {option}\n", letter(index)));
    format!("<image>Which?\n{}Answer with the letter.", String::from_iter(lines))
}

#[test]
fn options_move_and_their_letters_stay() {
    let orders = find(&list(&["cat", "a dog", "A big owl"])).unwrap();
    assert_eq!(orders.count(), 3);
    assert_eq!(orders.render(0), list(&["cat", "a dog", "A big owl"]));
    assert_eq!(orders.render(1), list(&["a dog", "A big owl", "cat"]));
    assert_eq!(orders.render(2), list(&["A big owl", "cat", "a dog"]));
    assert_eq!(orders.list_letters(2), ["C", "A", "B"]);
}

#[test]
fn every_layout_of_a_list_is_rotated() {
    for (written, rotated) in [
        ("Which? (A) 1 (B) 12 (C) 2", "Which? (A) 12 (B) 2 (C) 1"),
        ("Which?\nChoices: A: red, B: blue", "Which?\nChoices: A: blue, B: red"),
        ("Which?\r\nA) 20 °C\r\n\r\nB) 5 °C\r\nC) D.C.\r\n", "Which?\r\nA) 5 °C\r\n\r\nB) D.C.\r\nC) 20 °C\r\n"),
        ("哪个？A、猫B、狗", "哪个？A、狗B、猫"),
        ("Which? A. cat B. dog. Give the letter.", "Which? A. dog B. cat. Give the letter."),
        ("Which? (A) cat (B) dog Answer with a letter.", "Which? (A) dog (B) cat Answer with a letter."),
        ("哪个？A、猫 B、狗。请回答字母。", "哪个？A、狗 B、猫。请回答字母。"),
        ("Who?\nA. Adams\nB. Unable to Answer", "Who?\nA. Unable to Answer\nB. Adams"),
        ("哪个？\nA. 猫\nB. 申请其他选项", "哪个？\nA. 申请其他选项\nB. 猫"),
        ("Who? (A) Adams (B) John F. Kennedy", "Who? (A) John F. Kennedy (B) Adams"),
        ("Is it? (A) yes (B) no\n(A) yes\n(B) no", "Is it? (A) no (B) yes\n(A) no\n(B) yes"),
    ] {
        assert_eq!(find(written).map(|orders| orders.render(1)).as_deref(), Some(rotated));
    }
    let unlisted = Choices::lettered(&["cat".to_owned(), "dog".to_owned()]);
    assert_eq!(OptionOrders::find("A cat or a dog?", &unlisted), None);
}

#[test]
fn options_that_refer_to_others_or_to_the_image_stay() {
    let rotate = |options: &[&str]| find(&list(options)).map(|orders| orders.list_letters(1).concat());
    let cases: [(&[&str], Option<&str>); 17] = [
        (&["cat", "dog", "All the three above"], Some("BAC")),
        (&["猫", "狗", "AB都对"], None),
        (&["AB", "BC", "AC"], None),
        (&["cat", "dog", "owl", "None of the above"], Some("BCAD")),
        (&["cat", "dog", "all of these", "owl"], Some("BACD")),
        (&["猫", "狗", "以上都不是"], Some("BAC")),
        (&["cat", "dog", "both"], Some("BAC")),
        (&["cat", "dog", "owl", "both A and B", "fox"], Some("ABEDC")),
        (&["cat", "dog", "owl", "(a) and (b)", "fox"], Some("ABEDC")),
        (&["above the box", "below the box"], Some("BA")),
        (&["cat", "dog", "both A and B"], None),
        (&["cat", "dog", "both a and b"], None),
        (&["猫", "狗", "A和B"], None),
        (&["A", "B", "C"], None),
        (&["Solution B", "Solution A", "neither is stronger"], None),
        (&["Sample A is warmer", "Sample B is warmer"], None),
        (&["<image>", "<image>"], None),
    ];
    for (options, letters) in cases {
        assert_eq!(rotate(options).as_deref(), letters, "{options:?}");
    }
    assert_eq!(find("What is wrong with option A?\nA. cat\nB. dog"), None);
}

#[test]
fn answers_are_counted_by_their_option() {
    // Order 1 is A. dog, B. 12, C. cat.
    let orders = find(&list(&["cat", "dog", "12"])).unwrap();
    for notation in [Notation::Wide, Notation::Text] {
        let restore = |answer| orders.restore_answer(answer, 1, &notation.into());
        assert_eq!(["A", "(A)", "a", "A. dog", "Dog"].map(restore), ["B"; 5], "{notation:?}");
        assert_eq!(["C", "cat", "12", "fox", "D"].map(restore), ["A", "A", "C", "fox", "D"], "{notation:?}");
        assert_eq!(restore("I would go for C here"), "I would go for A here");
    }
    let grader = Grader::from(Notation::Wide);
    for both in ["A and C", "AC", "C, A"] {
        assert!(grader.same(&orders.restore_answer(both, 1, &grader), "A, B"), "{both}");
    }
}

#[test]
fn a_response_is_rewritten_only_if_its_answer_has_all_of_its_letters() {
    let orders = find(&list(&["cat", "dog", "owl"])).unwrap();
    assert_eq!(orders.restore_response("A dog barks. Answer: A", "A", 1).unwrap(), "A dog barks. Answer: B");
    for (response, answer) in [("Not B: A", "A"), ("Angle B is 40, so B", "B"), ("Vitamin C, so owl", "owl")] {
        assert_eq!(orders.restore_response(response, answer, 1), None);
        assert_eq!(orders.restore_response(response, answer, 0).unwrap(), response);
    }
}

#[test]
fn a_list_whose_end_is_in_doubt_is_not_rotated() {
    for question in [
        "Which?\nA. cat\nB. dog\nC. owl that\nhoots at night",
        "Which?\nA. cat    B. dog\nC. owl    D. fox",
        "Which?\nA. cat\nB. dog that\nBarks\nC. owl",
        "Which? (A) cat (B) dog. Both of them live on the farm.",
    ] {
        assert_eq!(find(question), None, "{question}");
    }
}

#[test]
fn every_order_gets_equally_many_responses() {
    let orders = find(&list(&["cat", "dog", "owl"])).unwrap();
    let share = |samples| Vec::from_iter(orders.share_samples(samples).into_iter().map(|(_, order)| order));
    assert_eq!(share(8), [0, 1, 2, 0, 1, 2]);
    assert_eq!(share(3), [0, 1, 2]);
    assert_eq!(share(2), [0, 1]);
}
