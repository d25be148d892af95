//! Rare forms of answers, and both sides of every limit on them.

use quorum_core::answer::{ExtractRule, Notation, canonical, canonical_counted, equivalent, extract, most_steps};
use std::fmt::Write;

fn key(answer: &str) -> String {
    canonical(answer).unwrap().into_string()
}

fn is_text(key: &str) -> bool {
    key.starts_with("t:") || key.starts_with("t#")
}

#[test]
fn rare_forms_are_what_a_reader_makes_of_them_and_their_work_stays() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures/answers/edges.txt");
    let table = std::fs::read_to_string(path).unwrap();
    let mut wrong = String::new();
    let mut work = String::new();
    for line in table.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (claim, notation) = line.strip_prefix("common: ").map_or((line, Notation::Wide), |c| (c, Notation::Common));
        let mut key = |answer: &str| {
            let (key, steps) = canonical_counted(answer, notation);
            let key = key.unwrap().into_string();
            writeln!(work, "{answer} → {key} in {steps}").unwrap();
            key
        };
        let (sign, (a, b)) = [" ≡ ", " ≢ ", " → "].iter().find_map(|s| Some((s.trim(), claim.split_once(s)?))).unwrap();
        let a = key(a);
        let holds = match (sign, b) {
            ("→", "text") => is_text(&a),
            ("→", _) => a == b,
            _ => (a == key(b)) == (sign == "≡"),
        };
        if !holds {
            writeln!(wrong, "{line}    (the first is {a})").unwrap();
        }
    }
    assert!(wrong.is_empty(), "\n{wrong}");
    crate::snapshot::frozen("edges", &work);
}

#[test]
fn up_to_each_limit_an_answer_is_read_and_beyond_it_is_text() {
    fn nested(open: &str, inner: &str, close: &str, n: usize) -> String {
        format!("{}{inner}{}", open.repeat(n), close.repeat(n))
    }
    fn points(n: usize) -> String {
        (0..n).map(|i| i.to_string()).collect::<Vec<_>>().join(", ")
    }
    type Answer = fn(usize) -> String;
    let limits: [(usize, Answer); 16] = [
        (2000, |bytes| format!("1+{}1", " ".repeat(bytes - 3))),
        (600, |tokens| format!("{}{}", "1".repeat(tokens % 2), "+1".repeat(tokens / 2))),
        (18, |digits| format!("1e{}", "1".repeat(digits))),
        (45, |signs| format!("{}x", "-".repeat(signs))),
        (60, |digits| format!("0.\\overline{{{}}}", "3".repeat(digits))),
        (60, |decimals| format!("0.{}\\overline{{3}}", "1".repeat(decimals))),
        (60, |decimals| format!("0.{}\\ldots", "3".repeat(decimals))),
        (13, |groups| format!("1{}", ".234".repeat(groups))),
        (13, |groups| format!("1{}", " 234".repeat(groups))),
        (20, |groups| format!("1{}", "{,}234".repeat(groups))),
        (80, |bytes| format!("twenty{}one", "-".repeat(bytes - 9))),
        (10, |n| format!("\\{{{}\\}}\\cap\\{{1, 2, 3, 4\\}}", points(n))),
        (5, |depth| nested("(", "(0,1)", ")", depth) + "\\cup(2,3)"),
        (5, |depth| nested("(", "(0,3)", ")", depth) + "\\setminus(1,2)"),
        (5, |depth| "(0,3)\\setminus".to_owned() + &nested("(", "(1,2)", ")", depth)),
        (3, |depth| format!("(2,3)\\cup\\{{x|x\\in{}\\}}", nested("(", "(0,1)", ")", depth))),
    ];
    for (most, answer) in limits {
        let read = [most, most + 1, most + 2].map(|n| !is_text(&key(&answer(n))));
        assert_eq!(read, [true, false, false], "{}", answer(most));
    }
    assert_eq!([11, 12].map(|depth| key(&nested("(1,", "2", ")", depth)).contains("t:")), [false, true]);
    let lakhs = |pairs| format!("1{},456", ",23".repeat(pairs));
    assert_eq!([10, 11].map(|pairs| equivalent(&lakhs(pairs), &lakhs(pairs).replace(',', ""))), [true, false]);
}

