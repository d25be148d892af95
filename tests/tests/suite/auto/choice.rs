//! What is chosen on each machine, and what is refused.

use super::{Machine, assert_contains};

const LORA_3B: &str = "--model 3b --recipe mm_upt_lora";
const SHORT_RUN: &str = "train questions.jsonl --model qwen --recipe mm_upt --short-answers --set run.steps=1 \
                         --set rollout.prompts_per_step=4 --set vote.min_votes=1 --set rollout.reward=random";

#[test]
fn one_4090_trains_3b_with_lora() {
    for device in ["auto", "cuda", "cuda:0"] {
        let plan = Machine::new("4090").plan(&format!("{LORA_3B} --device {device}"));
        let settings = ["learner.backend=torch", "cluster.colocate=true", "precision=bf16", "checkpointing=true"];
        assert_contains(&plan["chosen"], &settings);
        assert_contains(&plan["notes"][0], &["1 FSDP2 rank and 1 server take turns on 1 × NVIDIA GeForce RTX 4090"]);
        assert_eq!(plan["gpus"]["gpus"][0]["fits"], true);
    }
}

#[test]
fn eight_h100s_share_the_papers_step() {
    let plan = Machine::new("8xh100").plan("--model 3b --recipe mm_upt --device auto");
    assert_contains(&plan["chosen"], &["learner.ranks=8", "cluster.prompts_per_lease=32"]);
    assert_eq!(plan["gpus"]["gpus"].as_array().unwrap().len(), 8);

    for visible in ["2,5", "GPU-2,GPU-5"] {
        let plan = Machine::new("8xh100").with_visible(visible).plan("--model 3b --recipe mm_upt --device auto");
        assert_contains(&plan["chosen"], &["learner.ranks=2", "cluster.prompts_per_lease=128"]);
    }
}

#[test]
fn the_own_engine_is_planned_with_lora_because_its_memory_is_not_estimated() {
    for device in ["auto", "auto:8xH100-80GB"] {
        let plan = Machine::new("8xh100").plan(&format!("--model 3b --device {device} --set learner.backend=native"));
        assert_contains(&plan["choices"], &["train.lora.rank=8"]);
        assert_contains(&plan["notes"], &["Quorum's own engine on"]);
    }
}

#[test]
fn the_plain_command_takes_the_gpus_with_what_fits_them() {
    let small = Machine::new("4090").plan("--model 3b");
    assert_contains(&small["chosen"], &["learner.backend=torch"]);
    assert_contains(&small["choices"], &["train.lora.rank=8", "optim.learning_rate=1e-5"]);
    let large = Machine::new("none").plan("--model 3b --device auto:8xH100-80GB");
    assert_contains(&large["choices"], &["the paper's settings, because they fit"]);
    assert_contains(&Machine::new("4090").plan("--model 3b --device cpu")["choices"], &["meant for GPUs"]);
    assert_contains(Machine::new("t4").refuse("train questions.jsonl --model 3b"), &["does not fit on 1 × Tesla T4"]);

    // The stand-in for vLLM serves nothing, so the run ends in its trial. A resume must ask for the GPU again.
    let machine = Machine::new("4090");
    assert_contains(machine.refuse("train questions.jsonl --model qwen --out run"), &["trial:", "vllm serve"]);
    assert_contains(machine.refuse("resume run"), &["trial:", "vllm serve"]);
}

#[test]
fn explicit_settings_win() {
    let plan = Machine::new("8xh100").plan(&format!("{LORA_3B} --device auto --ranks 2 --set train.precision=f32"));
    assert_eq!(plan["memory"]["demand"]["ranks"], 2);
    assert_eq!(plan["memory"]["demand"]["panel_bytes"], 4);
}

#[test]
fn what_does_not_fit_stops_before_the_weights_with_a_command_that_does() {
    // The folder has no weights, so anything later would fail on those.
    let machine = Machine::new("4090");
    let refusal = machine.refuse("train questions.jsonl --model 3b --recipe mm_upt --device auto");
    assert_contains(&refusal, &["does not fit on 1 × NVIDIA GeForce RTX 4090 (24 GiB): training needs"]);
    assert_contains(&refusal, &["This run fits:", "quorum train questions.jsonl", "--set train.lora.rank=16"]);
    assert!(!machine.dir().join("runs").exists());

    // Which model it names depends on the RAM, of which a hypothetical machine has enough.
    let plan = machine.plan("--model 3b --recipe mm_upt --device auto:1x24GB");
    let changes = plan["mistakes"][0].as_str().unwrap().split_once("questions.jsonl --json ").unwrap().1;
    assert_eq!(machine.plan(changes)["mistakes"], serde_json::json!([]));
}

