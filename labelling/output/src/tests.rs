use super::*;
use std::os::unix::fs::symlink;

const REPORT: &str = "<!doctype html>\n<script>window.QUORUM_REPORT = {};</script>";

#[test]
fn no_name_of_an_input_is_an_output() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    let read = ["set/data/test-0.parquet", "blob", "labels", "model/config.json", "run/ledger.db", "a.JPG"];
    let results = ["model/eval.jsonl", "run/eval-mine.jsonl", "run/report.html"];
    for name in read.iter().chain(&results) {
        fs::create_dir_all(at(name).parent().unwrap()).unwrap();
        fs::write(at(name), REPORT).unwrap();
    }
    fs::copy(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures/circles/red.png"), at("photo")).unwrap();
    for (target, link) in [("blob", "set/data/test-1.parquet"), ("labels", "soft"), ("set", "set/loop")] {
        symlink(at(target), at(link)).unwrap();
    }
    fs::hard_link(at("run/ledger.db"), at("hard")).unwrap();
    let mut config = quorum_core::RunConfig::default();
    [config.model.path, config.data.test, config.data.train_labels] =
        ["model", "set#test", "labels"].map(|name| at(name).display().to_string());
    let inputs = Inputs::from_config(&config).run(&at("run"));
    let indirect = ["soft", "hard", "photo", "none/../labels", "set/test-2.jsonl", "run/eval-7.jsonl", "run", "none/a"];
    for name in read.iter().chain(&indirect) {
        assert!(Output::new(&at(name), &inputs, OutputKind::Report).is_err(), "{name}");
    }
    for name in results.iter().chain(&["set/results.jsonl"]) {
        Output::new(&at(name), &inputs, OutputKind::Report).unwrap().write("new").unwrap();
        assert_eq!(fs::read(at(name)).unwrap(), b"new");
    }
    assert!(["model", "labels", "run/checkpoints/new"].iter().all(|name| directory(&at(name)).is_err()));
    assert!(directory(&at("run/new/model")).is_ok());
}

#[test]
fn a_failed_write_leaves_the_old_file_and_a_link_stays_a_link() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    let link = dir.path().join("link");
    symlink("file", &link).unwrap();
    let output = Output::new(&link, &Inputs::default(), OutputKind::Report).unwrap();
    output.write("old").unwrap();
    let failed = output.write_with::<()>(|draft| {
        fs::write(draft, "half")?;
        anyhow::bail!("disk full")
    });
    assert!(failed.is_err());
    assert!(link.is_symlink());
    assert_eq!((fs::read(&file).unwrap(), fs::read_dir(dir.path()).unwrap().count()), (b"old".into(), 2));
    assert!(Output::fresh(&file, &Inputs::default()).is_err());
}
