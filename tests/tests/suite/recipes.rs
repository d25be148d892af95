//! The methods that a table compares, by their names: each keeps the promise of exactness, and so does the table with
//! its stages.

use quorum_tests::{Cluster, TINY_LABELS, coordinator, repository, tiny};
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(240);
/// It can ask, judge and describe.
const MODEL: &str = "model.path=assets/miniature-model";

/// One worker, three, and two of which one is killed, as are learner and coordinator.
fn ends_the_same(recipe: &str, own: &[&str]) {
    let scratch = tempfile::tempdir().unwrap();
    let recipe = format!("recipe={recipe}");
    let set = tiny(&[&[&recipe, "run.steps=5", "rollout.prompts_per_step=6", "eval.enabled=true"], own].concat());
    let ends = ["one", "three", "killed"].map(|name| {
        let dir = scratch.path().join(name);
        let report = match name {
            "killed" => Cluster::killed_three_ways(&dir, &set, LIMIT),
            _ => Cluster::fresh(&dir, if name == "one" { 1 } else { 3 }, &set).finish(LIMIT),
        };
        assert!(report["groups_used"].as_f64() > Some(0.0), "{recipe} learned from nothing");
        (report["weights_sha256"].as_str().unwrap().to_owned(), read(&dir.join("metrics.jsonl")))
    });
    assert!(ends[0] == ends[1], "{recipe}: three workers end elsewhere than one");
    assert!(ends[0] == ends[2], "{recipe}: killed and resumed, it ends elsewhere");
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap()
}

#[test]
fn mm_upt_ends_with_the_same_bits() {
    ends_the_same("mm_upt", &[]);
}

#[test]
#[ignore = "slow"]
fn the_other_recipes_that_reward_rollouts_end_with_the_same_bits() {
    ends_the_same("grpo", &[TINY_LABELS]);
    ends_the_same("ttrl", &["rollout.prompts_per_step=2"]);
}

#[test]
#[ignore = "slow"]
fn recipes_that_fine_tune_end_with_the_same_bits() {
    ends_the_same("rejection_sampling", &[TINY_LABELS]);
    ends_the_same("lmsi", &[]);
    ends_the_same("genixer", &[]);
}

#[test]
#[ignore = "slow"]
fn recipes_that_learn_preferences_end_with_the_same_bits() {
    let judge = ["judge.prompt='{question} {response} Score?'", "judge.max_new_tokens=20"];
    ends_the_same("srlm", &[&[MODEL, "rollout.max_new_tokens=40"], &judge[..]].concat());
    ends_the_same("stic", &[MODEL, "data.template=Look.", "data.paraphrases=['{question} Guess.', '{question}']"]);
}

#[test]
fn with_adapters_the_reference_of_a_preference_is_the_model_without_them() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    let own = ["objective.kind=dpo", "objective.beta=0.5", "train.lora.rank=4", "optim.learning_rate=1e-2"];
    let set = [&own[..], &["optim.gradient_batches=1", "view.count=1", "eval.enabled=false"]].concat();
    Cluster::fresh(&dir, 1, &set).finish(LIMIT);
    let loss = |line: &str| serde_json::from_str::<Value>(line).unwrap()["loss"].as_f64().unwrap();
    let apart: Vec<f64> = read(&dir.join("metrics.jsonl")).lines().map(|line| (loss(line) - 2f64.ln()).abs()).collect();
    // New adapters change nothing. A reference that followed them would keep the loss there.
    assert!(apart[0] < 1e-6, "{apart:?}");
    assert!(apart[1..].iter().any(|nats| *nats > 1e-3), "{apart:?}");
}

#[test]
fn a_table_gives_each_method_the_candidate_that_validates_best() {
    let scratch = tempfile::tempdir().unwrap();
    let out = scratch.path().join("out");
    let file = scratch.path().join("table.toml");
    let rest = r#"
        config = "tests/configs/small.toml"
        model = "tests/fixtures/tiny_digits/model"
        set = ["run.steps=2", "eval.questions=24"]
        method = [{ name = "mm_upt" }]
        train = [{ name = "digits", data = "tests/fixtures/tiny_digits/questions.parquet" }]
        test = [{ name = "test", data = "assets/data/validation.parquet" }]
        [tuning]
        candidates = [["optim.learning_rate=0.1"], ["optim.learning_rate=0.00002"], ["optim.learning_rate=0.2"]]
        train = "digits"
        validation = { name = "validation", data = "tests/fixtures/tiny_digits/questions.parquet" }"#;
    std::fs::write(&file, format!("out = {out:?}{rest}")).unwrap();
    let mut table = Cluster::spawn(&out, &mut coordinator(&["--workers", "1", "table", file.to_str().unwrap()]));
    assert!(table.status(LIMIT).success(), "{}", table.log());
    assert!(read(&out.join("mm_upt-digits-1.args")).contains("optim.learning_rate=0.00002"));
}