#[test]
fn a_t4_gets_f32_or_a_smaller_model() {
    let machine = Machine::new("t4");
    let refusal = machine.refuse(&format!("train questions.jsonl {LORA_3B} --device auto"));
    assert_contains(&refusal, &["Tesla T4", "--device auto --model HuggingFaceTB/SmolVLM-"]);
    let plan = machine.plan("--model smolvlm --recipe mm_upt_lora --device auto");
    assert_contains(&plan["chosen"], &["train.precision=f32"]);
    assert_contains(&plan["notes"], &["has no bf16"]);
}

#[test]
fn a_card_that_cannot_be_used_says_why() {
    let line = format!("train questions.jsonl {LORA_3B} --device auto");
    let old_driver = Machine::new("old-driver");
    assert_contains(old_driver.refuse(&line), &["has driver 550.54.15; install NVIDIA's driver 580", "--device cpu"]);
    assert_contains(Machine::new("in-use").with_visible("0").refuse(&line), &["is in use: 3.0 of 24 GiB are free"]);
    assert_contains(old_driver.run("doctor --seconds 30").stdout, &["550.54.15", "too old for CUDA 13"]);
}

#[test]
fn a_run_on_the_cpu_names_the_idle_gpu_in_one_line() {
    let machine = Machine::new("4090");
    let log = machine.succeed(&format!("{SHORT_RUN} --out plain"));
    assert_eq!(log.matches("leaves 1 × NVIDIA GeForce RTX 4090 (24 GiB) idle").count(), 1, "{log}");
    assert!(!machine.succeed("ask --model qwen --short-answers --device cpu hello").contains("idle"));
    assert_contains(machine.succeed("resume plain --device auto"), &["a run cannot change its backend"]);
    assert_contains(machine.succeed("ask --model assets/model --short-answers --device auto 1"), &["bundled model"]);
    assert!(machine.list_started().is_empty());
}

#[test]
fn without_a_card_auto_uses_the_cpu() {
    let log = Machine::new("none").succeed(&format!("{SHORT_RUN} --device auto"));
    assert_contains(log, &["--device auto uses the CPU, because it found no GPU"]);
}

#[test]
fn the_recommended_recipes_say_what_differs_on_a_server() {
    let machine = Machine::new("4090");
    for servers in ["--device auto", "--engine-url http://127.0.0.1:1"] {
        let plan = machine.plan(&format!("--model qwen --choices a,b --recipe adapt {servers}"));
        assert_contains(&plan["notes"], &["a server cannot score the listed answers"]);
        let line =
            format!("--model qwen --choices a,b --recipe ensemble_replay --voter smolvlm --test t.jsonl {servers}");
        assert_contains(&machine.plan(&line)["chosen"], &["teacher.scores=false", "train.lora.projector_rank=0"]);
    }
    let explicit = "train questions.jsonl --model qwen --choices a,b --recipe adapt --set teacher.scores=true";
    assert_contains(machine.refuse(&format!("{explicit} --device auto")), &["only Quorum's own engine scores"]);
}

#[test]
fn a_device_that_is_not_understood_is_refused() {
    let machine = Machine::new("4090");
    assert_contains(machine.refuse("plan questions.jsonl --model 3b --device auto:1xT4"), &["as in auto:1xT4-15GB"]);
    assert_contains(machine.refuse("train questions.jsonl --model 3b --device auto:1x24GB"), &["another machine"]);
    assert_contains(&machine.plan("--model 3b --device auto:1xV100-32GB")["mistakes"], &["compute capability 7.0"]);
}

#[test]
fn a_run_on_other_machines_gpus_resumes_under_its_first_command() {
    let machine = Machine::new("none");
    let line = "train questions.jsonl --model qwen --choices a,b --recipe adapt --device auto --workers 0 \
                --set cluster.join_seconds=0.2";
    for run in ["--out run", "--out run --continue", "--resume run"] {
        assert_contains(machine.refuse(&format!("{line} {run}")), &["--backend torch --device cuda", "has joined for"]);
    }
}

#[test]
fn a_stored_launch_command_is_not_run_by_asking_the_model() {
    let machine = Machine::new("4090");
    machine.succeed(&format!("{SHORT_RUN} --out run"));
    let layout = r#"{"workers": 1, "device": ["auto"], "learner_device": [], "engine_url": [], "is_auto": true,
                     "engine_launch": "touch marker"}"#;
    std::fs::write(machine.dir().join("run/layout.json"), layout).unwrap();
    assert_contains(machine.refuse("ask run hello"), &["used only if you repeat it"]);
    assert!(machine.list_started().len() == 1 && !machine.dir().join("marker").exists());
}
