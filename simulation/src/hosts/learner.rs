//! The learner's loop around its real calls. The real loop blocks a thread, which a simulation cannot step.

use super::{TIMEOUT, joining};
use crate::arithmetic::{start_weights, train};
use crate::scenario::Host;
use crate::world::{work, world};
use anyhow::{Context, ensure};
use quorum_cluster::member::{ClientError, Heartbeat, Pulse, Session};
use quorum_core::digest::{f32_from_le, f32_to_le, params_digest};
use quorum_learner::connection::poll_batch;
use quorum_learner::publish::{Whose, publish};
use quorum_learner::{LearnerError, checkpoint};
use quorum_proto::v1::{self, BatchState, Role};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const STEP: Duration = Duration::from_millis(400);
const COMMIT: Duration = Duration::from_secs(60);

pub async fn run() -> anyhow::Result<()> {
    world(|w| w.history.versions.insert(0, start_weights()));
    loop {
        let session = Session::join(&joining(Role::Learner, "learner")).await?;
        let heartbeat = Heartbeat::start(&session, Arc::default(), TIMEOUT);
        let ended = tokio::select! {
            ended = steps(&session) => ended,
            pulse = heartbeat.watch() => if let Pulse::Lost(error) = pulse { Err(error.into()) } else { Ok(()) },
        };
        match ended {
            Err(e) if e.downcast_ref().is_some_and(ClientError::is_fenced) => {}
            Err(e) if e.downcast_ref().is_some_and(LearnerError::is_fenced) => {}
            other => other?,
        }
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
}

async fn steps(session: &Session) -> anyhow::Result<()> {
    let start = session.reply.learner.as_ref().context("Join says nothing of where to start")?;
    let mut step = start.checkpoint_step;
    let mut weights = start_weights();
    let checkpoints = Path::new(&start.run_dir).join("checkpoints");
    if !start.checkpoint.is_empty() {
        weights.clear();
        f32_from_le(&std::fs::read(checkpoints.join(&start.checkpoint).join("slab"))?, &mut weights);
    }
    ensure!(step <= start.committed_steps, "INV-10: the learner is to start from uncommitted step {step}");
    publish(session, Whose::Policy, &Arc::new(weights.clone()), step, &params_digest(&weights), TIMEOUT).await?;
    loop {
        let (head, items) = session.retry("NextBatch", TIMEOUT, || poll_batch(session, step)).await?;
        match head.state() {
            BatchState::Ready => work(Host::Learner, STEP).await,
            // It stays: a coordinator that starts again before the last evaluation is over needs the weights.
            BatchState::RunComplete => std::future::pending().await,
            BatchState::Pending | BatchState::Unspecified => continue,
        }
        weights = train(&weights, &items);
        world(|w| w.history.learned((&head, &items), &weights, &session.config))?;
        step += 1;
        let checkpoint = if head.checkpoint { checkpoint::name_of(step) } else { String::new() };
        if head.checkpoint {
            std::fs::create_dir_all(checkpoints.join(&checkpoint))?;
            std::fs::write(checkpoints.join(&checkpoint).join("slab"), f32_to_le(&weights))?;
        }
        let digest = params_digest(&weights);
        publish(session, Whose::Policy, &Arc::new(weights.clone()), step, &digest, TIMEOUT).await?;
        commit(session, step, digest, checkpoint).await?;
    }
}

async fn commit(session: &Session, version: u64, digest: String, checkpoint: String) -> anyhow::Result<()> {
    let request = v1::CommitRequest {
        caller: Some(session.caller("")),
        step: version - 1,
        version,
        checkpoint_manifest: digest.clone(),
        weights_digest: digest,
        checkpoint,
        ..Default::default()
    };
    let link = &session.link;
    let attempt = || async { link.call("Commit", COMMIT, link.learner().commit(request.clone())).await };
    let reply = session.retry("Commit", TIMEOUT, attempt).await?;
    ensure!(reply.accepted, "the commit of version {version} is refused: {}", reply.reason);
    world(|w| (w.history.committed, w.history.progress) = (w.history.committed.max(version), w.history.progress + 1));
    Ok(())
}
