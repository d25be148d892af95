//! Downloads from a mock hub.
#![allow(clippy::unwrap_used)]

mod beside_python;
mod environment;
mod formats;
mod mock;
mod stalls;
mod tokens;

use super::environment::Hub;
use super::{Backends, Name, Part, parse};
use mock::{COMMIT, DATA, FILES, START, hub};
use quorum_core::digest::sha256_hex;
use std::path::Path;
use std::time::{Duration, Instant};

fn with_variables(set: &[(&str, &str)]) -> Hub {
    Hub::from_environment(|name| set.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned()))
}

fn at(endpoint: &str, cache: &Path) -> Hub {
    let silence = Duration::from_secs(20);
    Hub { endpoint: endpoint.to_owned(), token: None, cache: cache.to_owned(), silence, ..with_variables(&[]) }
}

fn name(path: &str, data: bool) -> Name {
    parse(path, data).unwrap()
}

fn names(dir: &Path) -> Vec<String> {
    let mut names: Vec<_> =
        std::fs::read_dir(dir).unwrap().flatten().map(|e| e.file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[test]
fn weights_are_fetched_only_for_backends_that_can_compute_them() {
    let tmp = tempfile::tempdir().unwrap();
    let hub = at(&hub(false).0, tmp.path());
    for (learner, sampler, fix) in
        [(true, false, Some("backend=torch")), (false, true, Some("--device auto")), (false, false, None)]
    {
        let backends = Backends::new(learner, sampler);
        let dir = hub.snapshot(&name("a/model", false), Part::For(backends)).unwrap();
        assert_eq!(dir.join("model.safetensors").exists(), fix.is_none());
        assert!(backends.refusal(&dir, "hf://a/model").unwrap_or_default().ends_with(fix.unwrap_or_default()));
    }
    let qwen = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures/qwen3_5"));
    assert_eq!(Backends::new(true, true).refusal(qwen, "m"), None);
}

#[test]
fn a_model_is_fetched_once_and_found_without_the_hub() {
    let tmp = tempfile::tempdir().unwrap();
    let (endpoint, requests) = hub(false);
    let hub = at(&endpoint, tmp.path());
    let model = name("hf://a/model", false);
    let dir = hub.snapshot(&model, Part::Shapes).unwrap();
    assert_eq!(names(&dir), ["config.json", "tokenizer.json"]);
    let offline = Hub { endpoint: "http://127.0.0.1:9".into(), offline: true, ..hub.clone() };
    assert!(offline.snapshot(&model, Part::Whole).unwrap_err().contains("lacks `model.safetensors`"));
    assert_eq!(hub.snapshot(&model, Part::Whole).unwrap(), dir);
    assert_eq!(names(&dir), ["config.json", "model.safetensors", "tokenizer.json"]);
    assert_eq!(std::fs::read(dir.join("model.safetensors")).unwrap(), b"weights");
    assert_eq!(super::named(&dir.display().to_string()).unwrap(), "a/model");
    let files = || {
        requests
            .lock()
            .unwrap()
            .iter()
            .filter(|request| request.starts_with("GET") && request.contains("/resolve/"))
            .count()
    };
    assert_eq!((files(), hub.snapshot(&model, Part::Whole).unwrap(), files()), (3, dir.clone(), 3));
    assert_eq!(offline.snapshot(&model, Part::Whole).unwrap(), dir);
    let error = offline.snapshot(&name("hf://a/other", false), Part::Whole).unwrap_err();
    assert!(error.contains("HF_HUB_OFFLINE"), "{error}");
}

#[test]
fn only_the_shards_of_the_index_are_fetched_and_all_are_needed_offline() {
    let tmp = tempfile::tempdir().unwrap();
    let hub = at(&hub(false).0, tmp.path());
    let model = name("a/sharded", false);
    let dir = hub.snapshot(&model, Part::Whole).unwrap();
    let weights = ["model.safetensors.index.json", "part-1.safetensors", "part-2.safetensors"];
    assert_eq!(names(&dir), [&["config.json"], &weights[..], &["tokenizer.json"]].concat());
    let offline = Hub { offline: true, ..hub };
    assert_eq!(offline.snapshot(&model, Part::Whole).unwrap(), dir);
    std::fs::remove_file(dir.join("part-2.safetensors")).unwrap();
    assert!(offline.snapshot(&model, Part::Whole).unwrap_err().contains("lacks `part-2.safetensors`"));
}

#[test]
fn a_cached_model_is_used_when_the_hub_does_not_answer() {
    let tmp = tempfile::tempdir().unwrap();
    let model = name("a/model", false);
    let dir = at(&hub(false).0, tmp.path()).snapshot(&model, Part::Whole).unwrap();
    let silent = Hub { silence: Duration::from_millis(400), ..at(&hub(true).0, tmp.path()) };
    assert_eq!(silent.snapshot(&model, Part::Whole).unwrap(), dir);
}

#[test]
fn only_the_subset_and_split_are_fetched_and_identical_files_once() {
    let tmp = tempfile::tempdir().unwrap();
    let (endpoint, requests) = hub(false);
    let hub = at(&endpoint, tmp.path());
    let dev = name("hf://a/data/Math@v1#dev", true);
    let count = |start: &str| requests.lock().unwrap().iter().filter(|request| request.starts_with(start)).count();
    let error = hub.snapshot(&name("hf://a/data#dev", true), Part::Shapes).unwrap_err();
    assert!(error.contains("Art, Math"), "{error}");
    let dir = hub.snapshot(&dev, Part::Whole).unwrap();
    assert_eq!(names(&dir), ["Math"]);
    assert_eq!(names(&dir.join("Math")), ["dev-00000-of-00002.parquet", "dev-00001-of-00002.parquet"]);
    assert_eq!((count("GET /api/datasets/a/data/revision/v1"), count("GET /datasets/a/data/resolve")), (1, 1));
    let offline = Hub { offline: true, ..hub };
    assert_eq!(offline.snapshot(&dev, Part::Whole).unwrap(), dir);
    let error = offline.snapshot(&name("hf://a/data/Math@v1#validation", true), Part::Whole).unwrap_err();
    assert!(error.contains("lacks `Math/validation"), "{error}");
}

#[test]
fn a_failed_file_is_discarded_and_finished_ones_are_kept() {
    let tmp = tempfile::tempdir().unwrap();
    let error = at(&hub(false).0, tmp.path()).snapshot(&name("hf://a/data/Math#test", true), Part::Whole).unwrap_err();
    assert!(error.contains(DATA[5].0), "{error}");
    let dir = tmp.path().join("datasets--a--data/snapshots").join(COMMIT);
    assert_eq!([4, 5].map(|i| dir.join(DATA[i].0).exists()), [true, false]);
}

#[test]
fn what_the_hub_does_not_give_is_said_with_the_way_out() {
    let tmp = tempfile::tempdir().unwrap();
    let (endpoint, _) = hub(false);
    let error = at(&endpoint, tmp.path()).snapshot(&name("hf://a/private", false), Part::Whole).unwrap_err();
    assert!(error.contains("HF_TOKEN"), "{error}");
    let error = at("http://127.0.0.1:9", tmp.path()).snapshot(&name("hf://a/model", false), Part::Whole).unwrap_err();
    assert!(error.contains("unreachable") && error.contains("HF_ENDPOINT"), "{error}");
    let (endpoint, _) = hub(true);
    let silent = Hub { silence: Duration::from_millis(400), ..at(&endpoint, tmp.path()) };
    let error = silent.snapshot(&name("hf://a/model", false), Part::Whole).unwrap_err();
    assert!(error.contains("nothing came from the hub"), "{error}");
}

#[test]
fn a_partial_file_is_resumed_and_its_checksum_is_verified() {
    let tmp = tempfile::tempdir().unwrap();
    let hub = at(&hub(false).0, tmp.path());
    let model = name("a/model", false);
    let blob = tmp.path().join("models--a--model/blobs").join(sha256_hex(b"weights"));
    std::fs::create_dir_all(blob.parent().unwrap()).unwrap();
    // Only a download that keeps these bytes can fail the checksum.
    std::fs::write(blob.with_extension("incomplete"), "WEI").unwrap();
    let error = hub.snapshot(&model, Part::Whole).unwrap_err();
    assert!(error.contains("model.safetensors arrived with the wrong checksum"), "{error}");
    assert!(!blob.exists(), "{error}");
    std::fs::write(blob.with_extension("incomplete"), "wei").unwrap();
    let link = hub.snapshot(&model, Part::Whole).unwrap().join("model.safetensors");
    assert_eq!(link.canonicalize().unwrap(), blob.canonicalize().unwrap());
    assert_eq!(std::fs::read(link).unwrap(), b"weights");
}

#[test]
fn downloads_follow_redirects_without_the_token_and_outlast_broken_connections() {
    let tmp = tempfile::tempdir().unwrap();
    let hub = Hub { token: with_variables(&[("HF_TOKEN", "secret")]).token, ..at(&hub(false).0, tmp.path()) };
    for model in ["a/moved", "a/flaky"] {
        let dir = hub.snapshot(&name(model, false), Part::Whole).unwrap();
        assert_eq!(std::fs::read_to_string(dir.join("config.json")).unwrap(), FILES[0].1);
    }
}

#[test]
fn a_rate_limit_is_waited_out_and_is_no_silence() {
    let tmp = tempfile::tempdir().unwrap();
    let hub = Hub { silence: Duration::from_secs(3), ..at(&hub(false).0, tmp.path()) };
    START.get_or_init(Instant::now);
    assert_eq!(names(&hub.snapshot(&name("a/limited", false), Part::Whole).unwrap()).len(), 3);
    let error = hub.snapshot(&name("a/blocked", false), Part::Whole).unwrap_err();
    assert!(error.contains("rate limit is reached; set HF_TOKEN"), "{error}");
}

#[test]
fn a_gated_model_asks_to_accept_its_terms() {
    let tmp = tempfile::tempdir().unwrap();
    let error = at(&hub(false).0, tmp.path()).snapshot(&name("a/gated", false), Part::Whole).unwrap_err();
    assert!(error.contains("accept the terms on the model's page"), "{error}");
}

#[test]
fn files_are_downloaded_side_by_side() {
    let tmp = tempfile::tempdir().unwrap();
    assert_eq!(names(&at(&hub(false).0, tmp.path()).snapshot(&name("a/pairs", false), Part::Whole).unwrap()).len(), 3);
}
