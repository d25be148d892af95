//! Configured settings reach the leases, and a submitted group's own vote and rewards are not trusted.

use crate::fake;

use fake::coordinator::{Coordinator, end_state, history, inputs};
use fake::learner::Learner;
use fake::worker::Worker;
use quorum_coordinator::run::RunEnd;
use quorum_core::answer;
use quorum_core::group::Group;
use quorum_core::task::TaskKind;
use quorum_core::types::{Completion, Finish, Sampling};
use quorum_core::vote::{self, Outcome, VoteRule};
use quorum_proto::v1::SubmitOutcome;
use quorum_scheduler::Task;
use quorum_store::ledger::Browser;
use quorum_votes::check::{Checked, Wrong, reward_or_grade, validate};
use quorum_votes::inputs::RunInputs;
use quorum_votes::teacher_answer::TeacherAnswer;
use std::time::Duration;
use tonic::Code;

fn make_inputs(set: &[&str]) -> (tempfile::TempDir, RunInputs) {
    let dir = tempfile::tempdir().unwrap();
    let run_inputs = inputs(dir.path(), set);
    (dir, run_inputs)
}

/// Validates and rewards a group without any user program.
fn check(run_inputs: &RunInputs, task: Task, version: u64, group: Group) -> Result<Checked, Wrong> {
    let answers = validate(run_inputs, task, version, &group)?;
    reward_or_grade(run_inputs, task, group, answers)
}

#[test]
fn every_purpose_samples_as_configured() {
    let keys = ["rollout.temperature=0.6", "rollout.top_p=0.9", "rollout.top_k=7", "rollout.group_size=5"];
    let eval = ["eval.temperature=0.8", "eval.cool_temperature=0.2", "eval.samples=4"];
    let (_dir, m) = make_inputs(&[&keys[..], &eval[..]].concat());
    let plain = |temperature| Sampling { temperature, top_p: 1.0, top_k: 0, max_new_tokens: 6 };
    let train = Sampling { temperature: 0.6, top_p: 0.9, top_k: 7, max_new_tokens: 6 };
    assert_eq!(TaskKind::Train.sampling(&m.config), train);
    assert_eq!(TaskKind::EvalGreedy.sampling(&m.config), plain(0.0), "greedy");
    assert_eq!(TaskKind::EvalSampled.sampling(&m.config), plain(0.8));
    assert_eq!(TaskKind::EvalCool.sampling(&m.config), plain(0.2));
    assert_eq!(TaskKind::Train.samples(&m.config), [(0, 0), (1, 1), (2, 0), (3, 1), (4, 0)]);
    assert_eq!(TaskKind::EvalGreedy.samples(&m.config), [(0, 0)]);
    assert_eq!(TaskKind::EvalSampled.samples(&m.config), [(0, 0), (1, 0), (2, 0), (3, 0)]);
    let (_dir, m) = make_inputs(&["eval.max_new_tokens=40"]);
    let longest = |p: quorum_core::TaskKind| p.sampling(&m.config).max_new_tokens;
    assert_eq!([longest(TaskKind::Train), longest(TaskKind::EvalGreedy), longest(TaskKind::EvalCool)], [6, 40, 40]);
}

const FIRST: Task = Task { purpose: TaskKind::Train, step: 0, slot: 0 };

/// A group of three responses with these answers, voted on under `rule`; the first is truncated at the limit of six
/// tokens.
fn group(m: &RunInputs, answers: [&str; 3], rule: &VoteRule) -> Group {
    let completion = |(i, answer): (usize, &&str)| {
        let tokens = vec![5; if i == 0 { 6 } else { 2 }];
        Completion {
            sample: i as u32,
            view: i as u32 % 2,
            logprobs: vec![-0.5; tokens.len()],
            tokens,
            finish: if i == 0 { Finish::Length } else { Finish::Stop },
            text: if answer.is_empty() { "no idea".into() } else { format!("\\boxed{{{answer}}}") },
            judged: None,
            spans: Vec::new(),
            masked: Vec::new(),
        }
    };
    let completions: Vec<Completion> = answers.iter().enumerate().map(completion).collect();
    let voted = vote::answers(&completions, rule, TaskKind::Train.truncated(&m.config));
    let row = m.record(FIRST).unwrap().row;
    let vote = vote::vote(&voted, rule);
    Group { step: 0, slot: 0, prompt: row, version: 0, completions, vote, rewards: vec![9.0, 9.0, 9.0] }
}

