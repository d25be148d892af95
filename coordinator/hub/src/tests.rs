//! Downloads from a mock hub.
#![allow(clippy::unwrap_used)]

use super::fetch::Hub;
use super::{Backends, Name, Part, parse};
use quorum_cluster::process::poll_for;
use quorum_core::digest::sha256_hex;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

const COMMIT: &str = "0123456789abcdef0123456789abcdef01234567";
const FILES: [(&str, &str); 11] = [
    ("config.json", r#"{"model_type": "gemma3"}"#),
    ("tokenizer.json", "{\"version\": 1}"),
    ("model.safetensors", "weights"),
    ("model.fp16.safetensors", "a variant"),
    ("model.safetensors.index.json", r#"{"weight_map": {"a": "part-1.safetensors", "b": "part-2.safetensors"}}"#),
    ("part-1.safetensors", "wei"),
    ("part-2.safetensors", "ghts"),
    ("pytorch_model.bin", "the same weights"),
    ("consolidated.safetensors", "and again"),
    ("onnx/model.safetensors", "and again"),
    (".gitattributes", ""),
];
const DATA: [(&str, &str); 6] = [
    ("Art/dev-00000-of-00001.parquet", "art"),
    ("Math/dev-00000-of-00002.parquet", "twice"),
    ("Math/dev-00001-of-00002.parquet", "twice"),
    ("Math/validation-00000-of-00001.parquet", "more"),
    ("Math/test-00000-of-00002.parquet", "arrives"),
    ("Math/test-00001-of-00002.parquet", "refused"),
];

/// When the rate limit of `a/limited` began.
static START: OnceLock<Instant> = OnceLock::new();

/// Where it listens, and the requests that came.
fn hub(silent: bool) -> (String, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let requests = Arc::new(Mutex::new(Vec::new()));
    let seen = requests.clone();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let seen = seen.clone();
            std::thread::spawn(move || answer(stream, &seen, silent));
        }
    });
    (address, requests)
}

