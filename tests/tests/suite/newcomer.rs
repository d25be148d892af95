//! Somebody who brings a model and 30 images of his own, and has read nothing but the README.

use quorum_tests::{Cluster, copy_model, executable, repository};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(300);
const IMAGES: u32 = 30;

/// The README's command for a custom model and data set, with `model` and `data` substituted.
fn readme_line(model: &Path, data: &Path) -> Vec<String> {
    let readme = std::fs::read_to_string(repository().join("README.md")).expect("there is a README");
    let line = "quorum train PATH --model DIR --workers 2";
    assert!(readme.contains(&format!("`{line}`")), "the README does not say `{line}`");
    let substitute = |word: &str| match word {
        "DIR" => model.display().to_string(),
        "PATH" => data.display().to_string(),
        other => other.to_owned(),
    };
    line.split(' ').skip(1).map(substitute).collect()
}

/// A tiny Qwen2.5-VL, and photographs of one or more bars.
fn belongings(home: &Path) {
    copy_model(&home.join("tiny"));
    let pictures = home.join("pictures");
    std::fs::create_dir(&pictures).expect("scratch is writable");
    for i in 0..IMAGES {
        let bar = |x: u32| x.is_multiple_of(4 + i % 9);
        let picture = image::RgbImage::from_fn(90, 60, |x, y| {
            image::Rgb(if bar(x) { [20, i as u8, 90] } else { [200, 200 - y as u8, 120] })
        });
        picture.save(pictures.join(format!("{i:02}.png"))).expect("scratch is writable");
    }
}

#[test]
fn own_images_and_questions_run_with_the_papers_settings_made_to_fit() {
    let home = tempfile::tempdir().unwrap();
    belongings(home.path());
    let questions: String = (0..IMAGES)
        .map(|i| {
            format!("{{\"image\": \"pictures/{i:02}.png\", \"question\": \"How many bars does this picture show?\"}}\n")
        })
        .collect();
    std::fs::write(home.path().join("questions.jsonl"), questions).unwrap();
    let run = home.path().join("run");
    let dir_setting = format!("run.dir={}", run.display());
    let mut args = readme_line(&home.path().join("tiny"), &home.path().join("questions.jsonl"));
    // Beside other runs of this machine.
    for set in [dir_setting.as_str(), "cluster.listen=127.0.0.1:0", "cluster.http=127.0.0.1:0"] {
        args.extend(["--set".into(), set.into()]);
    }
    args.extend(["--recipe".into(), "mm_upt".into()]);
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let cluster = Cluster::start(&run, &args);
    cluster.wait_for_steps(1, DEADLINE);
    let output = cluster.log();
    for part in [
        "responses of at most 512 tokens instead of 2048",
        "30 rows per step instead of 512",
        "does not measure accuracy",
        "optim.learning_rate = 1e-6 is low for a model of 1.2 M",
    ] {
        assert!(output.contains(part), "it is not said: {part}\n{output}");
    }
    let used = std::fs::read_to_string(run.join("config.resolved.toml")).unwrap();
    assert!(
        used.contains("suffix = \"method\"") && used.contains("temperature = 0.7"),
        "not the method's settings:\n{used}"
    );
}

#[test]
fn images_alone_get_one_line_that_says_what_to_set() {
    let home = tempfile::tempdir().unwrap();
    belongings(home.path());
    let args = readme_line(&home.path().join("tiny"), &home.path().join("pictures"));
    let out = Command::new(executable("coordinator")).args(&args).current_dir(home.path()).output().unwrap();
    let output = String::from_utf8_lossy(&out.stderr);
    assert!(!out.status.success(), "{output}");
    assert_eq!(output.trim().lines().count(), 1, "{output}");
    assert!(output.contains("data.template"), "{output}");
    assert!(!home.path().join("runs").exists(), "a run was begun");
}
