use super::super::auto::Hardware;
use super::super::auto::tests::{EIGHT_H100, RTX_4090, choose_for};
use super::*;
use crate::prepare::RunRequest;
use crate::prepare::decisions::list_settings;

const LAPTOP: Place = Place::Cpu { has_own_engine: true };
const CLEAR: VoteTrial =
    VoteTrial { rows: 16, clear: 9, cut_off: 0, rows_with_views: 16, changed_by_sampling: 1, changed_by_views: 1 };

fn make_request(set: &[&str]) -> RunRequest {
    RunRequest { set: to_strings(&[&["model.path=m", "data.train=d"], set].concat()), ..RunRequest::default() }
}

fn make_situation(set: &[&str], place: Place, parameters: u64) -> Situation {
    let request = make_request(set);
    Situation {
        scope: Scope::find(&request),
        config: config::load(None, &request.set).unwrap(),
        given: config::list_given_keys(None, &request.set),
        place,
        survey: Survey { parameters, has_images: true, ..Survey::default() },
    }
}

fn answer(suffix: &str, boxed: f64, words: f64, agreement: f64) -> Answering {
    let beside_bare = BesideBare { shortened: if suffix.is_empty() { 0 } else { 6 }, kept: 1, overturned: 1 };
    let most_tokens = 2 * words as u64;
    Answering { suffix: suffix.into(), boxed, words, agreement, most_tokens, beside_bare, ..Answering::default() }
}

fn find_reasoning() -> TrialFindings {
    let instructions = vec![answer("", 0.3, 90.0, 0.5), answer(REASONING, 0.9, 200.0, 0.5)];
    TrialFindings { instructions, vote: Some(CLEAR), ..TrialFindings::default() }
}

/// As on charts, where long sentences agree most.
fn find_short_answers() -> TrialFindings {
    let instructions = vec![
        answer("", 0.0, 7.8, 0.22),
        answer(REASONING, 0.1, 1.0, 0.9),
        answer("Briefly.", 0.0, 6.2, 0.37),
        answer("One word.", 0.0, 2.2, 0.20),
        answer("A phrase.", 0.0, 2.5, 0.21),
    ];
    TrialFindings { instructions, vote: Some(CLEAR), ..TrialFindings::default() }
}

fn settle(situation: &Situation, findings: &TrialFindings) -> RunConfig {
    config::apply_settings(&situation.config, &list_settings(&choose(situation, findings))).unwrap()
}

#[test]
fn the_machine_and_the_models_size_choose_the_method_and_its_rate() {
    const PAPER: f32 = 1e-6;
    let place_on = |model, hardware: Hardware| Place::Gpus {
        holds_full_training: choose_for(model, &[], hardware).shortfall.is_none(),
    };
    // The rates of a model that reasons: on a laptop, a 4090 and eight H100s.
    for (model, parameters, rates) in [
        ("256M", 256_484_928, [2e-4, PAPER, PAPER]),
        ("3B", 3_754_000_000, [1e-5, 1e-5, PAPER]),
        ("7B", 8_292_000_000, [1e-5, 1e-5, PAPER]),
    ] {
        let places = [LAPTOP, place_on(model, RTX_4090), place_on(model, EIGHT_H100)];
        for (place, rate) in places.into_iter().zip(rates) {
            let situation = make_situation(&[], place, parameters);
            let long = settle(&situation, &find_reasoning());
            let (rank, epochs) = if rate == PAPER { (0, 15.0) } else { (8, 1.0) };
            let chosen = (long.optim.learning_rate, long.train.lora.rank, long.run.epochs);
            assert_eq!(chosen, (rate, rank, epochs), "{model} {place:?}");
            assert_eq!((long.teacher.samples, long.rollout.max_new_tokens), (0, 2048));
            assert_eq!(long.model.int8, place == LAPTOP);

            let short = settle(&situation, &find_short_answers());
            assert_eq!((short.optim.learning_rate, short.train.lora.rank, short.run.epochs), (rates[0], 8, 1.0));
            assert_eq!((short.teacher.samples, short.rollout.max_new_tokens), (16, 256));
            assert_eq!(short.eval_tokens(), 1024);
        }
    }
}