const TABLE: &str = r#"
    model = "assets/miniature-model"
    set = ["run.steps=2", "rollout.max_new_tokens=56", "rollout.prompts_per_step=4", "eval.questions=6", "vote.extract.phrase=true"]
    train = [{ name = "digits", data = "assets/data/validation.parquet" }]
    [[method]]
    name = "genixer"
    before = [{ synthesize = ["--mode=pairs", "--ask=Quiz.", "--check={answer} OK?", "--each=4", "--votes=2", "--sure=0.2", "--limit=8"] }]
    [[method]]
    name = "direct"
    recipe = "mm_upt"
    before = [{ recipe = "lmsi" }, { synthesize = ["--mode=direct", "--ask=Ask.", "--band=0,1", "--limit=8"] }]
    [[method]]
    name = "in_context"
    recipe = "mm_upt"
    before = [{ synthesize = ["--ask={question} Ask.", "--each=1", "--votes=0", "--limit=8"] }]
    [[method]]
    name = "stic"
    recipe = "lmsi"
    set = ["teacher.samples=4"]
    before = [
        { recipe = "stic", set = ["data.template=Look.", "data.paraphrases=['{question} Guess.', '{question}']"] },
        { synthesize = ["--mode=describe", "--ask=Look.", "--limit=8"] },
    ]"#;

#[test]
#[ignore = "slow"]
fn a_table_that_is_killed_in_its_stages_goes_on_to_the_same_figures() {
    let scratch = tempfile::tempdir().unwrap();
    let [config, test] = ["tests/configs/small.toml", "tests/fixtures/tiny_digits/questions.parquet"].map(|from| {
        let copy = scratch.path().join(Path::new(from).file_name().unwrap());
        std::fs::copy(repository().join(from), &copy).unwrap();
        copy
    });
    let table = |name: &str, workers: &str, killed_at: &[&str]| {
        let out = scratch.path().join(name);
        let file = scratch.path().join(format!("{name}.toml"));
        let head = format!("out = {out:?}\nconfig = {config:?}\ntest = [{{ name = 'held', data = {test:?} }}]");
        std::fs::write(&file, head + TABLE).unwrap();
        let line = ["--workers", workers, "table", "--config", file.to_str().unwrap()];
        for path in killed_at {
            let running = Cluster::spawn(&out, &mut coordinator(&line));
            running.wait_for(path, LIMIT, |out| out.join(path).exists().then_some(()));
            running.kill();
        }
        let mut last = Cluster::spawn(&out, &mut coordinator(&line));
        assert!(last.status(LIMIT).success(), "{}", last.log());
        let digests = ["genixer", "direct", "in_context", "stic"].map(|method| {
            let report: Value = quorum_tests::report(&out.join(format!("{method}-digits-1")));
            report["weights_sha256"].as_str().unwrap().to_owned()
        });
        (digests, read(&out.join("table.csv")), read(&out.join("direct-digits-1-stage2.sources.jsonl")))
    };
    let whole = table("whole", "1", &[]);
    assert!(whole.1.contains("\ndirect,digits,held,greedy,1,6,"), "{}", whole.1);
    let written = read(&scratch.path().join("whole/in_context-digits-1-stage1.summary.json"));
    assert!(written.contains("\"written\": 8,"), "one question an image: {written}");
    let moments = [
        "genixer-digits-1-stage1.parquet.work/check/ledger.db",
        "direct-digits-1-stage1/metrics.jsonl",
        "stic-digits-1-stage2.parquet.work/describe/ledger.db",
    ];
    assert_eq!(table("killed", "3", &moments), whole);

    let file = scratch.path().join("whole.toml");
    let refused = |changed: &Path, bytes: Vec<u8>, expected: &str| {
        let before = std::fs::read(changed).unwrap();
        std::fs::write(changed, bytes).unwrap();
        let other = coordinator(&["table", file.to_str().unwrap()]).output().unwrap();
        let stderr = String::from_utf8_lossy(&other.stderr);
        assert!(!other.status.success(), "{expected}: {stderr}");
        assert!(stderr.contains(expected), "{expected}: {stderr}");
        std::fs::write(changed, before).unwrap();
    };
    refused(&file, read(&file).replace("--each=4", "--each=5").into(), "(--each=4, now --each=5)");
    refused(&config, read(&config).replace("1e-4", "2e-4").into(), "now configuration ");
    refused(&test, std::fs::read(repository().join("assets/data/test.parquet")).unwrap(), "now data held ");
}
