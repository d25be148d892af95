//! `--voter` and `quorum label` with local models, files and earlier runs.

use super::{LIMIT, Project, ROWS, pseudo_labels, teacher_answers};
use itertools::Itertools;
use quorum_core::vote::VoteRecord;
use quorum_store::ledger::Browser;
use quorum_tests::{executable, stdout};
use serde_json::{Value, json};
use std::fs;
use std::process::Command;

pub const COLOURS: [&str; 3] = ["red", "green", "blue"];
const DATA: &str = "--data rows.jsonl --choices choices.txt";
const TRAIN: &str = "train --model model --data rows.jsonl --choices choices.txt --set run.epochs=1";

impl Project {
    /// `truth.csv`, whose answers are the images' colours.
    fn truth(&self) {
        let lines = (0..ROWS).rev().map(|i| format!("photos/{i}.png,{}.\n", COLOURS[i % 3].to_uppercase()));
        fs::write(self.at("truth.csv"), format!("File_Name,prediction\n{}", String::from_iter(lines))).unwrap();
    }

    pub fn column(&self, file: &str, name: &str) -> Vec<Value> {
        self.lines(file).into_iter().map(|mut row| row[name].take()).collect()
    }
}

pub fn colours() -> Vec<&'static str> {
    (0..ROWS).map(|i| COLOURS[i % 3]).collect()
}

#[test]
fn a_run_with_two_voters_that_is_killed_ends_with_the_same_weights() {
    let project = Project::new();
    let train = format!("{TRAIN} --voter siglip --voter other");
    let whole = project.train("whole", &train);
    let log = project.read("whole.log");
    for expected in ["recipe ensemble_replay expects", "siglip answered 24 of 24 rows", "in dispute", "weighed by"] {
        assert!(log.contains(expected), "{expected}: {log}");
    }
    fs::remove_dir_all(project.at("cache")).unwrap();
    // The start model, the other VLM, the contrastive model, and the run itself.
    for (part, kind) in
        [("voters/voter-1", "greedy"), ("voters/voter-3", "greedy"), ("voters/voter-2", "greedy"), ("", "pool")]
    {
        let run = project.start("killed", &format!("{train} --workers 2"));
        let reached =
            |dir: &std::path::Path| !teacher_answers(dir, "pool").is_empty() || answered(&dir.join(part), kind);
        run.wait_for(part, LIMIT, |dir| reached(dir).then_some(()));
        run.kill();
    }
    project.output_of("resume killed");
    assert_eq!(quorum_tests::report(&project.at("killed"))["weights_sha256"], whole);
    assert_eq!(teacher_answers(&project.at("killed"), "pool"), teacher_answers(&project.at("whole"), "pool"));
    assert!(!project.at("killed/voters").exists());
    project.refuses(&format!("{TRAIN} --voter siglip --continue --set run.dir=whole"), "different: --voter");

    // Every setting affects the weights, and no voter is queried again unless necessary.
    let again = format!("{train} --set teacher.run=whole");
    assert_eq!(project.train("again", &again), whole);
    assert!(!project.read("again.log").contains(" votes"));
    let weighted = format!("{again} --voter-weight siglip=1 --set pool.prior=0 --set pool.neighbours=0");
    let by_siglip = project.train("weight", &weighted);
    let own =
        teacher_answers(&project.at("whole"), "teach").into_values().map(|l| l.ballots[1].answer().map(str::to_owned));
    assert_eq!(pseudo_labels(&project.at("weight")), Vec::from_iter(own));
    for (name, set) in [("rank", "train.lora.projector_rank=0"), ("alpha", "train.lora.projector_alpha=7")] {
        assert_ne!(project.train(name, &format!("{weighted} --set {set}")), by_siglip, "{set}");
    }
    project.output_of(&format!("{again} --set teacher.caption={{}}? --answers-only --set run.dir=caption"));
    let ballots = |run: &str, voter: usize| {
        Vec::from_iter(teacher_answers(&project.at(run), "teach").into_values().map(|l| l.ballots[voter].clone()))
    };
    assert!(ballots("caption", 1) != ballots("whole", 1));
    assert!(ballots("caption", 2) == ballots("whole", 2));
    assert!(project.output_of("ledger whole rescore").contains("every reward matches"));
}