fn outcome_and_rewards(set: &[&str], answers: [&str; 3]) -> (Outcome, Vec<f32>) {
    let (_dir, m) = make_inputs(set);
    let group = group(&m, answers, &m.config.vote);
    match check(&m, FIRST, 0, group).unwrap() {
        Checked::Train(group) => (group.vote.outcome, group.rewards),
        Checked::Eval(_) | Checked::Taught(..) => panic!("a training group"),
    }
}

#[test]
fn the_coordinator_rewards_by_its_own_vote() {
    assert_eq!(outcome_and_rewards(&[], ["4", "4", "5"]), (Outcome::Used, vec![1.0, 1.0, 0.0]));
    assert_eq!(
        outcome_and_rewards(&["rollout.reward=soft", "vote.band_low=0"], ["4", "4", "5"]).1,
        [2.0 / 3.0, 2.0 / 3.0, 1.0 / 3.0]
    );
    assert_eq!(outcome_and_rewards(&["vote.band_low=0.7"], ["4", "4", "5"]), (Outcome::BelowThreshold, vec![0.0; 3]));
    assert_eq!(outcome_and_rewards(&["vote.band_high=0.6", "vote.band_low=0"], ["4", "4", "5"]).0, Outcome::AboveBand);
    assert_eq!(outcome_and_rewards(&["vote.min_votes=3", "vote.band_low=0"], ["4", "4", ""]).0, Outcome::NoMajority);
    assert_eq!(
        outcome_and_rewards(&["vote.min_answered=0.8", "vote.band_low=0"], ["4", "4", ""]).0,
        Outcome::NoMajority
    );
    assert_eq!(
        outcome_and_rewards(&["vote.tie=first", "vote.band_low=0"], ["5", "4", ""]),
        (Outcome::Used, vec![0.0, 1.0, 0.0])
    );
    assert_eq!(outcome_and_rewards(&["vote.band_low=0"], ["5", "4", ""]).0, Outcome::Tie);
    let angles = |notation| outcome_and_rewards(&["vote.band_low=0", notation], ["60°", "60", "5"]).0;
    assert_eq!([angles("vote.notation=wide"), angles("vote.notation=common")], [Outcome::Used, Outcome::Tie]);
    let (_dir, m) = make_inputs(&["eval.questions=2", "vote.extract.phrase=true"]);
    assert_eq!(m.questions(), 2);
    assert_eq!(answer::extract("The answer is 7.", &m.config.vote.extract).as_deref(), Some("7"));
}

#[test]
fn a_teacher_is_asked_as_configured_and_sets_the_rewards() {
    let teacher = ["teacher.samples=4", "teacher.every=2", "teacher.temperature=0.4", "teacher.views=2"];
    let (_dir, m) =
        make_inputs(&[&teacher[..], &["teacher.view_strength=0.5", "view.rotate=8", "view.shift=0.04"]].concat());
    let plain = Sampling { temperature: 0.4, top_p: 1.0, top_k: 0, max_new_tokens: 6 };
    assert_eq!(TaskKind::Teach.sampling(&m.config), plain);
    assert_eq!(TaskKind::Teach.samples(&m.config), [(0, 0), (1, 1), (2, 0), (3, 1)]);
    let seen = TaskKind::Teach.augmentation(&m.config, 0);
    let own = TaskKind::Train.augmentation(&m.config, 0);
    assert_eq!((seen.rotate, seen.shift, own.rotate, own.shift), (4.0, 0.02, 8.0, 0.04));
    // The teacher gets each question of the upcoming steps once.
    for (version, questions) in m.questions_by_teacher() {
        let row = |kind, step, prompt_index| m.record(Task { purpose: kind, step, slot: prompt_index }).unwrap().row;
        let mut teacher_rows: Vec<u64> =
            (0..questions).map(|prompt_index| row(TaskKind::Teach, version, prompt_index)).collect();
        let mut trained: Vec<u64> = (version..version + 2)
            .flat_map(|step| (0..4).map(move |prompt_index| (step, prompt_index)))
            .map(|(t, s)| row(TaskKind::Train, t, s))
            .collect();
        teacher_rows.sort_unstable();
        trained.sort_unstable();
        trained.dedup();
        assert_eq!(teacher_rows, trained, "version {version}");
    }
    assert_eq!(m.questions_by_teacher().keys().copied().collect::<Vec<_>>(), [0, 2]);

    let row = m.record(FIRST).unwrap().row;
    let rewards = || match check(&m, FIRST, 0, group(&m, ["4", "4", "5"], &m.config.vote)).unwrap() {
        Checked::Train(group) => group.rewards,
        other => panic!("{other:?}"),
    };
    assert!(rewards().is_empty(), "no response is rewarded where the teacher said nothing");
    let teacher_answer = |answers: &[&str]| {
        TeacherAnswer::from_vote(vote::vote(
            &answers.iter().map(|a| Some((*a).to_owned())).collect::<Vec<_>>(),
            &m.config.vote,
        ))
    };
    m.teacher.add(0, row, teacher_answer(&["5", "5", "5", "4"]));
    assert_eq!(rewards(), [0.0, 0.0, 1.0]);
    m.teacher.add(0, row, teacher_answer(&["5", "5", "4", "4"]));
    assert!(rewards().is_empty(), "nor where it does not agree with itself");
}

