//! The frozen weights as a model directory. A server loads them before it samples: it may have been started with another model, or changed by an
//! earlier run, and cannot tell us which weights it holds.

use super::copies::{Copies, Copy};
use super::dialect::Wrong;
use super::server::Server;
use crate::error::WorkerError;
use crate::model::PATIENCE;
use bytes::Bytes;
use quorum_cluster::member::Session;
use quorum_cluster::weights::{ContentError, Sink, Stream, fetch_frozen};
use quorum_model::{Checkpoint, Layout, Partition, StoredWeights};
use serde_json::json;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

/// The directory, which is removed with the last clone.
#[derive(Clone)]
pub(crate) struct FrozenFiles {
    pub digest: String,
    pub copy: Arc<Copy>,
    /// Owns the parent directory, so it is dropped last.
    _copies: Arc<Copies>,
}

impl FrozenFiles {
    /// Streams the weights from the coordinator to disk, without holding them in memory.
    pub async fn fetch(
        session: &Session,
        model: &Checkpoint,
        parts: &Partition,
        copies: &Arc<Copies>,
    ) -> Result<Self, WorkerError> {
        let digest = session.reply.frozen_digest.clone();
        let side_files = |dir: &Path| {
            fs::create_dir_all(dir)?;
            Ok(model.side_files().iter().try_for_each(|(name, bytes)| fs::write(dir.join(name), bytes))?)
        };
        let copy = copies.of(&digest, side_files).map_err(|e| WorkerError::EngineDir(format!("{e:#}")))?;
        let (path, header) = (copy.dir().join("model.safetensors"), header(&parts.frozen, session.reply.frozen_bf16));
        let fetch = || async {
            let mut sink = FileSink { path: &path, header: &header, file: Err(io::ErrorKind::UnexpectedEof.into()) };
            fetch_frozen(session, &mut sink).await.map(|_| sink.file)
        };
        let written = session.retry("FetchFrozen", PATIENCE, fetch).await?;
        written.map_err(|e| WorkerError::EngineDir(format!("{}: {e}", path.display())))?;
        Ok(Self { digest, copy, _copies: copies.clone() })
    }

    /// Refuses a server that would answer with another model's output head. Without a learner, no mismatch of log-probs would show it.
    pub(super) async fn check_head(&self, server: &Server, model: &Checkpoint) -> Result<(), Wrong> {
        let tied = model.layout.get(&model.config.head_name()).filter(|_| model.config.tie_word_embeddings);
        let Some(head) = tied else { return Ok(()) };
        let Some(root) = server.keeps_head_of().await? else { return Ok(()) };
        let open = |dir: &Path| StoredWeights::open(dir, &model.layout, true).ok();
        let both = open(self.copy.dir()).zip(open(Path::new(&root)));
        if both.is_some_and(|(ours, its)| ours.raw(head).zip(its.raw(head)).is_some_and(|(a, b)| a.same_values(&b))) {
            return Ok(());
        }
        Err(Wrong::Server(format!(
            "on a CPU it keeps the tied output head of {root}, which is not this model's or cannot be read here; start it with the \
             absolute path of this model (for a run, of `coordinator export --dtype f32`), or leave out --engine-url"
        )))
    }
}

/// The safetensors header that describes the frozen stream: tensors in layout order, with only matrices in bf16.
fn header(layout: &Layout, bf16: bool) -> Vec<u8> {
    let (mut tensors, mut start) = (json!({"__metadata__": {"format": "pt"}}), 0);
    for entry in layout.entries() {
        let (dtype, size) = if bf16 && entry.shape.len() > 1 { ("BF16", 2) } else { ("F32", 4) };
        let end = start + entry.range.len() * size;
        tensors[&entry.name] = json!({"dtype": dtype, "shape": entry.shape, "data_offsets": [start, end]});
        start = end;
    }
    let mut text = tensors.to_string().into_bytes();
    text.resize(text.len().next_multiple_of(8), b' ');
    [&(text.len() as u64).to_le_bytes()[..], &text].concat()
}

struct FileSink<'a> {
    path: &'a Path,
    header: &'a [u8],
    /// A write error is kept here: returned, it would count as a damaged transfer and be retried.
    file: io::Result<File>,
}

impl FileSink<'_> {
    fn append(&mut self, bytes: &[u8]) {
        if let Ok(Err(error)) = self.file.as_mut().map(|file| file.write_all(bytes)) {
            self.file = Err(error);
        }
    }
}

impl Sink for FileSink<'_> {
    fn begin(&mut self, _: Stream, _: u64, _: &str) -> Result<(), ContentError> {
        self.file = File::create(self.path);
        self.append(self.header);
        Ok(())
    }

    fn add(&mut self, part: &Bytes) -> Result<(), ContentError> {
        self.append(part);
        Ok(())
    }
}
