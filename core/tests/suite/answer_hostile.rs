//! Tests that deep, long and malformed answers are cheap to process and never panic. `answer_fuzz` covers random ones.

use proptest::prelude::*;
use quorum_core::answer::{
    ExtractRule, Notation, canonical, canonical_counted, canonical_in, equivalent, extract, most_steps,
};

#[test]
fn hostile_answers_are_bounded() {
    let started = std::time::Instant::now();
    let deep = |open: &str, close: &str, n: usize| format!("{}1{}", open.repeat(n), close.repeat(n));
    let mut evil: Vec<String> = vec![
        "9^9^9^9^9^9".into(),
        "1e999999999999999999999".into(),
        "1e-99999999999999999".into(),
        "((10^1000000)!)!".into(),
        "\\sqrt[1000]{2}".into(),
        "\\sqrt[999999999999]{2}".into(),
        "\\binom{999999999}{2}".into(),
        "\\frac".repeat(300),
        "\\sin".repeat(300) + "x",
        "\\text{".repeat(300),
        "-".repeat(500) + "1",
        "1".to_owned() + &"!".repeat(500),
        "1+".repeat(290) + "1",
        "1,".repeat(290) + "1",
        "=".repeat(500),
        "a=".repeat(250) + "1",
        "1<".repeat(250) + "x",
        "\\pm".repeat(250) + "1",
        "\\begin{pmatrix}".repeat(60),
        "&\\\\".repeat(300),
        "\u{0}\u{7f}\u{202e}\u{fffd}".into(),
        "9".repeat(1_000_000),
        "x".repeat(1_000_000),
        "\\boxed{".repeat(150_000),
        "²".repeat(500),
        "√".repeat(500),
        "1073741789!".into(),
        "\\sqrt{1073741789}".into(),
    ];
    for n in [10, 100, 500, 100_000] {
        for (open, close) in [
            ("(", ")"),
            ("{", "}"),
            ("[", "]"),
            ("\\{", "\\}"),
            ("|", "|"),
            ("\\sqrt{", "}"),
            ("\\frac{1}{", "}"),
            ("2^{", "}"),
            ("2^{x+", "}"),
            ("x^{x+", "}"),
            ("\\sin(x+", ")"),
            ("\\ln(x+", ")"),
            ("\\sqrt[4]{x+", "}"),
            ("(2^x)^{", "}"),
            ("e^{\\ln ", "}"),
            ("\\{x \\mid ", "\\}"),
            ("x=(", ")"),
            ("(1,", ",2)"),
            ("\\sum ", "!"),
            ("x<(", ")"),
            ("(0,1)\\cup(", ")"),
        ] {
            evil.push(deep(open, close, n));
        }
    }
    for s in &evil {
        for notation in [Notation::Common, Notation::Wide] {
            let (key, steps) = canonical_counted(s, notation);
            assert!(steps <= most_steps(s.len()), "{steps} steps for {} bytes", s.len());
            assert_eq!(key, canonical_in(s, notation));
            assert!(key.is_none_or(|k| k.as_str().len() < 10_000));
        }
        let _ = extract(s, &ExtractRule { phrase: true, last_number: true, whole: true });
    }
    // Generous: the whole list takes well under a second in an optimised build.
    assert!(started.elapsed().as_secs() < 60, "{:?}", started.elapsed());
}

#[test]
fn neither_length_nor_blanks_around_an_answer_decide_whether_it_is_one() {
    for (part, empty) in
        [("\\mathrm{", true), ("\\\\", true), ("€", true), ("\"", true), ("x", false), ("\\text{a", false)]
    {
        for n in [1, 1990 / part.len(), 2000 / part.len(), 2100 / part.len()] {
            let answer = part.repeat(n);
            let key = canonical(&answer);
            assert_eq!(key.is_none(), empty, "{n} times {part:?}: {key:?}");
            assert_eq!(key, canonical(&format!(" {answer}\n")), "{n} times {part:?}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4000))]

    #[test]
    fn arbitrary_text_does_no_harm(a in ".{0,60}") {
        let _ = canonical_in(&a, Notation::Wide);
        let _ = canonical(&a);
        let _ = extract(&a, &ExtractRule { phrase: true, last_number: true, whole: true });
    }

    #[test]
    fn rationals_are_exact(n in -9999i64..9999, d in 1i64..9999, k in 1i64..99) {
        // `10/1998` is read as a month, and `2017/18` as a season.
        let years = 1900..2100;
        prop_assume!(!((10..=12).contains(&n) && years.contains(&d)));
        prop_assume!(!(years.contains(&n) && d == (n + 1) % 100));
        let a = format!("{n}/{d}");
        let scaled = format!("\\frac{{{}}}{{{}}}", n * k, d * k);
        let sum = format!("({n}+{k})/{d} - \\frac{{{k}}}{{{d}}}");
        let near = format!("{}/{d}", n + 1);
        prop_assert!(equivalent(&a, &scaled));
        prop_assert!(equivalent(&a, &sum));
        prop_assert!(!equivalent(&a, &near));
    }
}
