//! Tests of the executable against a scripted coordinator.

use crate::edges::{coordinator, in_time, lease, options};
use crate::support::checkpoint;
use crate::support::process::{Page, end, member, stays};
use quorum_proto::v1;
use std::time::Duration;

const WORKER: &str = env!("CARGO_BIN_EXE_rollout-worker");

#[tokio::test]
async fn its_page_and_its_log_show_what_it_has_answered() {
    // Long enough for continuous batching.
    let (fake, running) = coordinator(|c| c.rollout.max_new_tokens = 100).await;
    lease(&fake, &[2; 3]);
    fake.inside().leases[0].sampling = None;
    let worker = member(WORKER, &running, &["--id", "w"]);
    fake.until(60, "three answers", |i| i.submissions.len() == 3).await;
    let address = fake.inside().joins[0].metrics_address.clone();
    let idle = async {
        loop {
            match Page::at(&address).await {
                page if page.0.contains("kv_cache_usage_ratio{") && page.get("rollout_idle_ratio", "w") == 1.0 => {
                    break page;
                }
                _ => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
    };
    let page = in_time(idle).await;
    let output: Vec<_> =
        fake.inside().submissions.iter().flat_map(|s| s.group.clone()).flat_map(|g| g.completions).collect();
    let cut = output.iter().filter(|c| c.finish() == v1::Finish::Length).count() as f64;
    assert_eq!(
        ["length", "stop", "error"].map(|why| page.get("rollout_completions_total", why)),
        [cut, 8.0 - cut, 4.0]
    );
    let generated = output.iter().map(|c| c.tokens.len() as f64).sum();
    // Two leases with two augmentations each.
    let read = 4.0 * checkpoint().processor.encode_prompt("Why?", &[]).unwrap().ids.len() as f64;
    let names = ["generated_tokens_total", "prompt_tokens_total", "weight_version", "queue_depth", "running_requests"];
    assert_eq!(names.map(|name| page.get(&format!("rollout_{name}"), "w")), [generated, read, 2.0, 0.0, 0.0]);

    fake.inside().stopped = true;
    let (status, output) = end(worker).await;
    assert_eq!((status, output.matches("unanswerable").count()), (0, 1), "{output}");
    assert_eq!(fake.inside().left, ["enough"]);
}

#[tokio::test]
async fn its_end_tells_a_failed_run_from_a_wrong_start_and_it_stays_if_asked() {
    let (fake, running) = coordinator(|_| {}).await;
    assert_eq!(end(member(WORKER, &running, &["--stay", "--run", "run-2"])).await.0, 1);
    fake.inside().failed = true;
    assert_eq!(end(member(WORKER, &running, &[])).await.0, 70);
    let mut worker = member(WORKER, &running, &["--stay"]);
    fake.until(60, "two farewells", |i| i.left == ["the run has failed"; 2]).await;
    assert!(stays(&mut worker).await);
}

#[tokio::test]
async fn a_server_is_started_with_the_key_that_is_given() {
    let (fake, running) = coordinator(|_| {}).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let launch = format!("echo $QUORUM_ENGINE_KEY >{}", file.path().display());
    let mut worker = tokio::process::Command::new(WORKER);
    worker.args(["--coordinator", &running.url, "--engine-url", "http://127.0.0.1:1", "--engine-launch", &launch]);
    let _worker = worker.args(["--log", "off"]).env("QUORUM_ENGINE_KEY", "secret").kill_on_drop(true).spawn().unwrap();
    let key = || std::fs::read_to_string(file.path()).unwrap();
    fake.until(60, "the server's start", |_| !key().is_empty()).await;
    assert_eq!(key(), "secret\n");
}

#[test]
fn flags_say_what_samples_and_where() {
    let mut served = options("a:1", "--engine-url http://a:1,http://a:2 --engine-nccl cuda:2 --engine-dir d");
    served.engine_launch = vec!["sglang serve model".into()];
    assert_eq!((served.describe_devices(), served.engine_nccl), ("sglang, sglang".into(), Some(2)));
    assert_eq!((served.engine_dir(), options("a:1", "--device cpu,cuda:3").first_device()), ("d".into(), 3));
    let host = quorum_cluster::os::hostname();
    let start: String = host.chars().take_while(char::is_ascii_alphanumeric).take(8).collect();
    assert!(served.caller_id().starts_with(&format!("worker-{start}")));
}

#[test]
fn the_speed_that_plan_asks_for_is_in_operations_a_second() {
    let mut command = std::process::Command::new(WORKER);
    let began = std::time::Instant::now();
    command.args(["--coordinator", "http://127.0.0.1:1", "--time-products", "64,64,64,1"]);
    let out = quorum_cluster::process::ask(&mut command, std::time::Duration::from_secs(60)).unwrap();
    let speed: f64 = out.trim().parse().unwrap();
    // However slow the machine is, it did one product while the process lived.
    assert!(speed * began.elapsed().as_secs_f64() >= 2.0 * 64f64.powi(3), "{speed}");
}
