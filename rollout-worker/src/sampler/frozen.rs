//! The frozen weights as a model directory. A server loads them before it samples: it may have been started with
//! another model, or changed by an earlier run, and cannot tell us which weights it holds.

use super::copies::{Copies, Copy};
use super::dialect::Wrong;
use super::files::{self, FileSink};
use super::server::Server;
use crate::error::WorkerError;
use crate::model::FETCH_TIMEOUT;
use quorum_cluster::member::Session;
use quorum_cluster::weights::fetch_frozen;
use quorum_model::{Checkpoint, Partition, StoredWeights};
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
        let copy =
            copies.of(&digest, |dir| files::begin(dir, model)).map_err(|e| WorkerError::EngineDir(format!("{e:#}")))?;
        // The frozen stream has only its matrices in bf16.
        let header = files::header(&parts.frozen, |entry| session.reply.frozen_bf16 && entry.shape.len() > 1);
        let fetch = || async {
            let mut sink = FileSink::new(copy.dir(), &header);
            fetch_frozen(session, &mut sink).await.map(|_| sink)
        };
        session.retry("FetchFrozen", FETCH_TIMEOUT, fetch).await?.finish()?;
        Ok(Self { digest, copy, _copies: copies.clone() })
    }

    /// Refuses a server that would answer with another model's output head.
    /// Without a learner, no mismatch of log-probs would show it.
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
            "on a CPU it keeps the tied output head of {root}, which is not this model's or cannot be read here; \
             start it with the absolute path of this model (for a run, of `quorum export --dtype f32`), or leave out \
             --engine-url"
        )))
    }
}
