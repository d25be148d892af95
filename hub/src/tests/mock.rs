//! A hub on loopback. Some repositories misbehave as their name says, and a test's script can answer in its place.

use quorum_cluster::process::poll_for;
use quorum_core::digest::sha256_hex;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

pub const COMMIT: &str = "0123456789abcdef0123456789abcdef01234567";
pub const FILES: [(&str, &str); 11] = [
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
pub const DATA: [(&str, &str); 6] = [
    ("Art/dev-00000-of-00001.parquet", "art"),
    ("Math/dev-00000-of-00002.parquet", "twice"),
    ("Math/dev-00001-of-00002.parquet", "twice"),
    ("Math/validation-00000-of-00001.parquet", "more"),
    ("Math/test-00000-of-00002.parquet", "arrives"),
    ("Math/test-00001-of-00002.parquet", "refused"),
];

/// When the rate limit of `a/limited` began.
pub static START: OnceLock<Instant> = OnceLock::new();

/// Paths with their content.
pub type Files = &'static [(&'static str, &'static str)];

pub struct Request {
    pub path: String,
    headers: Vec<String>,
    stream: TcpStream,
}

impl Request {
    fn read(stream: TcpStream, seen: &Mutex<Vec<String>>) -> Option<Self> {
        let mut lines = BufReader::new(stream.try_clone().ok()?).lines().map_while(Result::ok);
        let first = lines.next()?;
        let path = first.split(' ').nth(1)?.to_owned();
        let headers = lines.take_while(|line| !line.is_empty()).collect();
        seen.lock().unwrap().push(first);
        Some(Self { path, headers, stream })
    }

    /// What follows `start` in a header.
    pub fn header(&self, start: &str) -> Option<&str> {
        self.headers.iter().find_map(|line| line.strip_prefix(start))
    }

    /// `head` is the status, with any further headers.
    pub fn reply(&self, head: &str, body: &str) -> bool {
        let _ = write!(&self.stream, "HTTP/1.1 {head}\r\nConnection: close\r\n\r\n{body}");
        true
    }

    /// Sends `start`, and then nothing until the client hangs up.
    pub fn stall_after(&self, start: &str) -> bool {
        let _ = (&self.stream).write_all(start.as_bytes());
        let _ = self.stream.set_read_timeout(Some(Duration::from_secs(60)));
        let _ = self.stream.peek(&mut [0]);
        true
    }
}

/// Where it listens, and the requests that came.
pub fn hub(silent: bool) -> (String, Arc<Mutex<Vec<String>>>) {
    scripted_hub(&FILES, move |request| silent && request.stall_after(""))
}

/// A hub whose models have these files. `script` sees each request first, and returns whether it has answered.
pub fn scripted_hub(
    files: Files,
    script: impl Fn(&Request) -> bool + Send + Sync + 'static,
) -> (String, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let requests = Arc::new(Mutex::new(Vec::new()));
    let seen = requests.clone();
    let serve = Arc::new(move |stream| {
        let request = Request::read(stream, &seen)?;
        if script(&request) { Some(()) } else { answer(&request, files, &seen) }
    });
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let serve = serve.clone();
            std::thread::spawn(move || serve(stream));
        }
    });
    (address, requests)
}

fn answer(request: &Request, files: Files, seen: &Mutex<Vec<String>>) -> Option<()> {
    let mut stream = &request.stream;
    let path = request.path.as_str();
    let header = |start| request.header(start);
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
    let files = if path.contains("/datasets/") { &DATA[..] } else { files };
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
        _ if path.contains("/private") && header("authorization: ") != Some("Bearer secret") => {
            ("401 Unauthorized", "{}".to_owned())
        }
        _ if path.starts_with("/cdn/") && header("authorization: ").is_some() => ("400 Bad Request", String::new()),
        Some((_, "refused")) => {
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
        "HTTP/1.1 {status}\r\n{link}Content-Length: {}\r\nETag: \"{}\"\r\nX-Repo-Commit: {COMMIT}\r\nConnection: \
         close\r\n\r\n",
        body.len(),
        blake3::hash(body.as_bytes()).to_hex()
    );
    stream.write_all(head.as_bytes()).ok()?;
    let sent = if path.contains("/flaky/resolve/") { 1 } else { body.len() };
    stream.write_all(&body.as_bytes()[..sent]).ok()
}