#[test]
fn what_stands_for_the_teachers_majority_is_imitated() {
    let keys = [
        "objective.kind=imitation",
        "teacher.samples=3",
        "teacher.views=2",
        "vote.band_low=0.6",
        "view.count=2",
        "rollout.group_size=2",
    ];
    let (_dir, m) = make_inputs(&keys);
    let task = Task { purpose: TaskKind::Teach, ..FIRST };
    let row = m.record(task).unwrap().row;
    let answered = |m: &RunInputs, answers: [&str; 3]| {
        let group = Group { prompt: row, ..group(m, answers, &m.config.vote) };
        match check(m, task, 0, group).unwrap() {
            Checked::Taught(teacher_answer, _) => teacher_answer,
            other => panic!("{other:?}"),
        }
    };
    let prompt_index =
        (0..4).find(|&prompt_index| m.record(Task { slot: prompt_index, ..FIRST }).unwrap().row == row).unwrap();
    let imitated = || m.supervised_group(Task { slot: prompt_index, ..FIRST }).unwrap();
    assert!(imitated().completions.is_empty(), "the teacher said nothing yet");
    let teacher_answer = answered(&m, ["4", "5", "4"]);
    let response = teacher_answer.response.clone().unwrap();
    m.teacher.add(0, row, teacher_answer);
    let group = imitated();
    assert_eq!((&group.completions[0].text, &group.completions[0].tokens), (&response.text, &response.tokens));
    assert!(response.text.contains('4'), "{response:?}");
    assert!(group.rewards == [1.0], "{response:?}");
    m.teacher.add(0, row, answered(&m, ["4", "5", "6"]));
    assert!(imitated().rewards.is_empty(), "what the teacher does not agree on is not learned");
    let (_dir, grpo) = make_inputs(&["teacher.samples=3", "teacher.views=2"]);
    assert!(answered(&grpo, ["4", "4", "4"]).response.is_none(), "responses are kept for imitation alone");
}

#[test]
fn truncated_responses_are_rewarded_as_configured() {
    let of = |choice: &str| {
        outcome_and_rewards(&[&format!("rollout.truncated={choice}"), "vote.band_low=0"], ["4", "4", "4"])
    };
    assert_eq!(of("as_voted"), (Outcome::ZeroVariance, vec![1.0; 3]));
    assert_eq!(of("mask"), (Outcome::ZeroVariance, vec![1.0; 3]));
    assert_eq!(of("punish"), (Outcome::Used, vec![0.0, 1.0, 1.0]));
}

#[test]
fn a_vote_that_does_not_follow_from_the_texts_is_refused() {
    let (_dir, m) = make_inputs(&[]);
    let mut other = group(&m, ["4", "4", "5"], &m.config.vote);
    other.vote = vote::vote(&[Some("5".into()), None, None], &m.config.vote);
    assert!(check(&m, FIRST, 0, other).unwrap_err().to_string().contains("recount"));
}