fn answered(run: &std::path::Path, kind: &str) -> bool {
    let history = quorum_store::ledger::Ledger::inspect(&run.join("ledger.db"));
    history.is_ok_and(|history| history.evals.iter().any(|row| row.purpose.contains(kind)))
}

#[test]
fn the_student_learns_a_trusted_files_labels_and_the_card_names_the_voters() {
    let project = Project::new();
    project.truth();
    let train = format!("{TRAIN} --voter truth.csv --voter-weight truth=0.9");
    project.train("run", &format!("{train} --set run.epochs=30 --set optim.learning_rate=2e-3"));
    assert_eq!(Vec::from_iter(pseudo_labels(&project.at("run")).into_iter().flatten()), colours());
    let changed = |share: &str| {
        !project
            .output_of(&format!("ledger run rescore --set teacher.weights=['truth={share}']"))
            .contains("\n0 rows would")
    };
    assert!(changed("0"));
    assert!(!changed("1"));
    project.output_of("export run --to trained --dtype f32");
    let card = project.read("trained/README.md");
    for expected in
        ["model-labelled by model, truth.csv", "| 0.90 (by hand) |", "they differ on", "projector_rank = 64"]
    {
        assert!(card.replace('\\', "").contains(expected), "{expected}: {card}");
    }
    assert!(!card.contains(project.0.path().to_str().unwrap()), "{card}");
    assert!(!card.contains("such as row"), "{card}");
    let refused = project.command("answer trained photos --to other.jsonl").output().unwrap();
    assert!(String::from_utf8_lossy(&refused.stderr).contains("give it as --model"), "{refused:?}");
    // The run's own checkpoint answers through the vision tower's cache, and its export gives the same answers.
    let entries = || fs::read_dir(project.at("cache/vision")).unwrap().count();
    let before = entries();
    project.output_of(&format!("answer run {DATA} --to run.jsonl"));
    assert_eq!(entries(), before);
    project.output_of(&format!("answer --model trained {DATA} --to trained.jsonl"));
    assert_eq!(project.column("run.jsonl", "answer"), colours());
    for (a, b) in
        project.column("run.jsonl", "probability").iter().zip_eq(project.column("trained.jsonl", "probability"))
    {
        assert!((a.as_f64().unwrap() - b.as_f64().unwrap()).abs() < 1e-3, "{a} against {b}");
    }
    project.output_of("report run --to report.html");
    assert!(project.read("report.html").contains(r#""source":"model-labelled by model, truth.csv""#));

    project.output_of(&format!("label {DATA} --voter run --to of-run.jsonl"));
    assert_eq!(project.column("of-run.jsonl", "label"), colours());

    project.train(
        "grpo",
        &format!("{train} --recipe mm_upt_lora --set data.tiles=false --set rollout.prompts_per_step=24"),
    );
    let groups = Browser::new(&project.at("grpo/ledger.db")).whole_groups(0).unwrap();
    assert_eq!(groups.len(), ROWS);
    for group in groups {
        let vote: VoteRecord = serde_json::from_str(&group.vote).unwrap();
        let right = |answer: Option<&str>| f32::from(answer == Some(COLOURS[group.prompt as usize % 3]));
        let rewards: Vec<f32> = serde_json::from_str(&group.rewards).unwrap();
        assert_eq!(rewards, Vec::from_iter(vote.answers().into_iter().map(right)));
    }
    assert_eq!(Vec::from_iter(pseudo_labels(&project.at("grpo")).into_iter().flatten()), colours());
}

#[test]
fn label_writes_every_row_in_every_format_and_its_files_vote_again() {
    let project = Project::new();
    project.truth();
    fs::write(project.at("5.png"), "no image").unwrap();
    let label = format!("label {DATA} --voter clip --voter truth.csv --voter-weight truth=0.8");
    let output = project.output_of(&format!("{label} --to out.jsonl --workers 2"));
    assert!(
        output.contains("wrote 24 rows to out.jsonl, model-labelled by clip, truth.csv")
            && output.contains("1 row got no label"),
        "{output}"
    );
    let rows = project.lines("out.jsonl");
    for (i, row) in rows.iter().enumerate().filter(|(i, _)| *i != 5) {
        assert_eq!(
            (&row["row"], &row["label"], &row["voter2_truth_csv"]),
            (&json!(i), &json!(COLOURS[i % 3]), &row["label"])
        );
        assert!(COLOURS.iter().any(|name| row["voter1_clip"] == *name), "{row}");
        assert!(row["confidence"].as_f64().unwrap() > 0.5, "{row}");
    }
    assert!(rows[5]["label"].is_null());
    assert!(rows[5]["error"].is_string());
    assert!(!project.at("out.jsonl.work").exists());
    for format in ["csv", "parquet"] {
        project.output_of(&format!("{label} --to out.{format}"));
        project.output_of(&format!(
            "label {DATA} --voter out.{format} --voter out.{format}#voter1_clip --to {format}.jsonl"
        ));
        assert_eq!(
            project.column(&format!("{format}.jsonl"), &format!("voter1_out_{format}")),
            project.column("out.jsonl", "label")
        );
        let clip = format!("voter2_out_{format}_voter1_clip");
        assert_eq!(project.column(&format!("{format}.jsonl"), &clip), project.column("out.jsonl", "voter1_clip"));
    }
    fs::write(
        project.at("shifted.jsonl"),
        String::from_iter((0..ROWS).map(|i| format!("{}\n", json!({"row": i, "label": COLOURS[i / 2 % 3]})))),
    )
    .unwrap();
    let output = project.output_of(&format!("label {DATA} --voter truth.csv --voter shifted.jsonl --to two.jsonl"));
    assert!(output.contains("cannot tell which voter to trust"), "{output}");
}

#[test]
fn without_a_list_a_contrastive_voter_chooses_among_what_the_others_propose() {
    let project = Project::new();
    project.truth();
    let output = project.output_of("label --data rows.jsonl --voter siglip --voter truth.csv --to open.jsonl");
    assert!(output.contains("siglip chooses among the 3 answers that the others proposed"), "{output}");
    fs::write(project.at("choices.txt"), "RED\nGREEN\nBLUE\n").unwrap();
    project.output_of(&format!("label {DATA} --voter siglip --to listed.jsonl"));
    assert_eq!(project.column("open.jsonl", "voter1_siglip"), project.column("listed.jsonl", "voter1_siglip"));
    project.train(
        "run",
        "train --model model --data rows.jsonl --voter truth.csv --voter-weight start=0 --set run.epochs=1",
    );
    for (teacher_answer, colour) in teacher_answers(&project.at("run"), "pool").values().zip_eq(colours()) {
        assert!(teacher_answer.is_trained_on(), "{teacher_answer:?}");
        assert!(teacher_answer.response.as_ref().unwrap().text.to_lowercase().contains(colour), "{teacher_answer:?}");
    }
}

#[test]
fn a_contrastive_voter_takes_each_rows_own_options_and_skips_a_row_with_one_that_is_too_long() {
    let project = Project::new();
    let options = [["kiwi", "fig"], ["plum", "yam"], ["pear", "a name that is far too long for this model"]];
    let row = |(i, options)| json!({"image": format!("{i}.png"), "question": "Which?", "choices": options});
    let rows = options.iter().enumerate().map(|one| format!("{}\n", row(one)));
    fs::write(project.at("own.jsonl"), String::from_iter(rows)).unwrap();
    let output = project.output_of("label --data own.jsonl --voter siglip --to out.jsonl");
    assert!(output.contains("answered 2 of 3 rows"), "{output}");
    assert_eq!(Vec::from_iter(project.column("out.jsonl", "label").iter().map(Value::is_string)), [true, true, false]);
}

#[test]
fn a_worker_and_a_learner_started_by_hand_serve_every_voter_and_then_the_run() {
    let project = Project::new();
    let train = format!("{TRAIN} --voter clip");
    let mut run = project.start("run", &format!("{train} --workers 0"));
    let endpoints = project.at("run/endpoints.json");
    let http = run.wait_for("an address", LIMIT, |_| serde_json::from_slice::<Value>(&fs::read(&endpoints).ok()?).ok());
    let page = quorum_tests::get(&format!("http://{}/metrics", http["http"].as_str().unwrap()));
    assert!(page.text().unwrap().contains("quorum_coordinator_"));
    let members = ["rollout-worker", "learner"].map(|name| {
        let mut member = Command::new(executable(name));
        member.arg("--coordinator-file").arg(&endpoints).args(["--join-seconds", "240"]);
        member.env("QUORUM_CACHE_DIR", project.at("cache"));
        std::thread::spawn(move || stdout(&mut member))
    });
    assert!(run.status(LIMIT).success(), "{}", run.log());
    members.into_iter().for_each(|member| drop(member.join().unwrap()));
    assert_eq!(quorum_tests::report(&project.at("run"))["weights_sha256"], project.train("local", &train));
}

#[test]
fn mistakes_are_named_before_anything_runs() {
    let project = Project::new();
    for (file, text) in [
        ("columns.csv", "image,guess\n0.png,red\n"),
        ("other.csv", "row,image,label\n0,x.png,red\n"),
        ("twice.csv", "image,label\n0.png,red\n0.png,blue\n"),
        ("unlisted.csv", "image,label\n0.png,mauve\n"),
        ("percent.csv", "image,label,confidence\n0.png,red,87\n"),
    ] {
        fs::write(project.at(file), text).unwrap();
    }
    for (flags, expected) in [
        ("", "at least one --voter"),
        ("--voter missing.csv", "no such file or directory"),
        ("--voter columns.csv", "only image, guess; name the one with the answers as FILE#COLUMN"),
        ("--voter other.csv", "about another image"),
        ("--voter twice.csv", "ambiguous"),
        ("--voter unlisted.csv", "`mauve` is none of the choices"),
        ("--voter percent.csv", "the probability `87`"),
        ("--voter clip --voter-weight siglip=1", "exactly one of clip"),
        ("--voter clip --model siglip", "give it as --voter"),
        ("--voter clip --set teacher.caption=a-caption-that-is-far-too-long-for-this-model-{}", "takes 1 to 40"),
        ("--voter http://example.invalid/v1#wise", "--insecure"),
    ] {
        project.refuses(&format!("label {DATA} --to out.csv {flags}"), expected);
        assert!(!project.at("out.csv").exists(), "{flags}");
        assert!(!project.at("out.csv.work").exists(), "{flags}");
    }
    project.refuses("label --data rows.jsonl --voter clip --to out.csv", "give --choices FILE");
    project.refuses(&format!("{TRAIN} --voter missing.csv --set run.dir=run"), "no such file or directory");
    assert!(!project.at("run").exists());
    project.refuses(&format!("answer --model model {DATA} --voter clip --to out.csv"), "does not use --voter");
}

#[test]
fn a_start_model_without_weight_need_not_answer() {
    let project = Project::new();
    project.truth();
    let train = "train --model model --data rows.jsonl --voter truth.csv --recipe lmsi --short-answers --set \
                 data.tiles=false --set rollout.max_new_tokens=1 --set run.steps=1";
    project.refuses(&format!("{train} --out refused"), "answered none of the rows");

    project.train("run", &format!("{train} --voter-weight start=0"));
    assert!(project.read("run.log").contains("model answered 0 of 24 rows"), "{}", project.read("run.log"));
    let labels = teacher_answers(&project.at("run"), "pool");
    assert!(!labels.is_empty());
    for (row, label) in labels {
        assert_eq!(label.answer().unwrap().to_lowercase(), COLOURS[row as usize % 3]);
    }
}