#[test]
fn the_rate_of_a_recipe_follows_the_models_size_too() {
    for (parameters, rate) in [(1_200_000, 2e-4), (507_000_000, 9e-5), (3_000_000_000, 1e-5), (0, 1e-5)] {
        let situation = make_situation(&["recipe=mm_upt_lora"], LAPTOP, parameters);
        assert_eq!(settle(&situation, &TrialFindings::default()).optim.learning_rate, rate);
    }
    let large = make_situation(&["recipe=mm_upt_lora"], LAPTOP, 4_000_000_000);
    assert!(choose(&large, &TrialFindings::default())[0].reason.contains("untested"));
}

#[test]
fn the_most_agreed_of_the_shortest_instructions_wins_unless_the_model_boxes() {
    let situation = make_situation(&[], LAPTOP, 1);
    let short = settle(&situation, &find_short_answers());
    assert_eq!((short.data.suffix.as_str(), short.vote.extract.whole), ("A phrase.", true));
    let long = settle(&situation, &find_reasoning());
    assert_eq!((long.data.suffix.as_str(), long.vote.extract.whole), (REASONING, false));

    let instructions = vec![answer("", 1.0, 12.0, 0.5), answer(REASONING, 0.7, 12.0, 0.5)];
    let confused = settle(&situation, &TrialFindings { instructions, ..TrialFindings::default() });
    assert_eq!((confused.data.suffix.as_str(), confused.vote.extract.whole), ("", false));
}

#[test]
fn the_bare_question_stays_without_clear_evidence() {
    let situation = make_situation(&[], LAPTOP, 1);
    for ([shortened, kept, overturned], suffix) in [
        ([0, 1, 7], ""),
        ([1, 7, 0], ""),
        ([3, 3, 2], ""),
        ([6, 0, 2], ""),
        ([7, 0, 1], "A phrase."),
        ([2, 30, 10], ""),
        ([2, 11, 3], "A phrase."),
        ([3, 12, 1], "A phrase."),
    ] {
        let mut findings = find_short_answers();
        for answering in &mut findings.instructions[1..] {
            answering.beside_bare = BesideBare { shortened, kept, overturned };
        }
        assert_eq!(settle(&situation, &findings).data.suffix, suffix, "{shortened} {kept} {overturned}");
    }
}

#[test]
fn a_model_that_boxes_at_times_gets_no_brief_instruction() {
    for (boxing, suffix) in [(0, ""), (1, "A phrase."), (2, ""), (4, "")] {
        let mut findings = find_short_answers();
        findings.instructions[boxing].boxed = 0.125;
        assert_eq!(settle(&make_situation(&[], LAPTOP, 1), &findings).data.suffix, suffix, "{boxing}");
    }
}

#[test]
fn labels_overrule_the_form_only_if_they_are_clear() {
    for (right, suffix) in [([1, 0, 8, 3, 3], "Briefly."), ([1, 0, 5, 3, 3], "A phrase."), ([4, 0, 5, 3, 3], "")] {
        let mut findings = find_short_answers();
        for (answering, right) in findings.instructions.iter_mut().zip(right) {
            answering.grades = (0..8).map(|row| row < right).collect();
        }
        let situation = make_situation(&["rollout.reward=ground_truth"], LAPTOP, 1);
        assert_eq!(settle(&situation, &findings).data.suffix, suffix, "{right:?}");
    }
}

#[test]
fn the_limit_of_tokens_lies_far_above_the_longest_response() {
    for (longest, set, limits) in [
        (100, &[][..], [400, 1024]),
        (384, &[], [1536, 1536]),
        (600, &[], [2048, 2048]),
        (100, &["rollout.max_new_tokens=500"], [500, 1024]),
        (100, &["rollout.max_new_tokens=500", "eval.max_new_tokens=0"], [500, 500]),
    ] {
        let instructions = vec![Answering { most_tokens: longest, ..answer("", 0.0, 5.0, 0.0) }];
        let config = settle(&make_situation(set, LAPTOP, 1), &TrialFindings { instructions, ..Default::default() });
        assert_eq!([config.rollout.max_new_tokens, config.eval_tokens()], limits);
    }
}

