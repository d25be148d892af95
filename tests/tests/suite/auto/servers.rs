//! The servers that commands and workers start.

use super::{Machine, assert_contains};
use quorum_tests::{Cluster, executables};
use std::process::Command;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(120);
const ANSWER: &str = "answer questions.jsonl --model qwen --short-answers --to a.jsonl --device auto";

/// The beginning of each server's GPU, which is the card's number.
fn list_gpus(machine: &Machine) -> Vec<String> {
    machine.list_started().iter().map(|line| line[..5].to_owned()).collect()
}

#[test]
fn each_usable_card_gets_a_server() {
    let cases = [
        (Machine::new("t4"), &["GPU-0"][..], "1 × Tesla T4"),
        (Machine::new("unequal"), &["GPU-1"], "cuda:0 (NVIDIA GeForce RTX 3060) stays idle, because it is unlike"),
        (Machine::new("unequal").with_visible("0"), &["GPU-0"], "1 × NVIDIA GeForce RTX 3060"),
        (Machine::new("in-use"), &["GPU-1"], "cuda:0 (NVIDIA GeForce RTX 4090) is in use"),
        (Machine::new("mig"), &["MIG-0"], "MIG 3g.40gb"),
        (Machine::new("mig").with_visible("MIG-1"), &["MIG-1"], "MIG 3g.40gb"),
        (Machine::new("8xh100").with_visible("6,3"), &["GPU-3", "GPU-6"], "2 × NVIDIA H100"),
    ];
    std::thread::scope(|scope| {
        for (machine, gpus, message) in &cases {
            scope.spawn(move || {
                assert_contains(machine.refuse(ANSWER), &[message]);
                assert_eq!(list_gpus(machine), *gpus);
            });
        }
    });
}

#[test]
fn a_server_gets_the_context_of_the_longest_prompt_and_response() {
    let machine = Machine::new("4090");
    let log = machine.refuse(&format!("{ANSWER} --set rollout.max_prompt_tokens=100 --set data.max_pixels=50176"));
    assert_contains(log, &["ended 2 times in the same way", "before it answered: ValueError: No available memory"]);
    let flags = ["--max-model-len 372", "--gpu-memory-utilization 0.8", "--uds /", r#"{"max_pixels":50176}"#];
    assert_contains(&machine.list_started()[0], &flags);
}

#[test]
fn only_a_trial_starts_quorums_own_server_without_compiling() {
    const TRAIN: &str = "train questions.jsonl --model qwen --out run";
    let is_eager = |line: &str, launch: &[&str]| {
        let machine = Machine::new("4090");
        let output = machine.quorum(line).args(launch).output().unwrap();
        let started = machine.list_started();
        started.first().unwrap_or_else(|| panic!("{line}: {output:?}")).contains("--enforce-eager")
    };
    assert!(is_eager(TRAIN, &[]));
    assert!(!is_eager(ANSWER, &[]));
    assert!(!is_eager(TRAIN, &["--device=auto", "--engine-launch=vllm serve {model} --port {port}"]));
}

#[test]
fn a_voter_gets_a_server_of_its_own() {
    let machine = Machine::new("4090");
    let log = machine.refuse("label questions.jsonl --voter smolvlm --choices a,b --to labels.csv --device auto");
    assert_contains(log, &["a server cannot score the listed answers"]);
    assert_eq!(list_gpus(&machine), ["GPU-0"]);
}

#[test]
fn a_model_too_large_to_serve_is_refused_before_its_weights() {
    let machine = Machine::new("unequal").with_visible("0");
    let refusal = machine.refuse("ask --model 3b --device auto hello");
    assert_contains(refusal, &["a server needs", "such as Qwen/Qwen3-VL-2B-Instruct"]);
}

fn start_worker(machine: &Machine, endpoints: &str, flags: &[&str]) -> Cluster {
    let mut worker = machine.enter(Command::new(executables().join("rollout-worker")));
    Cluster::spawn(&machine.dir().join("worker"), worker.args(["--coordinator-file", endpoints]).args(flags))
}

#[test]
fn a_worker_learns_the_model_and_serves_it_on_each_card() {
    let machine = Machine::new("unequal");
    let line = "label questions.jsonl --voter qwen --short-answers --to labels.csv --workers 0 --set teacher.scores=false \
                --voter smolvlm";
    let _run = Cluster::spawn(&machine.dir().join("run"), &mut machine.quorum(line));
    let worker = start_worker(&machine, "labels.csv.work/endpoints.json", &["--device", "auto"]);
    worker.wait_for("both servers", LIMIT, |_| (list_gpus(&machine) == ["GPU-0", "GPU-1"]).then_some(()));
}
