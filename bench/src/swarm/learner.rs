//! The learner's side of the protocol without a model: receives batches, checks that each prompt appears once,
//! publishes and commits.

use anyhow::{Context, ensure};
use quorum_cluster::member::{Heartbeat, Session, Vitals};
use quorum_core::digest::{sha256_hex, weight_size};
use quorum_model::{Checkpoint, Partition};
use quorum_proto::v1::{self, BatchState, batch_part::Part};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const CALL: Duration = Duration::from_secs(120);
const TIMEOUT: Duration = Duration::from_secs(60);
const CHUNK: usize = 1 << 20;

/// Bytes of a version of the bundled model.
pub fn weight_bytes() -> anyhow::Result<usize> {
    let config = quorum_core::config::load(None, &["preset=digits-grpo".into()])?;
    let model = Checkpoint::open(Path::new(&config.model.path)).context("run it from the repository's root")?;
    let parts = Partition::from_config(&model.config, &model.layout, &config.train)?;
    Ok(parts.trainable.total() * weight_size(config.train.precision))
}

/// Uploads made-up weights as `version`; their digest.
pub async fn publish(session: &Session, version: u64, bytes: usize) -> anyhow::Result<String> {
    let mut weights = vec![0u8; bytes];
    weights.iter_mut().zip(version.to_le_bytes()).for_each(|(to, from)| *to = from);
    let digest = sha256_hex(&weights);
    let mut caller = Some(session.caller(format!("version-{version}")));
    let chunks: Vec<v1::PublishChunk> = weights
        .chunks(CHUNK)
        .enumerate()
        .map(|(i, part)| {
            let chunk = v1::WeightChunk {
                version,
                offset: (i * CHUNK) as u64,
                total: bytes as u64,
                data: part.to_vec().into(),
                chunk_digest: blake3::hash(part).as_bytes().to_vec().into(),
                weights_digest: digest.clone(),
            };
            v1::PublishChunk { caller: caller.take(), chunk: Some(chunk), ..Default::default() }
        })
        .collect();
    let link = &session.link;
    let reply = link.call("Publish", CALL, link.learner().publish(tokio_stream::iter(chunks))).await?;
    ensure!(reply.accepted, "version {version} was refused: {}", reply.reason);
    Ok(digest)
}

/// Runs all steps, then leaves. `train` takes a step and its prompt indices, and returns the simulated training time.
pub async fn run(
    session: Session,
    steps: u64,
    bytes: usize,
    mut train: impl FnMut(u64, &[u32]) -> Duration,
) -> anyhow::Result<()> {
    let _heartbeat = Heartbeat::start(&session, Arc::new(Vitals::default()), TIMEOUT);
    for step in 0..steps {
        let prompt_indices = batch(&session, step).await?;
        tokio::time::sleep(train(step, &prompt_indices)).await;
        let weights_digest = publish(&session, step + 1, bytes).await?;
        let request = v1::CommitRequest {
            caller: Some(session.caller(format!("commit-{step}"))),
            step,
            version: step + 1,
            weights_digest,
            ..Default::default()
        };
        let link = &session.link;
        let reply = link.call("Commit", CALL, link.learner().commit(request)).await?;
        ensure!(reply.accepted, "the commit of step {step} was refused: {}", reply.reason);
    }
    session.leave("complete").await;
    Ok(())
}

/// Returns the prompt indices of a step's batch.
async fn batch(session: &Session, step: u64) -> anyhow::Result<Vec<u32>> {
    let link = &session.link;
    loop {
        let request =
            v1::NextBatchRequest { caller: Some(session.caller("")), step, wait_seconds: 15.0, held_out: false };
        let mut stream = link.call("NextBatch", CALL, link.learner().next_batch(request)).await?;
        let mut prompt_indices = Vec::new();
        let mut state = BatchState::Unspecified;
        let mut items = 0;
        while let Some(part) = link.next("NextBatch", CALL, &mut stream).await? {
            match part.part {
                Some(Part::Head(head)) => {
                    state = head.state();
                    items = head.items;
                }
                Some(Part::Item(item)) => prompt_indices.extend(item.group.map(|g| g.slot)),
                _ => {}
            }
        }
        match state {
            BatchState::Ready => {
                ensure!(
                    prompt_indices.len() == items as usize,
                    "{} of {items} groups of step {step} arrived",
                    prompt_indices.len()
                );
                return Ok(prompt_indices);
            }
            BatchState::Pending => {}
            other => anyhow::bail!("the batch of step {step} is {other:?}"),
        }
    }
}