#[test]
fn explicit_settings_win() {
    let set = ["data.suffix=Mine", "run.steps=3", "optim.learning_rate=1e-3", "train.lora.rank=4", "model.int8=false"];
    let findings = TrialFindings { instructions: vec![answer("Mine", 0.0, 2.0, 0.0)], ..TrialFindings::default() };
    let config = settle(&make_situation(&set, LAPTOP, 300_000_000), &findings);
    assert_eq!((config.data.suffix.as_str(), config.run.steps, config.run.epochs), ("Mine", 3, 0.0));
    assert_eq!((config.optim.learning_rate, config.train.lora.rank, config.model.int8), (1e-3, 4, false));
    assert!(config.vote.extract.whole);

    let full = settle(&make_situation(&["train.lora.rank=0"], LAPTOP, 300_000_000), &find_reasoning());
    assert_eq!(full.optim.learning_rate, 1e-6);
}

#[test]
fn images_shrink_only_while_the_answers_stay() {
    let [one, four, all] = ImageSize::LADDERS[0];
    let compare = |smaller, larger, with_smaller: f64| {
        let change = 0.8 - with_smaller;
        let loss = quorum_votes::evaluate::Gain { change, interval: [change - 0.04, change + 0.04] };
        SizeComparison { smaller, larger, rows: 32, changed: 8, with_own: 0.8, loss }
    };
    for (sizes, expected) in [
        (vec![compare(one, four, 0.75)], (false, 0)),
        (vec![SizeComparison { with_own: 0.1, ..compare(one, four, 0.72) }], (true, 4)),
        (vec![compare(one, four, 0.5), compare(four, all, 0.8)], (true, 4)),
        (vec![compare(one, four, 0.5), compare(four, all, 0.6)], (true, 0)),
    ] {
        let data = settle(&make_situation(&[], LAPTOP, 1), &TrialFindings { sizes, ..find_short_answers() }).data;
        assert_eq!((data.tiles, data.max_tiles), expected);
    }
}

#[test]
fn views_vote_where_they_change_the_vote_and_no_clear_answers_decline() {
    let situation = make_situation(&[], LAPTOP, 300_000_000);
    let with_vote = |vote| TrialFindings { vote: Some(vote), ..find_short_answers() };
    assert_eq!(settle(&situation, &with_vote(CLEAR)).teacher.views, 1);
    assert_eq!(settle(&situation, &with_vote(VoteTrial { changed_by_views: 3, ..CLEAR })).teacher.views, 4);
    for (clear, declines) in [(1, true), (2, false)] {
        let decisions = choose(&situation, &with_vote(VoteTrial { clear, ..CLEAR }));
        assert_eq!(decisions.iter().any(|decision| decision.topic == Topic::Declined), declines);
    }
    let decisions = choose(&situation, &with_vote(VoteTrial { clear: 0, cut_off: 15, ..CLEAR }));
    assert!(decisions.iter().any(|decision| decision.reason.contains("raise rollout.max_new_tokens")));
}

#[test]
fn options_are_rotated_except_in_somebody_elses_method() {
    for (set, expected) in [
        (&[][..], (true, 12)),
        (&["recipe=mm_upt_lora"], (true, 12)),
        (&["rollout.group_size=10"], (true, 10)),
        (&["view.rotate_options=false"], (false, 10)),
        (&["recipe=mm_upt"], (false, 10)),
        (&["recipe=scrl", "rollout.group_size=10", "rollout.train_size=0"], (false, 10)),
        (&["worker.rollout.n=10"], (false, 10)),
    ] {
        let mut situation = make_situation(set, LAPTOP, 1);
        situation.survey.has_options = true;
        let config = settle(&situation, &TrialFindings::default());
        assert_eq!((config.view.rotate_options, config.rollout.group_size), expected, "{set:?}");
    }
}
