//! Caches an endpoint's replies so that no request is billed twice: one JSON line each, synced to disk on arrival.

use super::request::Prompt;
use crate::runs::digest::digest_text;
use anyhow::{Context, bail};
use quorum_votes::ballot::Ballot;
use quorum_votes::reply::strip_markup;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::fs::{DirBuilder, File, TryLockError};
use std::io::{Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// How every stored refusal begins.
const REFUSED: &str = "it refused: ";

/// An endpoint's finished reply to a question.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum StoredReply {
    Response(String),
    /// The reason for refusing.
    Refusal(String),
}

impl StoredReply {
    pub fn refusal(why: &str) -> Self {
        Self::Refusal(format!("{REFUSED}{why}"))
    }

    pub fn to_ballot(&self, prompt: &Prompt) -> Ballot {
        match self {
            Self::Response(text) => prompt.read_reply(text),
            Self::Refusal(why) => Ballot::abstention(why),
        }
    }

    /// Whether a reply under a key with a token limit makes a request needless. Such a reply may be empty, may be a
    /// cut-off one stored as a refusal, and was not asked to be short.
    pub fn is_still_usable(&self, prompt: &Prompt) -> bool {
        match self {
            Self::Response(_) if prompt.is_short() => self.to_ballot(prompt).answer().is_some(),
            Self::Response(text) => !strip_markup(text).is_empty(),
            Self::Refusal(why) => why.starts_with(REFUSED),
        }
    }
}

/// The file of one model at one endpoint, locked while it is open.
pub(super) struct ReplyCache {
    pub path: PathBuf,
    file: File,
    /// By the hash of the request.
    known: HashMap<String, StoredReply>,
}

impl ReplyCache {
    pub fn open(dir: &Path, url: &str, model: &str) -> anyhow::Result<Self> {
        let path = dir.join(digest_text(&format!("{url}#{model}")) + ".jsonl");
        let unusable = || format!("cannot keep its answers in {}; set cache.dir", path.display());

        // The directory is private, because replies reveal the content of the user's images.
        DirBuilder::new().recursive(true).mode(0o700).create(dir).with_context(unusable)?;
        let mut file = File::options().read(true).append(true).create(true).open(&path).with_context(unusable)?;
        if let Err(TryLockError::WouldBlock) = file.try_lock() {
            bail!("another command is asking it and holds {}; wait for that one", path.display());
        }

        let mut text = Vec::new();
        file.read_to_end(&mut text).with_context(unusable)?;
        // Terminate a line torn by a crash, so that it does not corrupt the next one.
        if text.last().is_some_and(|&byte| byte != b'\n') {
            file.write_all(b"\n").with_context(unusable)?;
        }

        let lines = text.split(|&byte| byte == b'\n');
        let known = lines.filter_map(|line| serde_json::from_slice(line).ok()).collect();
        Ok(Self { path, file, known })
    }

    pub fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    pub fn get(&self, request: &str) -> Option<&StoredReply> {
        self.known.get(request)
    }

    pub fn put(&mut self, request: &str, reply: StoredReply) -> anyhow::Result<()> {
        let line = serde_json::to_string(&(request, &reply))? + "\n";
        let written = self.file.write_all(line.as_bytes()).and_then(|()| self.file.sync_data());
        written.with_context(|| format!("cannot write {}", self.path.display()))?;
        self.known.insert(request.to_owned(), reply);
        Ok(())
    }
}
