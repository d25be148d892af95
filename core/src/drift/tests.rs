use super::*;
use crate::health::Point;
use crate::vote::{VoteRecord, VoteRule, vote};

fn load(set: &str) -> RunConfig {
    let set = format!("model.path=m data.train=d run.steps=48 rollout.prompts_per_step=32 {set}");
    crate::config::load(None, &Vec::from_iter(set.split_whitespace().map(str::to_owned))).unwrap()
}

/// One character for each response; a dot has no answer.
fn vote_on(answers: &str) -> VoteRecord {
    vote(&Vec::from_iter(answers.chars().map(|c| (c != '.').then(|| c.to_string()))), &VoteRule::default())
}

/// A log with this many clear rows, and checks of (step, lost rows).
fn make_log(clear: u32, checks: &[(u64, u32)]) -> DriftLog {
    let mut log = DriftLog::default();
    for anchor in 0..2 * clear {
        log.add_start_vote(anchor, &vote_on(if anchor % 2 == 0 { "111111.2" } else { "11111112" }));
    }
    for &(step, lost) in checks {
        for index in 0..clear {
            log.add_greedy_answer(step, index, &vote_on(if index < lost { "2" } else { "1" }));
        }
    }
    log
}

fn assess(log: &DriftLog, saved: &[u64]) -> Drift {
    Drift::assess(&load(""), log, &Rollbacks::default(), saved).unwrap()
}

#[test]
fn only_clear_rows_are_asked_and_a_missing_answer_is_lost() {
    let mut log = make_log(20, &[]);
    assert_eq!(log.count_asked_rows(), 20);
    assert_eq!([0, 19, 20].map(|index| log.find_clear_anchor(index)), [Some(1), Some(39), None]);
    for (index, answer) in (0..).zip(["2", ".", ""].into_iter().chain(["1"; 17])) {
        assert_eq!(log.list_checks(), [], "the check is not finished");
        log.add_greedy_answer(5, index, &vote_on(answer));
    }
    assert_eq!(log.list_checks(), [DriftCheck { step: 5, compared: 19, lost: 2 }]);
}

#[test]
fn each_field_of_a_schema_is_an_answer() {
    let by_field = |a, b| {
        let absent = vote(&[Some("no".to_owned())], &VoteRule::default());
        let fields = [("a", vote_on(a)), ("b", vote_on(b)), ("tags: red", absent)];
        let fields = fields.map(|(name, vote)| (name.to_owned(), vote)).into();
        VoteRecord { fields, ..vote_on(a) }
    };
    let mut log = DriftLog::default();
    for anchor in 0..20 {
        log.add_start_vote(anchor, &by_field("11111111", if anchor < 5 { "22222222" } else { "22223333" }));
    }
    for index in 0..20 {
        log.add_greedy_answer(3, index, &by_field("1", "3"));
    }
    assert_eq!(log.list_checks(), [DriftCheck { step: 3, compared: 25, lost: 5 }]);
}

#[test]
fn a_loss_must_be_large_and_beyond_chance() {
    let judge = |clear, lost| assess(&make_log(clear, &[(48, lost)]), &[]).verdict;
    assert_eq!([judge(200, 39), judge(200, 40)], [DriftVerdict::NotDrifted, DriftVerdict::Drifted]);
    assert_eq!([judge(20, 5), judge(20, 6)], [DriftVerdict::CannotTell, DriftVerdict::Drifted]);
    let few = assess(&make_log(19, &[]), &[]);
    assert!(few.line.contains("cannot tell") && few.line.contains("only 19 of 38 rows"), "{}", few.line);
}

