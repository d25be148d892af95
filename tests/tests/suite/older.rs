//! Runs that older versions began go on.

use quorum_tests::{Cluster, coordinator, copy_dir, repository};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(120);

/// The run was killed while step 6 of 12 was sampled, and has a checkpoint of step 4.
#[test]
fn a_run_of_version_0_1_0_ends_alike_with_any_number_of_workers() {
    let scratch = tempfile::tempdir().expect("a scratch directory");
    let data = "assets/data/validation.parquet";
    let paths = ["model.path=assets/model".to_owned(), format!("data.train={data}"), format!("data.test={data}")];
    let [one, two] = ["1", "2"].map(|workers| {
        let dir = scratch.path().join(workers);
        copy_dir(&repository().join("tests/fixtures/run-0.1.0"), &dir);
        let mut command = coordinator(&["--workers", workers, "--progress", "plain", "--resume"]);
        command.arg(&dir).args(paths.iter().flat_map(|setting| ["--set", setting]));
        Cluster::spawn(&dir, &mut command).finish(LIMIT)
    });
    assert_eq!(one["steps"], 12);
    assert_eq!(one["weights_sha256"].as_str().unwrap(), two["weights_sha256"]);
}
