//! Runs the manual's commands, page by page, with tiny models in place of those that it names.

use quorum_tests::chat::{message, serve};
use quorum_tests::{Cluster, executables, repository};
use serde_json::json;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(300);
/// A command with one of these needs a GPU, a download or another program, or uses the result of one that does.
const ELSEWHERE: [&str; 11] = [
    "--device auto",
    "cuda",
    "vllm",
    "s3://",
    "7b",
    "gguf",
    "word-problems",
    "/shared/",
    "quorum doctor",
    "--set run.mirror",
    "wandb",
];
const PORTS: &str = "cluster.listen=127.0.0.1:0;cluster.http=127.0.0.1:0";
const SHORT: &str = "run.steps=3;rollout.prompts_per_step=2;rollout.max_new_tokens=8;eval.max_new_tokens=8;\
                     eval.questions=4;eval.samples=2";
const QUESTION: &str = "Which fruit is this?";

/// The page's code blocks in this language.
fn blocks<'a>(page: &'a str, language: &'a str) -> impl Iterator<Item = &'a str> {
    page.split("```").skip(1).step_by(2).filter_map(move |block| block.strip_prefix(language)?.strip_prefix('\n'))
}

/// The lines that call `quorum`, and can run here.
fn commands(page: &str) -> Vec<String> {
    let script = String::from_iter(blocks(page, "sh")).replace("\\\n", "");
    let calls = |line: &&str| line.split(' ').find(|word| !word.contains('=')) == Some("quorum");
    let lines = script.lines().filter(calls).filter(|line| !ELSEWHERE.iter().any(|word| line.contains(word)));
    lines.map(|line| line.split(" # ").next().unwrap().to_owned()).collect()
}

/// What the reader is told to have: images, labels, models and the files that the page prints.
fn belongings(home: &Path, page: &str) {
    let link = |name: &str, to: &str| {
        fs::create_dir_all(home.join(name).parent().unwrap()).unwrap();
        symlink(repository().join(to), home.join(name)).unwrap();
    };
    for name in ["HuggingFaceTB/SmolVLM-256M-Instruct", "my-model", "MODEL"] {
        link(name, "tests/fixtures/smolvlm");
    }
    ["questions.parquet", "test.parquet"]
        .iter()
        .for_each(|name| link(name, "tests/fixtures/tiny_digits/questions.parquet"));
    ["tests", "deploy"].iter().for_each(|name| link(name, name));
    link("scans", "tests/fixtures/documents");
    link("pairs.jsonl", "tests/fixtures/grading/grading_pairs.jsonl");
    for name in ["invoices", "invoice.json", "a.jsonl", "b.jsonl", "c.jsonl"] {
        link(name, &format!("docs/invoice/{name}"));
    }
    link("google/siglip2-base-patch16-224", "tests/fixtures/siglip");
    for (folder, images) in [("photos", 24), ("held-out", 6), ("week2", 5)] {
        fs::create_dir(home.join(folder)).unwrap();
        for i in 0..images {
            let colour = std::array::from_fn(|channel| if channel == i % 3 { 250 } else { (4 * i + images) as u8 });
            let image = image::RgbImage::from_pixel(32, 32, image::Rgb(colour));
            image.save(home.join(format!("{folder}/{i:04}.jpg"))).unwrap();
        }
    }
    fs::copy(home.join("held-out/0001.jpg"), home.join("photo.jpg")).unwrap();
    let rows = |folder: &str, rows: usize| {
        let row = |i| json!({"image": format!("{folder}/{i:04}.jpg"), "question": QUESTION, "answer": "red"});
        String::from_iter((0..rows).map(|i| format!("{}\n", row(i))))
    };
    let labels = String::from_iter((0..24).map(|row| format!("{}\n", json!({"row": row, "answer": "red"}))));
    let toml = String::from_iter(blocks(page, "toml"));
    let table = toml.replace("run.epochs=1", &SHORT.replace(';', "\", \"")).replace("seeds = 3", "seeds = 1");
    for (name, text) in [
        ("choices.txt", "red, pink\ngreen\nblue\n".to_owned()),
        ("test.jsonl", rows("held-out", 6)),
        ("test-questions.jsonl", rows("held-out", 6)),
        ("questions.jsonl", rows("photos", 4)),
        ("more.jsonl", rows("week2", 4)),
        ("worked.jsonl", rows("photos", 4).replace("answer", "response")),
        ("labels.jsonl", labels),
        ("table.toml", table),
        ("score.py", String::from_iter(blocks(page, "python").take(1))),
        ("reward.py", String::from_iter(blocks(page, "python").skip(1).take(1))),
        ("experiment.yaml", String::from_iter(blocks(page, "yaml"))),
    ] {
        fs::write(home.join(name), text).unwrap();
    }
}