#[test]
fn what_is_too_long_or_too_costly_is_compared_as_text() {
    assert!(equivalent(&"Ab ".repeat(1000), &"aB  ".repeat(1000)));
    assert!(!equivalent(&"ab ".repeat(1000), &"ac ".repeat(1000)));
    assert_eq!(canonical(&"\\quad ".repeat(1000)), None, "nothing shows, though the first 2,000 bytes end in \\q");
    assert_eq!([0, 10].map(most_steps), [3001, 3601]);
    let costly = format!("(1,x{}>0)", "+2e3!".repeat(40));
    let (key, steps) = canonical_counted(&costly, Notation::Wide);
    assert_eq!((is_text(key.unwrap().as_str()), steps), (true, most_steps(costly.len())));
    assert_eq!(canonical_counted("-123", Notation::Wide).1, 0, "plain integers take no step");
}

#[test]
fn a_root_whose_images_are_those_of_its_opposite_is_told_from_it() {
    for k in (250..314).step_by(3).map(|n| f64::from(n) / 100.0) {
        assert!(!equivalent(&format!(r"\sqrt{{(\pi-{k})^2+0}}+\pi"), &k.to_string()), "{k}");
    }
}

#[test]
fn boxes_are_one_answer_where_they_stand_like_a_list() {
    let found = |text: &str| extract(text, &ExtractRule::default()).unwrap();
    assert_eq!(found(r"\boxed{1}, x=\boxed{2}"), "1, 2");
    assert_eq!(found(r"\boxed{1} \boxed{2}"), "2");
    assert_eq!(found(r"\boxed{1}, \boxed{2}\boxed{3}"), "3");
    assert_eq!(found(r"\boxed{1}, x=\fbox{\boxed{2}}"), "2");
    assert_eq!(found(r"\boxed{1}, \fbox{x=\boxed{2}}"), "1, 2");
    let apart = |bytes: usize| found(&format!(r"\boxed{{1}},{}\boxed{{2}}", " ".repeat(bytes - 1)));
    assert_eq!([40, 41].map(apart), ["1, 2", "2"]);
    let many: String = (0..13).map(|i| format!(r"\boxed{{{i}}}, ")).collect();
    assert_eq!(found(&many), "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12");
}

#[test]
fn announced_answers_and_last_numbers_end_where_a_reader_ends_them() {
    let rule = ExtractRule { phrase: true, last_number: true, whole: false };
    for (text, answer) in [
        (r"\boxed{1}answer: 2", "1"),
        ("The answer is, as said, 5", ", as said, 5"),
        ("The answer is B. Paris", "B. Paris"),
        ("The answer is B. New York", "B. New York"),
        ("The answer is B. Note that it is large", "B"),
        ("The answer is 5. Done", "5"),
        ("The answer is AB. Done", "AB"),
        (r"7 then \alpha_12", "7"),
        ("7 m^{-1}2", "7"),
        ("7 m^{2}3", "7"),
        ("7 m^-1", "7"),
        (r"It covers 25\pi.", r"25\pi"),
        (r"It turns by 3 \pi/4", r"3 \pi/4"),
        ("It covers 9π cm", "9π"),
        ("It leaves at 4:35:10 today", "4:35:10"),
        ("Step 2: 35", "35"),
        ("So 12: done", "12"),
        ("7 m^{-1}-3", "3"),
        ("x_1.5", ".5"),
        ("123,456", "123,456"),
        ("1234,567", "567"),
        ("12345,678", "678"),
        ("12 each", "12"),
        ("12each", "12"),
        ("it is 2 11/120", "2 11/120"),
        ("it is 2 1/2", "2 1/2"),
        ("it is 2 /3", "3"),
        ("it is 2 1 3", "3"),
        ("it is 2 1/x", "1"),
        ("it is 2^x", "2"),
        ("it is 2^{3x}", "3"),
        ("it is 1/100", "1/100"),
        (r"5\sqrt{2x}", "2"),
        (r"5\sqrt x", "5"),
    ] {
        assert_eq!(extract(text, &rule).as_deref(), Some(answer), "{text}");
    }
}
