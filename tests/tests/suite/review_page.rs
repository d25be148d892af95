//! `quorum review`, driven through the requests that its page makes.

use serde_json::{Value, json};
use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// A running review, which is killed when it is dropped.
pub struct Page {
    child: Child,
    client: reqwest::blocking::Client,
    items: OnceCell<BTreeMap<String, Value>>,
    pub origin: String,
    pub token: String,
    /// What it printed up to its address.
    pub notes: String,
}

impl Page {
    pub fn start(review: &mut Command) -> Self {
        let mut child = review.arg("--http=127.0.0.1:0").stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let mut printed = BufReader::new(child.stderr.as_mut().unwrap());
        let mut notes = String::new();
        while !notes.contains("/#") && printed.read_line(&mut notes).unwrap() > 0 {}
        let (origin, token) = notes.trim().rsplit_once(" at ").and_then(|(_, url)| url.split_once("/#")).expect(&notes);
        let client = reqwest::blocking::ClientBuilder::from(quorum_cluster::http::client().no_proxy()).build().unwrap();
        Self { child, client, items: OnceCell::new(), origin: origin.into(), token: token.into(), notes }
    }

    pub fn send(&self, action: &Value, origin: &str, token: &str) -> (u16, String) {
        let request =
            self.client.post(format!("{}/api/review", self.origin)).header("content-type", "application/json");
        let reply = request.header("origin", origin).bearer_auth(token).body(action.to_string()).send().unwrap();
        (reply.status().as_u16(), reply.text().unwrap())
    }

    pub fn post(&self, action: Value) -> Value {
        let (status, body) = self.send(&action, &self.origin, &self.token);
        assert_eq!(status, 200, "{body}");
        serde_json::from_str(&body).unwrap()
    }

    /// An action that is stale gives the state and changes nothing.
    pub fn state(&self) -> Value {
        self.post(json!({"action": "skip", "item": "stale"}))
    }

    /// The item of each row on the grid's first pages, by name.
    pub fn items(&self) -> &BTreeMap<String, Value> {
        self.items.get_or_init(|| self.list_items())
    }

    fn list_items(&self) -> BTreeMap<String, Value> {
        let grid = |group: &Value| self.post(json!({"action": "grid", "group": group, "page": 0}));
        let mut items = BTreeMap::new();
        for group in grid(&Value::Null)["groups"].as_array().unwrap() {
            for tile in grid(&group["group"])["tiles"].as_array().unwrap() {
                let row = self.post(json!({"action": "row", "item": tile["item"]}));
                items.insert(row["name"].as_str().unwrap().to_owned(), tile["item"].clone());
            }
        }
        items
    }

    /// Corrects a row of the grid.
    pub fn pick(&self, name: &str, answer: impl Into<Value>) -> &Self {
        self.post(json!({"action": "label", "item": self.items()[name], "answer": answer.into(), "picked": true}));
        self
    }

    pub fn finish(&self) {
        self.post(json!({"action": "finish"}));
    }

    /// Presses Ctrl-C, and waits for the end.
    pub fn interrupt(mut self) {
        quorum_tests::signal(self.child.id().cast_signed(), libc::SIGINT);
        let has_ended = || self.child.try_wait().unwrap();
        assert!(quorum_cluster::process::poll_for(Duration::from_secs(120), has_ended).is_some());
    }

    /// The error that an action gets.
    pub fn refusal(&self, action: Value) -> String {
        let (status, body) = self.send(&action, &self.origin, &self.token);
        assert_eq!(status, 500, "{body}");
        body
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}