fn answer(mut stream: TcpStream, seen: &Mutex<Vec<String>>, silent: bool) -> Option<()> {
    let mut lines = BufReader::new(stream.try_clone().ok()?).lines().map_while(Result::ok);
    let request = lines.next()?;
    let headers: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let header = |name: &str| headers.iter().find_map(|line| line.strip_prefix(name));
    seen.lock().unwrap().push(request.clone());
    let (method, path) = request.strip_suffix(" HTTP/1.1")?.split_once(' ')?;
    let downloads = || seen.lock().unwrap().iter().filter(|request| request.contains("/resolve/")).count();
    if path.contains("/resolve/") {
        let refusal = match path.split('/').nth(2)? {
            "gated" => Some("401 Unauthorized\r\nX-Error-Code: GatedRepo"),
            "limited" if downloads() <= 3 => Some("429 Too Many Requests\r\nRateLimit: \"resolvers\";r=0;t=4"),
            "limited" if START.get()?.elapsed() < Duration::from_secs(4) => Some("400 Too Early"),
            "blocked" => Some("429 Too Many Requests\r\nRetry-After: 86400"),
            // Answers only while a second file is asked for.
            "pairs" => {
                poll_for(Duration::from_secs(5), || (downloads() > 1).then_some(None)).unwrap_or(Some("400 Alone"))
            }
            _ => None,
        };
        if let Some(refusal) = refusal {
            return write!(stream, "HTTP/1.1 {refusal}\r\nConnection: close\r\n\r\n").ok();
        }
    }
    // Two hops to another origin, where a token is refused.
    if path.contains("/moved/resolve/") && !path.starts_with("/cdn/2") {
        let next = if path.starts_with("/cdn/1") { path.replace("/cdn/1", "/cdn/2") } else { format!("/cdn/1{path}") };
        let port = stream.local_addr().ok()?.port();
        let head =
            format!("HTTP/1.1 302 Found\r\nLocation: http://localhost:{port}{next}\r\nConnection: close\r\n\r\n");
        return stream.write_all(head.as_bytes()).ok();
    }
    let files = if path.contains("/datasets/") { &DATA[..] } else { &FILES };
    let tree: Vec<_> = files
        .iter()
        .filter(|(file, _)| !path.contains("/sharded") || *file != "model.safetensors")
        .map(|(path, text)| {
            let lfs = path.ends_with(".safetensors").then(|| serde_json::json!({"oid": sha256_hex(text.as_bytes())}));
            let oid = crate::snapshot::git_id(text.as_bytes(), text.len() as u64).unwrap();
            serde_json::json!({"type": "file", "oid": oid, "size": text.len(), "path": path, "lfs": lfs})
        })
        .collect();
    let file = path.split_once(&format!("/resolve/{COMMIT}/")).and_then(|(_, name)| files.iter().find(|f| f.0 == name));
    let (status, body) = match file {
        _ if silent => {
            std::thread::sleep(Duration::from_secs(30));
            return None;
        }
        _ if path.contains("/private") && header("authorization: ") != Some("Bearer secret") => {
            ("401 Unauthorized", "{}".to_owned())
        }
        _ if path.starts_with("/cdn/") && header("authorization: ").is_some() => ("400 Bad Request", String::new()),
        Some((_, "refused")) if method == "GET" => {
            std::thread::sleep(Duration::from_secs(1));
            ("403 Forbidden", "the link has expired".to_owned())
        }
        Some((_, text)) => match header("range: bytes=") {
            Some(from) => ("206 Partial Content", text[from.trim_end_matches('-').parse().ok()?..].to_owned()),
            None => ("200 OK", (*text).to_owned()),
        },
        None if path.contains("cursor=2") => ("200 OK", serde_json::json!(tree[2..]).to_string()),
        None if path.contains("/tree/") => ("200 OK", serde_json::json!(tree[..2]).to_string()),
        None => ("200 OK", serde_json::json!({"id": "a/model", "sha": COMMIT}).to_string()),
    };
    // As a mirror sends it: the link names another host.
    let link =
        if path.ends_with("?recursive=true") { "Link: <http://127.0.0.1:9/t?cursor=2>; rel=\"next\"\r\n" } else { "" };
    let head = format!(
        "HTTP/1.1 {status}\r\n{link}Content-Length: {}\r\nETag: \"{}\"\r\nX-Repo-Commit: {COMMIT}\r\nConnection: close\r\n\r\n",
        body.len(),
        blake3::hash(body.as_bytes()).to_hex()
    );
    stream.write_all(head.as_bytes()).ok()?;
    let sent = if path.contains("/flaky/resolve/") { 1 } else { body.len() };
    stream.write_all(&body.as_bytes()[..sent]).ok()
}

fn at(endpoint: &str, cache: &Path) -> Hub {
    let silence = Duration::from_secs(20);
    Hub { endpoint: endpoint.to_owned(), token: None, cache: cache.to_owned(), offline: false, silence }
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
    let cpu = Some(&[][..]);
    for (learner, sampler, fix) in
        [(cpu, None, Some("backend=torch")), (None, cpu, Some("'vllm serve a/model'")), (None, None, None)]
    {
        let backends = Backends::on(learner, sampler);
        let dir = hub.snapshot(&name("a/model", false), Part::For(backends)).unwrap();
        assert_eq!(dir.join("model.safetensors").exists(), fix.is_none());
        assert!(backends.refusal(&dir, "hf://a/model").unwrap_or_default().ends_with(fix.unwrap_or_default()));
    }
    let qwen = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures/qwen3_5"));
    assert_eq!(Backends::on(cpu, cpu).refusal(qwen, "m"), None);
    assert!(Backends::on(Some(&["cuda:0".into()]), cpu).refusal(qwen, "m").unwrap().contains("on GPUs"));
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
    let (hub, model) = (at(&hub(false).0, tmp.path()), name("a/sharded", false));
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
    let (hub, dev) = (at(&endpoint, tmp.path()), name("hf://a/data/Math@v1#dev", true));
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
    let (hub, model) = (at(&hub(false).0, tmp.path()), name("a/model", false));
    let blob = tmp.path().join("models--a--model/blobs").join(sha256_hex(b"weights"));
    std::fs::create_dir_all(blob.parent().unwrap()).unwrap();
    // Only a download that keeps these bytes can fail the checksum.
    std::fs::write(blob.with_extension("incomplete"), "WEI").unwrap();
    let error = hub.snapshot(&model, Part::Whole).unwrap_err();
    assert!(error.contains("model.safetensors arrived with the wrong checksum") && !blob.exists(), "{error}");
    std::fs::write(blob.with_extension("incomplete"), "wei").unwrap();
    let link = hub.snapshot(&model, Part::Whole).unwrap().join("model.safetensors");
    assert_eq!(link.canonicalize().unwrap(), blob.canonicalize().unwrap());
    assert_eq!(std::fs::read(link).unwrap(), b"weights");
}