/// Corrects the first label of an output of `label`, as the reader would have.
fn correct_a_label(file: &Path) {
    let text = fs::read_to_string(file).unwrap();
    let (before, label_and_rest) = text.split_once("?,").unwrap();
    let (label, rest) = label_and_rest.split_once(',').unwrap();
    let other = if label == "red" { "blue" } else { "red" };
    fs::write(file, format!("{before}?,{other},{rest}")).unwrap();
}

/// Runs a line of a page, shortened. Returns its output if it fails.
fn failure(home: &Path, line: &str, endpoint: &str) -> Option<String> {
    if line.starts_with("quorum label") && line.contains("--known-labels labels.csv") {
        correct_a_label(&home.join("labels.csv"));
    }
    let name = line.split("quorum ").nth(1).unwrap().split(' ').next().unwrap();
    let needs_judge = name == "compare" && !line.contains("--by-labels") && !line.contains("runs/other");
    let serves = ["view", "review"].contains(&name) || needs_judge;
    let starts = ["train", "--preset", "plan", "probe", "chaos", "peers", "synthesize"].contains(&name);
    let line = [
        ("https://api.example.com/v1#my-model", &*format!("{endpoint}#wise")),
        ("http://127.0.0.1:8000/v1", endpoint),
        ("Qwen/Qwen2.5-32B-Instruct", "wise"),
        ("=KEY ", "=secret "),
        ("--steps 400", "--steps 4"),
        ("--steps 16 --set eval.questions=400", "--steps 2"),
        ("run.steps=20 --kills 20", "run.steps=3 --kills 1"),
        // Random weights learn nothing, which only a named step exports.
        ("export runs/mine --to", "export runs/mine --step last --to"),
        ("export runs/grpo --to", "export runs/grpo --step last --to"),
        ("--model runs/base --out", "--model runs/base/checkpoints/step-000002 --out"),
        ("export runs/fruit --to", "export runs/fruit --step last --to"),
        ("export runs/invoices --to", "export runs/invoices --step last --to"),
        ("quorum ", "exec quorum "),
    ]
    .iter()
    .fold(line.to_owned(), |line, (long, short)| line.replacen(long, short, 1));
    let mut command = Command::new("sh");
    command.arg("-c").arg(if serves { line + " --http 127.0.0.1:0" } else { line });
    let has_model = starts || command.get_args().any(|line| line.to_string_lossy().contains("--model"));
    command.current_dir(home).stdin(Stdio::null()).envs([
        ("PATH", format!("{}:{}", executables().display(), std::env::var("PATH").unwrap())),
        ("QUORUM_SET", if has_model { format!("{PORTS};{SHORT}") } else { PORTS.to_owned() }),
        ("QUORUM_CACHE_DIR", home.join("cache").display().to_string()),
        ("QUORUM_JUDGE_KEY", "secret".to_owned()),
        ("HF_HUB_OFFLINE", "1".to_owned()),
    ]);
    _ = fs::remove_file(home.join("command.log"));
    let mut run = Cluster::spawn(&home.join("command"), &mut command);
    let began = std::time::Instant::now();
    while serves && !run.ended() && began.elapsed() < LIMIT {
        if run.log().contains(if name == "view" { "http://127.0.0.1:" } else { "/#" }) {
            return None;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    let status = run.status(LIMIT).code();
    // Random weights give no training signal and write no question, and the run is over.
    let endings = [("probe", "outlook: "), ("synthesize", "wrote no new question"), ("status", "is finished")];
    let is_expected = endings.iter().any(|(command, ending)| name == *command && run.log().contains(ending));
    // Each way to deploy has its own.
    _ = fs::remove_dir_all(home.join("certs"));
    (status != Some(0) && !is_expected).then(|| run.log())
}

/// The failures of a page, and its number of commands.
fn try_page(path: &Path) -> (Vec<String>, usize) {
    let page = fs::read_to_string(path).unwrap();
    let home = tempfile::tempdir().unwrap();
    let mut lines = commands(&page);
    // A fresh Debian has no Python.
    let needs_python = |line: &str| line.contains("python3") || line.contains(".py:");
    lines.retain(|line| !needs_python(line) || Command::new("python3").arg("--version").output().is_ok());
    // Random weights have no clear answers, so a trial must not be left to choose the vote.
    let names_method =
        |line: &str| ["--recipe", "--voter", "--config", "--reward"].iter().any(|flag| line.contains(flag));
    for line in lines.iter_mut().filter(|line| line.contains("--model ") && !names_method(line)) {
        *line = line.replacen("quorum train ", "quorum train --set teacher.samples=0 ", 1);
    }
    let count = lines.len();
    let home = home.path();
    for run in ["runs/other", "runs/mine"] {
        let first = lines.iter().find(|line| line.contains(run));
        if first.is_some_and(|line| !line.contains(&format!("--out {run}"))) {
            let data = format!("--data photos --question '{QUESTION}' --choices choices.txt");
            lines.insert(0, format!("quorum train --recipe adapt --model my-model {data} --out {run}"));
        }
    }
    if count > 0 {
        belongings(home, &page);
    }
    let endpoint = serve(|_, request| {
        let says = |text: &str| request["messages"].to_string().contains(text);
        let judgement = if says("are five") { "Yes" } else { "No" };
        (200, message(if says("Yes or No") { judgement } else { "red" }.into()))
    });
    let failed = |line: &String| Some(format!("{}: {line}\n{}", path.display(), failure(home, line, &endpoint)?));
    (lines.iter().filter_map(failed).collect(), count)
}

fn assert_pages_run(pages: impl Iterator<Item = PathBuf>) {
    let is_chosen = |page: &PathBuf| match std::env::var("PAGES") {
        Ok(names) => names.split(' ').any(|name| page.ends_with(name)),
        Err(_) => true,
    };
    let pages = Vec::from_iter(pages.filter(is_chosen));
    let (failures, counts): (Vec<_>, Vec<_>) = pages.iter().map(|page| try_page(page)).unzip();
    assert!(failures.concat().is_empty(), "{}", failures.concat().join("\n"));
    assert!(pages.is_empty() || counts.iter().sum::<usize>() > 0, "the commands were not found");
}

fn list_pages(folder: &str) -> impl Iterator<Item = PathBuf> {
    let files = fs::read_dir(repository().join("docs").join(folder)).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|extension| extension == "md"))
}

#[test]
fn the_commands_for_training_run() {
    assert_pages_run(list_pages("training"));
}

#[test]
fn the_commands_for_labelling_run() {
    assert_pages_run(list_pages("labelling"));
}

/// The quickstart has a test of its own.
#[test]
fn the_commands_of_the_other_pages_run() {
    let readme = [repository().join("README.md")];
    assert_pages_run(list_pages("clusters").chain(list_pages("reference")).chain(readme));
}
