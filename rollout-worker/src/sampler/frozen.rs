//! The frozen weights as a model directory. A server loads them before it samples: it may have been started with
//! another model, or changed by an earlier run, and cannot tell us which weights it holds.

use super::copies::{Copies, WeightsCopy};
use super::dialect::ServerError;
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
    pub copy: Arc<WeightsCopy>,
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
        let copy = copies
            .get_or_write(&digest, |dir| files::create_model_dir(dir, model))
            .map_err(|e| WorkerError::EngineDir(format!("{e:#}")))?;

        // The frozen stream has only its matrices in bf16.
        let header = files::build_header(&parts.frozen, |entry| session.reply.frozen_bf16 && entry.shape.len() > 1);
        let fetch = || async {
            let mut sink = FileSink::new(copy.dir(), &header);
            fetch_frozen(session, &mut sink).await.map(|_| sink)
        };
        session.retry("FetchFrozen", FETCH_TIMEOUT, fetch).await?.finish()?;
        Ok(Self { digest, copy, _copies: copies.clone() })
    }

    /// A whole model of zeros, for a server to start with if the run's weights arrive only later.
    pub fn create_zeros(model: &Checkpoint, copies: &Arc<Copies>) -> Result<Self, WorkerError> {
        let digest = "zeros".to_owned();
        let copy = copies
            .get_or_write(&digest, |dir| files::write_zeros(dir, model))
            .map_err(|e| WorkerError::EngineDir(format!("{e:#}")))?;
        Ok(Self { digest, copy, _copies: copies.clone() })
    }

    /// Refuses a server that would answer with another model's output head.
    /// Without a learner, no mismatch of log-probs would show it.
    pub(super) async fn check_head(&self, server: &Server, model: &Checkpoint) -> Result<(), ServerError> {
        if !model.config.tie_word_embeddings {
            return Ok(());
        }
        let Some(head) = model.layout.get(&model.config.head_name()) else { return Ok(()) };
        let Some(root) = server.find_kept_head().await? else { return Ok(()) };

        let open = |dir: &Path| StoredWeights::open(dir, &model.layout, true).ok();
        if let Some(ours) = open(self.copy.dir())
            && let Some(theirs) = open(Path::new(&root))
            && let Some(our_head) = ours.raw(head)
            && let Some(their_head) = theirs.raw(head)
            && our_head.same_values(&their_head)
        {
            return Ok(());
        }
        Err(ServerError::Unusable(format!(
            "on a CPU it keeps the tied output head of {root}, which is not this model's or cannot be read here; \
             start it with the absolute path of this model (for a run, of `quorum export --dtype f32`), or leave out \
             --engine-url"
        )))
    }
}