#[test]
fn the_environment_names_the_cache_and_the_token() {
    let tmp = tempfile::tempdir().unwrap();
    let (home, endpoint) = (tmp.path().to_str().unwrap(), hub(false).0);
    std::fs::write(tmp.path().join("token"), "secret\n").unwrap();
    let with = |set: &[(&str, &str)]| Hub::of_environment(|name| Some(set.iter().find(|v| v.0 == name)?.1.to_owned()));
    assert_eq!(with(&[("HOME", "/h")]).cache, Path::new("/h/.cache/huggingface/hub"));
    assert_eq!(with(&[("HF_HOME", home), ("HF_HUB_CACHE", "/c")]).cache, Path::new("/c"));
    assert_eq!(with(&[("HF_HOME", home), ("HF_TOKEN", "own")]).token.unwrap(), "own");
    assert_eq!(with(&[("HF_HOME", home), ("HF_HUB_DISABLE_IMPLICIT_TOKEN", "1")]).token, None);
    assert!(with(&[("TRANSFORMERS_OFFLINE", "1")]).offline && !with(&[("HF_HUB_OFFLINE", "0")]).offline);
    let logged_in = with(&[("HF_HOME", home), ("HF_ENDPOINT", &endpoint)]);
    assert!(logged_in.snapshot(&name("a/private", false), Part::Whole).unwrap().starts_with(tmp.path().join("hub")));
}

#[test]
fn downloads_follow_redirects_without_the_token_and_outlast_broken_connections() {
    let tmp = tempfile::tempdir().unwrap();
    let hub = Hub { token: Some("secret".into()), ..at(&hub(false).0, tmp.path()) };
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

#[test]
fn a_file_that_another_process_downloads_is_waited_for_while_it_grows() {
    let tmp = tempfile::tempdir().unwrap();
    let ((endpoint, requests), id) = (hub(false), sha256_hex(b"weights"));
    let hub = Hub { silence: Duration::from_secs(5), ..at(&endpoint, tmp.path()) };
    let [locks, blobs] = [".locks/models--a--model", "models--a--model/blobs"].map(|dir| tmp.path().join(dir));
    [&locks, &blobs].iter().for_each(|dir| std::fs::create_dir_all(dir).unwrap());
    let lock = std::fs::File::create(locks.join(format!("{id}.lock"))).unwrap();
    lock.lock().unwrap();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let partial = blobs.join(format!("{id}.incomplete"));
            // Longer than the timeout for silence, and than the 10 s that hf-hub waits.
            for bytes in 1..=7 {
                std::fs::write(&partial, &"weights"[..bytes]).unwrap();
                std::thread::sleep(Duration::from_millis(1500));
            }
            std::fs::rename(partial, blobs.join(id)).unwrap();
            drop(lock);
        });
        let dir = hub.snapshot(&name("a/model", false), Part::Whole).unwrap();
        assert_eq!(std::fs::read(dir.join("model.safetensors")).unwrap(), b"weights");
    });
    assert!(!requests.lock().unwrap().iter().any(|request| request.contains("/model.safetensors")));
}
