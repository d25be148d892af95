//! A short search and a thin sweep; `.ci/long simulation` does more of both.

use std::process::Command;

fn simulate(line: &str) -> String {
    let run = Command::new(env!("CARGO_BIN_EXE_simulate")).args(line.split(' ')).output().expect("simulate starts");
    assert!(run.status.success(), "{}", String::from_utf8_lossy(&run.stderr));
    String::from_utf8_lossy(&run.stdout).into_owned()
}

#[test]
fn no_fault_breaks_a_promise() {
    assert!(simulate("search --seeds 30").starts_with("30 runs"));
}

#[test]
fn a_kill_at_a_write_breaks_none() {
    assert!(simulate("sweep 1 --every 29").contains("no violation"));
}

#[test]
fn a_run_that_is_suspended_on_a_full_disk_continues() {
    // This seed suspends the coordinator for two hours, just after its disk has filled up.
    assert!(simulate("search --from 1798930211 --seeds 1").contains("no violation"));
}

#[test]
fn a_seed_goes_the_same_way_each_time() {
    let stats = || (0..2).map(|seed| simulate(&format!("seed {seed}"))).collect::<Vec<_>>();
    let first = stats();
    assert_eq!(first, stats());
    assert_ne!(first[0], first[1]);
}