#[test]
fn no_prompt_comes_twice_in_a_step() {
    // Ten questions, four a step: every other step straddles two epochs.
    for seed in 0..8 {
        let (_dir, m) = make_inputs(&[&format!("run.seed={seed}")]);
        for step in 0..5 {
            let row = |prompt_index| m.record(Task { step, slot: prompt_index, ..FIRST }).unwrap().row;
            let mut rows: Vec<u64> = (0..4).map(row).collect();
            rows.sort_unstable();
            rows.dedup();
            assert_eq!(rows.len(), 4, "seed {seed}, step {step}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_reward_program_ends_the_run_and_a_fixed_one_resumes_it() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    let start = |later: &str| {
        let first = "*'\"step\":1,'*) echo '{\"rewards\": [1, 0, 0.5]}'";
        let command = format!("while read -r l; do case \"$l\" in {first};; *) {later};; esac; done");
        let command = format!("rollout.reward_command={command:?}");
        Coordinator::start(path, &["eval.enabled=false", "run.steps=2", "rollout.reward=command", &command])
    };
    let c = start("echo 'out of judges' >&2; exit 1");
    let worker = tokio::spawn(Worker::join(&c.url, "w").await.unwrap().work(Duration::ZERO));
    let mut learner = Learner::join(&c.url, "learner", path).await.unwrap();
    learner.work(None).await.unwrap_err();
    let RunEnd::Failed(reason) = c.ended().await else { panic!("it goes on without rewards") };
    let expected = ["rollout.reward_command", "step 2", "out of judges", "--set"];
    assert!(expected.iter().all(|part| reason.contains(part)), "{reason}");
    assert_eq!(worker.await.unwrap().unwrap_err().code(), Code::Aborted, "its group is no worse for it");
    c.crash(path).await;
    assert_eq!(history(path).steps.len(), 1);

    let c = start("echo '{\"rewards\": [0, 0, 2]}'");
    let worker = tokio::spawn(Worker::join(&c.url, "w").await.unwrap().work(Duration::ZERO));
    let mut learner = Learner::join(&c.url, "learner", path).await.unwrap();
    assert!(learner.work(None).await.unwrap().accepted);
    assert_eq!(c.ended().await, RunEnd::Complete);
    assert_eq!(worker.await.unwrap().unwrap(), 4, "what was rewarded is not sampled again");
    let ledger = Browser::new(&path.join("run/ledger.db"));
    for (step, expected_rewards) in [(0, "[1.0,0.0,0.5]"), (1, "[0.0,0.0,2.0]")] {
        let groups = ledger.whole_groups(step).unwrap();
        assert_eq!(groups.len(), 4, "step {step}");
        assert!(groups.iter().all(|group| group.rewards == expected_rewards), "step {step}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_reads_the_answers_that_vote() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    let answers = r#"while read -r l; do echo '{"answers": ["red", null, "red"]}'; done"#;
    let command = format!("vote.extract_command={answers:?}");
    let c = Coordinator::start(path, &["eval.enabled=false", "run.steps=1", &command]);
    let worker = tokio::spawn(Worker::join(&c.url, "w").await.unwrap().work(Duration::ZERO));
    let mut learner = Learner::join(&c.url, "learner", path).await.unwrap();
    assert!(learner.work(None).await.unwrap().accepted);
    assert_eq!(c.ended().await, RunEnd::Complete);
    assert_eq!(worker.await.unwrap().unwrap(), 4);
    for group in Browser::new(&path.join("run/ledger.db")).whole_groups(0).unwrap() {
        let vote: vote::VoteRecord = serde_json::from_str(&group.vote).unwrap();
        assert_eq!(vote.answers(), [Some("red"), None, Some("red")]);
        assert_eq!(group.rewards, "[1.0,0.0,1.0]");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_keeps_its_lease_while_a_program_looks_at_it() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    let command = "while read -r l; do sleep 2; echo '{\"rewards\": [1, 0, 0.5]}'; done";
    let command = format!("rollout.reward_command={command:?}");
    let set = ["eval.enabled=false", "run.steps=1", "rollout.reward=command", &command];
    let set = [&set[..], &["cluster.lease_seconds=0.5", "cluster.heartbeat_seconds=5"]].concat();
    let c = Coordinator::start(path, &set);
    // The first prompts wait for the learner's start weights.
    let mut learner = Learner::join(&c.url, "learner", path).await.unwrap();
    let learning = tokio::spawn(async move { learner.work(None).await });
    let mut one = Worker::join(&c.url, "one").await.unwrap();
    let mut two = Worker::join(&c.url, "two").await.unwrap();
    let lease = one.lease(1, 5.0).await.unwrap().leases.remove(0);
    let group = one.group(&lease).await.unwrap();
    let held = lease.slot;
    let submitted = tokio::spawn(async move { one.submit(&lease, Some(group), "").await });
    tokio::time::sleep(Duration::from_secs(1)).await;
    let mut others = Vec::new();
    while let Some(lease) = two.lease(1, 0.1).await.unwrap().leases.pop() {
        others.push(lease.slot);
    }
    assert_eq!(others.len(), 3, "the lease of slot {held} has long been over: {others:?}");
    assert!(!others.contains(&held), "the lease of slot {held} has long been over: {others:?}");
    assert_eq!(submitted.await.unwrap().unwrap().outcome(), SubmitOutcome::Accepted);
    drop(two);
    let rest = Worker::join(&c.url, "three").await.unwrap().work(Duration::ZERO).await;
    assert!(rest.is_ok());
    assert!(learning.await.unwrap().unwrap().accepted);
}

#[test]
fn groups_without_rewards_are_followed_by_others_whoever_answers_and_whenever_it_crashes() {
    // Only unanimous groups pass the band, so most have no reward signal.
    let set = ["rollout.refill=2", "vote.band_low=0.9"];
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let run = |workers: u64, crash: bool| {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path();
        runtime.block_on(async {
            if crash {
                let c = Coordinator::start(path, &set);
                let mut learner = Learner::join(&c.url, "learner", path).await.unwrap();
                let training = tokio::spawn(async move { learner.work(None).await });
                let worker = tokio::spawn(Worker::join(&c.url, "w").await.unwrap().work(Duration::from_millis(30)));
                let further = async {
                    while !history(path).open_groups.iter().any(|(_, prompt_index)| *prompt_index >= 4) {
                        tokio::time::sleep(Duration::from_millis(2)).await;
                    }
                };
                tokio::time::timeout(Duration::from_secs(30), further).await.expect("no further prompt is answered");
                c.crash(path).await;
                let _ = (worker.await, training.await);
            }
            let c = Coordinator::start(path, &set);
            let mut all = Vec::new();
            for w in 0..workers {
                let worker = Worker::join(&c.url, &format!("w{w}")).await.unwrap();
                all.push(tokio::spawn(worker.work(Duration::from_millis(3 * w))));
            }
            let mut learner = Learner::join(&c.url, "learner", path).await.unwrap();
            assert!(learner.work(None).await.unwrap().accepted);
            assert_eq!(c.ended().await, RunEnd::Complete);
            for worker in all {
                worker.await.unwrap().unwrap();
            }
        });
        dir
    };
    let one = run(1, false);
    assert_eq!(end_state(run(3, false).path()), end_state(one.path()));
    assert_eq!(end_state(run(1, true).path()), end_state(one.path()));

    let ledger = Browser::new(&one.path().join("run/ledger.db"));
    let metrics = end_state(one.path()).metrics;
    let mut all = 0;
    for (step, line) in metrics.lines().enumerate() {
        let groups = ledger.whole_groups(step as u64).unwrap();
        let no_signal = groups[..4].iter().filter(|group| !group.rewards.contains('1')).count();
        assert_eq!(groups.len(), 4 + no_signal.min(2), "step {step}");
        let rows: std::collections::HashSet<u64> = groups.iter().map(|group| group.prompt).collect();
        assert_eq!(rows.len(), groups.len(), "no prompt comes twice in a step");
        let line: serde_json::Value = serde_json::from_str(line).unwrap();
        assert_eq!(line["groups_refilled"].as_f64(), Some((groups.len() - 4) as f64));
        all += groups.len() - 4;
    }
    assert!(all > 0, "every group has rewards");
}

#[test]
fn images_are_blanked_for_those_who_must_not_see() {
    let (_dir, m) = make_inputs(&["rollout.blind_share=1"]);
    let of = |kind| m.prompt(Task { purpose: kind, step: 0, slot: 0 }).unwrap();
    let seen = of(TaskKind::Train);
    let unseen = of(TaskKind::Blind);
    assert_eq!((&seen.text, seen.row, seen.images.len()), (&unseen.text, unseen.row, unseen.images.len()));
    assert_ne!(seen.images, unseen.images);
    assert!(m.blob(&unseen.images[0]).is_some(), "it can be fetched");
    assert_eq!(m.blind(), 4);
}
