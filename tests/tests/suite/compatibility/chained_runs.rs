//! A run whose settings a trial of release 555f7270 chose, and a run that goes on from it.

use crate::compatibility::released_folder::ReleasedFolder;
use quorum_tests::{Cluster, report, stdout};
use serde_json::json;
use std::fs;
use std::time::Duration;

const ORIGINAL: &str = "/tmp/chained-runs";
const LIMIT: Duration = Duration::from_secs(180);

fn copy_runs() -> ReleasedFolder {
    let folder = ReleasedFolder::copy_tiny_run("555f7270", "chained", ORIGINAL);
    folder.relocate("child/config.resolved.toml", ORIGINAL);
    folder
}

#[test]
fn both_resume_as_finished_and_the_child_keeps_the_settings_that_it_inherited() {
    let folder = copy_runs();
    let again = "train questions.parquet --model run/checkpoints/step-000002 --steps 2 --out child --continue";
    for (run, line) in [("run", "resume run"), ("child", "resume child"), ("child", again)] {
        let released = report(&folder.at(run));
        let resumed = Cluster::spawn(&folder.at(run), &mut folder.command(line)).finish(LIMIT);
        for key in ["weights_sha256", "config_digest", "choices"] {
            assert_eq!(resumed[key], released[key], "{line}: {key}");
        }
    }
    stdout(&mut folder.command("export child --to trained"));
    assert!(folder.read("trained/README.md").contains("| run | "));
}

#[test]
fn a_stored_loss_from_the_prompt_counts_although_it_lacks_its_rows() {
    let folder = copy_runs();
    stdout(&mut folder.command("export run --to trained"));
    assert!(folder.read("trained/README.md").contains("87.5 % with the bare question"));

    let effect = json!({"bare": 0.958, "prompted": 0.188, "gain": {"change": -0.771, "interval": [-0.856, -0.567]}});
    fs::write(folder.at("run/prompt.json"), format!("{effect}\n")).unwrap();
    let refusal = folder.command("export run --to ruined").output().unwrap().stderr;
    assert!(String::from_utf8(refusal).unwrap().contains("77.1 points lower than the start model's with the bare"));
}
