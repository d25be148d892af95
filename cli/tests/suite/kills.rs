//! Kills workers, learner and coordinator at random moments in whole runs, synchronous and asynchronous, over real
//! tonic with fake arithmetic. `KILLS=400 cargo test --workspace --test suite kills::` kills more often; `SEED=7` picks
//! other moments.

use crate::fake;

use fake::coordinator::{Coordinator, history};
use fake::learner::Learner;
use fake::worker::Worker;
use quorum_coordinator::run::RunEnd;
use quorum_core::seed::Stream;
use quorum_store::ledger::EvalRow;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::task::JoinHandle;

const STEPS: u64 = 12;
/// Longest time between two kills, milliseconds.
const PAUSE: u64 = 60;

fn given(name: &str, otherwise: u64) -> u64 {
    std::env::var(name).map_or(otherwise, |text| text.parse().unwrap())
}

/// Joins again whenever it loses its session, as the real processes do.
fn worker(url: String, id: String) -> JoinHandle<()> {
    tokio::spawn(async move {
        loop {
            if let Ok(worker) = Worker::join(&url, &id).await
                && worker.work(Duration::from_micros(300)).await.is_ok()
            {
                return;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    })
}

fn learner(url: String, dir: PathBuf) -> JoinHandle<()> {
    tokio::spawn(async move {
        loop {
            if let Ok(mut learner) = Learner::join(&url, "learner", &dir).await
                && learner.work(None).await.is_ok_and(|reply| reply.accepted)
            {
                return;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    })
}

fn members(c: &Coordinator, dir: &Path) -> [JoinHandle<()>; 3] {
    let named = |id: &str| worker(c.url.clone(), id.to_owned());
    [named("w0"), named("w1"), learner(c.url.clone(), dir.to_owned())]
}

/// Completes a run with at most `most` kills, and returns their number.
async fn run(dir: &Path, set: &[&str], random: &mut Stream, drawn: &mut u64, most: u64) -> u64 {
    let mut draw = |n: u64| {
        *drawn += 1;
        random.below(n, *drawn)
    };
    let mut c = Coordinator::start(dir, set);
    let mut processes = members(&c, dir);
    for kills in 0..most {
        let pause = Duration::from_millis(draw(PAUSE));
        if let Ok(end) = tokio::time::timeout(pause, c.handle.ended()).await {
            assert_eq!(end, RunEnd::Complete, "after {kills} kills");
            return kills;
        }
        let victim = draw(4) as usize;
        if let Some(process) = processes.get_mut(victim) {
            process.abort();
            *process = match victim {
                2 => learner(c.url.clone(), dir.to_owned()),
                w => worker(c.url.clone(), format!("w{w}")),
            };
            continue;
        }
        processes.iter().for_each(JoinHandle::abort);
        c.crash(dir).await;
        c = Coordinator::start(dir, set);
        processes = members(&c, dir);
    }
    assert_eq!(c.ended().await, RunEnd::Complete, "after {most} kills");
    most
}

/// The results that must not differ: every step's digest and metrics, and every answer of every evaluation.
fn end_state(dir: &Path) -> (Vec<(String, String)>, Vec<EvalRow>) {
    let history = history(dir);
    (history.steps.into_iter().map(|step| (step.digest, step.metrics)).collect(), history.evals)
}

/// How many of a step's groups one version sampled.
#[derive(Debug, Clone, PartialEq)]
struct GroupCount {
    step: u64,
    version: u64,
    groups: u64,
}

fn count_groups(dir: &Path) -> Vec<GroupCount> {
    let ledger = rusqlite::Connection::open(dir.join("run/ledger.db")).unwrap();
    let sql = "SELECT step, version, COUNT(*) FROM groups GROUP BY step, version ORDER BY step, version";
    let mut rows = ledger.prepare(sql).unwrap();
    let number = |row: &rusqlite::Row<'_>, i| row.get::<_, i64>(i).map(i64::unsigned_abs);
    let all = rows
        .query_map([], |row| {
            Ok(GroupCount { step: number(row, 0)?, version: number(row, 1)?, groups: number(row, 2)? })
        })
        .unwrap();
    all.map(Result::unwrap).collect()
}

#[test]
fn whoever_is_killed_whenever_the_run_ends_with_the_same_bits() {
    let all = given("KILLS", 45);
    let seed = given("SEED", 1);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for lag in [0, 1, 3] {
        let steps = format!("run.steps={STEPS}");
        let lag_set = format!("rollout.max_lag={lag}");
        // No member times out on heartbeats: a killed one restarts at once.
        let set = [steps.as_str(), lag_set.as_str(), "cluster.heartbeat_seconds=5", "eval.every=4"];
        let mut random = Stream::named("kills", &[seed, lag]);
        let mut drawn = 0;
        let reference = tempfile::tempdir().unwrap();
        runtime.block_on(run(reference.path(), &set, &mut random, &mut drawn, 0));
        // INV-1 and INV-3: every prompt is sampled once, from the version that the configuration specifies.
        let expected: Vec<_> =
            (0..STEPS).map(|step| GroupCount { step, version: step.saturating_sub(lag), groups: 4 }).collect();
        assert_eq!(count_groups(reference.path()), expected);
        let mut kills = 0;
        let target = all.div_ceil(3);
        while kills < target {
            let dir = tempfile::tempdir().unwrap();
            kills += runtime.block_on(run(dir.path(), &set, &mut random, &mut drawn, target - kills));
            assert!(end_state(dir.path()) == end_state(reference.path()), "lag {lag}, seed {seed}, {kills} kills");
            assert_eq!((count_groups(dir.path()), history(dir.path()).samples), (expected.clone(), STEPS * 4 * 3));
        }
    }
}
