//! A run with replay, as release 1594bb59 left it when it was killed.

use crate::compatibility::released_folder::ReleasedFolder;
use crate::compatibility::{assert_preserved, leaves};
use quorum_tests::Cluster;
use serde_json::Value;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(180);

#[test]
fn it_resumes_with_its_stored_responses_to_the_weights_of_the_release() {
    let folder = ReleasedFolder::copy("1594bb59", "replay");
    folder.link_model("smolvlm", "model");
    folder.relocate("run/config.resolved.toml", "/tmp/replay-run");
    let report = Cluster::spawn(&folder.at("run"), &mut folder.command("resume run --progress plain")).finish(LIMIT);

    let expected: Value = serde_json::from_str(&folder.read("report.json")).unwrap();
    assert_eq!(report["weights_sha256"], expected["weights_sha256"].as_str().unwrap());
    assert_preserved(leaves(&expected).into_keys(), &Vec::from_iter(leaves(&report).into_keys()));
}
