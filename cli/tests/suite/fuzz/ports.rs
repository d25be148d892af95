//! Fuzzes the coordinator's two ports with raw bytes.

use crate::fake::coordinator::Coordinator;
use crate::fake::learner::Learner;
use crate::fake::worker::Worker;
use crate::fuzz::{bytes, survives};
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::sync::{Mutex, Once};
use std::time::Duration;
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// Timeout for a response.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

/// The last panic of a server's task, which its runtime would swallow.
static PANIC: Mutex<Option<String>> = Mutex::new(None);

/// A coordinator for a two-step run.
pub struct Served {
    pub coordinator: Coordinator,
    /// The runtime for the test's clients.
    pub runtime: Runtime,
    pub dir: TempDir,
}

impl Served {
    pub fn start(set: &[&str]) -> Self {
        static HOOK: Once = Once::new();
        HOOK.call_once(|| {
            let before = std::panic::take_hook();
            std::panic::set_hook(Box::new(move |panic| {
                if tokio::runtime::Handle::try_current().is_ok() {
                    *PANIC.lock().unwrap() = Some(panic.to_string());
                }
                before(panic);
            }));
        });
        let dir = tempfile::tempdir().unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let set = [&["run.steps=2", "cluster.heartbeat_seconds=30"], set].concat();
        Self { coordinator: Coordinator::start(dir.path(), &set), runtime, dir }
    }

    pub fn finished() -> Self {
        let served = Self::start(&[]);
        let url = &served.coordinator.url;
        served.runtime.block_on(async {
            tokio::spawn(Worker::join(url, "w").await.unwrap().work(Duration::ZERO));
            Learner::join(url, "l", served.dir.path()).await.unwrap().work(None).await.unwrap();
            served.coordinator.ended().await;
        });
        served
    }

    /// Asserts that no task has panicked and that the actor still responds, and returns the run's status.
    pub fn alive(&self) -> serde_json::Value {
        let status = self.runtime.block_on(self.coordinator.handle.status());
        let panic = PANIC.lock().unwrap().take();
        assert_eq!(panic, None);
        status.unwrap()
    }

    /// Sends `bytes` and returns the start of the response.
    /// Unless the request is `whole`, shuts down the write side to mark its end.
    fn call(&self, address: &str, bytes: &[u8], whole: bool) -> [u8; 12] {
        let mut stream = TcpStream::connect(address.trim_start_matches("http://")).unwrap();
        stream.set_read_timeout(Some(RESPONSE_TIMEOUT)).unwrap();
        // The server may close the connection at any time.
        let _ = stream.write_all(bytes);
        if !whole {
            let _ = stream.shutdown(Shutdown::Write);
        }
        let mut answer = [0; 12];
        let silent = stream.read_exact(&mut answer).is_err_and(|e| e.kind() == ErrorKind::WouldBlock);
        assert!(!silent, "neither an answer nor an end");
        self.alive();
        answer
    }
}

fn get(path: &[u8]) -> Vec<u8> {
    [b"GET ", path, b" HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n"].concat()
}

#[test]
fn what_comes_to_the_ports() {
    let served = Served::finished();
    let http = &served.coordinator.http;
    let grpc = &served.coordinator.url;
    let paths = bytes(&[
        "/api/v1/steps?from=1&keys=loss,step",
        "/api/v1/groups?limit=3&outcome=tie&step=1&missing=true",
        "/api/v1/groups?text=row%203&order=change&max_agreement=0.9",
        "/api/v1/groups/1/2",
        "/api/v1/prompts/3",
        "/api/v1/steps.csv",
        "/metrics",
        "/healthz",
    ]);
    let answered = || paths.iter().all(|path| served.call(http, &get(path), true) == *b"HTTP/1.1 200");
    assert!(answered());
    survives("api", &paths, |path| _ = served.call(http, &get(path), true));
    survives("http", &[get(b"/api/v1/run")], |bytes| _ = served.call(http, bytes, false));
    let begins =
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\x06\x04\0\0\0\0\0\0\x04\0\0\xff\xff\0\0\x02\x01\x05\0\0\0\x01\x82\x84";
    survives("http2", &[begins.to_vec()], |bytes| _ = served.call(grpc, bytes, false));
    assert!(answered());
}