#[test]
fn the_advised_checkpoint_is_from_before_the_drift() {
    let log = make_log(100, &[(12, 2), (24, 7), (36, 8), (48, 60)]);
    assert_eq!([&[12, 24, 36, 48][..], &[20, 30], &[30, 48]].map(|saved| assess(&log, saved).good_step), [24, 20, 0]);

    let drift = assess(&log, &[24, 48]);
    assert!(drift.advise_with_command("my run".as_ref()).ends_with("quorum export 'my run' --step 24 --to DIR"));
    assert!(assess(&log, &[48]).advise_with_command("run".as_ref()).contains("use the start model"));
    let warns = |step| drift.find_drift_near(step).is_some();
    assert_eq!([24, 36, 40, 48, 50].map(warns), [false, false, true, true, true]);
}

#[test]
fn what_a_rollback_undid_is_neither_held_against_the_run_nor_advised() {
    let mut points = vec![Point::default(); 48];
    points[24].rollback_to = Some(10);
    let log = make_log(100, &[(12, 2), (24, 60), (36, 3)]);
    let drift = Drift::assess(&load(""), &log, &Rollbacks::from_points(&points), &[10, 20]).unwrap();
    assert_eq!(drift.verdict, DriftVerdict::NotDrifted);
    assert_eq!(drift.good_step, 10);
}

#[test]
fn the_schedule_grows_with_the_run_and_follows_its_checkpoints() {
    let plan = |set, train_rows| {
        let config = load(set);
        let schedule = DriftSchedule::from_config(&config, train_rows);
        (schedule.rows, Vec::from_iter((0..=config.run.steps).filter(|&version| schedule.checks(version))))
    };
    assert_eq!(plan("checkpoint.every=12", 2000), (192, vec![0, 12, 24, 36, 48]));
    assert_eq!(plan("", 100), (100, vec![0, 10, 20, 30, 40, 48]));
    assert_eq!(plan("run.steps=3", 2000), (64, vec![0, 2, 3]));
    assert_eq!(plan("run.steps=7 run.extended_from=[3]", 2000), (64, vec![0, 2, 4, 6, 7]));
    assert_eq!(plan("run.steps=1600", 9000).1.len(), 17);
    assert_eq!(plan("run.steps=1", 2000), (0, vec![]));
}

#[test]
fn only_runs_that_learn_from_themselves_are_checked() {
    let judge = |set| Drift::assess(&load(set), &make_log(100, &[(48, 90)]), &Rollbacks::default(), &[]);
    let own = ["", "rollout.reward=self_certainty", "teacher.samples=8", "objective.kind=imitation teacher.samples=8"];
    for set in own {
        assert!(judge(set).unwrap().has_drifted(), "{set}");
    }
    assert!(judge("sentinel.drift=false").unwrap().has_drifted(), "what was found still holds");
    let others = [
        "sentinel.drift=false",
        "rollout.reward=ground_truth",
        "rollout.reward=command rollout.reward_command=true",
        "objective.kind=sft",
        "teacher.samples=8 teacher.run=other",
    ];
    for set in others {
        assert_eq!(Drift::assess(&load(set), &make_log(0, &[]), &Rollbacks::default(), &[]), None, "{set}");
        assert_eq!(DriftSchedule::from_config(&load(set), 2000).rows, 0, "{set}");
    }
    for set in ["rollout.reward=judge", "run.steps=1"] {
        assert_eq!(judge(set).unwrap().verdict, DriftVerdict::CannotTell, "{set}");
    }
}

#[test]
fn half_of_the_start_votes_see_the_runs_views() {
    let list_views =
        |set| Vec::from_iter(crate::TaskKind::AnchorVote.samples(&load(set)).iter().map(|(_, view)| *view));
    assert_eq!(list_views(""), [0; 16]);
    assert_eq!(list_views("view.count=4"), [[0; 8], [1, 2, 3, 0, 1, 2, 3, 0]].concat());
    let teacher = "objective.kind=imitation teacher.samples=8 teacher.views=2 view.count=4";
    assert_eq!(list_views(teacher), [[0; 8], [1, 0, 1, 0, 1, 0, 1, 0]].concat());
}
