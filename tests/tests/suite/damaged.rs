//! Torn, bit-flipped, swapped and stale ledger and checkpoint files: a resumed run reports the damage, and either ends
//! bit-identically or stops.

use quorum_tests::{Cluster, coordinator, report, tiny};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(120);
const SETS: [&str; 2] = ["eval.enabled=false", "rollout.prompts_per_step=4"];

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-r").args([from, to]).status().unwrap().success());
}

fn extend(dir: &Path, steps: &str) -> Cluster {
    Cluster::spawn(dir, coordinator(&["extend", "--steps", steps, "--workers", "1"]).arg(dir))
}

/// Flips a bit in the middle, or wherever `text` stands.
fn flipped(mut bytes: Vec<u8>, text: &str) -> Vec<u8> {
    let offsets: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(text.as_bytes())).collect();
    for at in if offsets.is_empty() { vec![bytes.len() / 2] } else { offsets } {
        bytes[at] ^= 1;
    }
    bytes
}

#[test]
fn damage_is_said_and_never_leads_to_another_end() {
    let scratch = tempfile::tempdir().unwrap();
    let [run, older, foreign, whole] = ["run", "older", "foreign", "whole"].map(|name| scratch.path().join(name));
    Cluster::fresh(&foreign, 1, &tiny(&[SETS[0], SETS[1], "run.seed=8"])).finish(LIMIT);
    Cluster::fresh(&run, 1, &tiny(&[SETS[0], SETS[1], "run.steps=2"])).finish(LIMIT);
    copy(&run, &older);
    let digest = extend(&run, "4").finish(LIMIT)["weights_sha256"].as_str().unwrap().to_owned();
    let log_size = fs::metadata(run.join("ledger.db-wal")).map_or(0, |log| log.len());
    assert_eq!(log_size, 0, "a write-ahead log would hide the damage to ledger.db");
    copy(&run, &whole);
    let expected = extend(&whole, "5").finish(LIMIT)["weights_sha256"].clone();

    let of_checkpoint = ["model.safetensors", "optimizer.safetensors", "state.json", "MANIFEST.json"]
        .map(|f| format!("checkpoints/step-000004/{f}"));
    for (n, file) in of_checkpoint.iter().map(String::as_str).chain(["ledger.db"]).enumerate() {
        let bytes = fs::read(run.join(file)).unwrap();
        let damages = [
            ("torn", bytes[..bytes.len() / 2].to_vec()),
            ("flipped", flipped(bytes, &digest)),
            ("swapped", fs::read(foreign.join(file)).unwrap()),
            ("older", fs::read(older.join(file.replace("000004", "000002"))).unwrap()),
        ];
        for (kind, damaged) in damages {
            let dir = scratch.path().join(format!("{kind}-{n}"));
            copy(&run, &dir);
            fs::write(dir.join(file), damaged).unwrap();
            let mut cluster = extend(&dir, "5");
            let went_on = cluster.status(LIMIT).success();
            let logs = cluster.log() + &fs::read_to_string(dir.join("logs/learner-0.log")).unwrap();
            let found = ["damaged", "is older than", "another configuration"].iter().any(|word| logs.contains(word));
            assert!(found, "{kind} {file}:\n{logs}");
            assert!(went_on == (file != "ledger.db"), "{kind} {file}:\n{logs}");
            match went_on {
                true => assert_eq!(report(&dir)["weights_sha256"], expected, "{kind} {file}"),
                false => assert!(dir.join(&of_checkpoint[0]).exists(), "{kind} {file}: a checkpoint is lost"),
            }
            fs::remove_dir_all(dir).unwrap();
        }
    }
}

#[test]
fn an_image_that_changes_during_a_run_stops_it_and_nothing_is_lost() {
    let scratch = tempfile::tempdir().unwrap();
    let [photos, dir, undisturbed] = ["photos", "run", "undisturbed"].map(|name| scratch.path().join(name));
    fs::create_dir(&photos).unwrap();
    let draw =
        |i: u8, grey: u8| image::GrayImage::from_pixel(56, 56, [grey].into()).save(photos.join(format!("{i}.png")));
    (0..4).for_each(|i| draw(i, i).unwrap());
    let train = format!("data.train={}", photos.display());
    let sets = [SETS[0], SETS[1], "run.steps=1", "data.template=Which digit is larger?", &train];
    let expected = Cluster::fresh(&undisturbed, 1, &sets).finish(LIMIT);

    let mut waiting = Cluster::fresh(&dir, 0, &sets);
    let endpoints = dir.join("endpoints.json");
    waiting.wait_for("its address", LIMIT, |_| endpoints.exists().then_some(()));
    draw(2, 200).unwrap();
    let members = ["learner", "rollout-worker"].map(|name| {
        let mut member = Command::new(quorum_tests::executable(name));
        Cluster::spawn(&scratch.path().join(name), member.arg("--coordinator-file").arg(&endpoints))
    });
    assert!(!waiting.status(LIMIT).success(), "{}", waiting.log());
    assert!(waiting.log().contains("2.png has changed"), "{}", waiting.log());
    drop(members);
    draw(2, 2).unwrap();
    assert_eq!(Cluster::resume(&dir, 1).finish(LIMIT)["weights_sha256"], expected["weights_sha256"]);
}
