//! The learner's loop around its real calls. The real loop blocks a thread, which a simulation cannot step.

use super::{TIMEOUT, joining};
use crate::arithmetic::{start_weights, train};
use crate::scenario::Host;
use crate::world::{work, world};
use anyhow::{Context, ensure};
use quorum_cluster::member::{ClientError, Heartbeat, Pulse, Session};
use quorum_core::digest::{f32_from_le, f32_to_le, params_digest};
use quorum_learner::connection::poll_batch;
use quorum_learner::publish::{Whose, commit, publish};
use quorum_learner::{LearnerError, checkpoint};
use quorum_proto::v1::{self, BatchState, Role};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const STEP: Duration = Duration::from_millis(400);

pub async fn run(carries_on: bool) -> anyhow::Result<()> {
    world(|w| w.history.versions.insert(0, start_weights()));
    loop {
        let session = Session::join(&joining(Role::Learner, "learner")).await?;
        let heartbeat = Heartbeat::start(&session, Arc::default(), TIMEOUT);
        let ended = tokio::select! {
            ended = steps(&session, carries_on) => ended,
            pulse = heartbeat.watch() => if let Pulse::Lost(error) = pulse { Err(error.into()) } else { Ok(()) },
        };
        match ended {
            Err(e) if e.downcast_ref().is_some_and(ClientError::is_fenced) => {}
            Err(e) if e.downcast_ref().is_some_and(LearnerError::is_fenced) => {}
            Err(e) if is_refusal(&e) && session.epoch() != session.reply.epoch => {}
            other => other?,
        }
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
}

fn is_refusal(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(LearnerError::NotAccepted { .. }))
}

async fn steps(session: &Session, carries_on: bool) -> anyhow::Result<()> {
    let mut learner = Learner::open(session, carries_on)?;
    learner.publish().await?;
    loop {
        let poll = || async {
            if learner.published_in != session.epoch() {
                return Ok(None);
            }
            poll_batch(session, learner.step).await.map(Some)
        };
        let Some((head, items)) = session.retry("NextBatch", TIMEOUT, poll).await? else {
            learner.publish().await?;
            continue;
        };
        match head.state() {
            BatchState::Ready => work(Host::Learner, STEP).await,
            // It stays: a coordinator that starts again before the last evaluation is over needs the weights.
            BatchState::RunComplete => {
                session.hold(None);
                std::future::pending().await
            }
            BatchState::Pending | BatchState::Unspecified => continue,
        }

        let weights = train(&learner.weights, &items);
        world(|w| w.history.learned((&head, &items), &weights, &session.config))?;
        learner.hold(learner.step + 1, weights);
        match learner.finish_step(head.checkpoint).await {
            // A restarted coordinator has neither the weights nor the checkpoint.
            Err(error) if is_refusal(&error) && session.epoch() != session.reply.epoch => {
                learner.finish_step(head.checkpoint).await?
            }
            other => other?,
        }
    }
}

struct Learner<'a> {
    session: &'a Session,
    carries_on: bool,
    checkpoints: PathBuf,
    step: u64,
    weights: Vec<f32>,
    /// The epoch of the coordinator that got the weights last.
    published_in: u64,
}

impl<'a> Learner<'a> {
    fn open(session: &'a Session, carries_on: bool) -> anyhow::Result<Self> {
        let start = session.reply.learner.as_ref().context("Join says nothing of where to start")?;
        let step = start.checkpoint_step;
        ensure!(step <= start.committed_steps, "INV-10: the learner is to start from uncommitted step {step}");
        let mut weights = start_weights();
        let checkpoints = Path::new(&start.run_dir).join("checkpoints");
        if !start.checkpoint.is_empty() {
            weights.clear();
            f32_from_le(&std::fs::read(checkpoints.join(&start.checkpoint).join("params"))?, &mut weights);
        }
        let mut learner = Self { session, carries_on, checkpoints, step, weights: Vec::new(), published_in: 0 };
        learner.hold(step, weights);
        Ok(learner)
    }

    fn hold(&mut self, version: u64, weights: Vec<f32>) {
        let previous_digest = params_digest(&self.weights);
        let held = v1::HeldWeights { version, digest: params_digest(&weights), previous_digest };
        self.session.hold(self.carries_on.then_some(held));
        self.step = version;
        self.weights = weights;
    }

    async fn publish(&mut self) -> anyhow::Result<()> {
        let epoch = self.session.epoch();
        let weights = self.weights.clone().into();
        publish(self.session, Whose::Policy, &weights, self.step, &params_digest(&weights), TIMEOUT).await?;
        self.published_in = epoch;
        Ok(())
    }

    async fn finish_step(&mut self, saves: bool) -> anyhow::Result<()> {
        let checkpoint = if saves { checkpoint::name_of(self.step) } else { String::new() };
        if saves {
            std::fs::create_dir_all(self.checkpoints.join(&checkpoint))?;
            std::fs::write(self.checkpoints.join(&checkpoint).join("params"), f32_to_le(&self.weights))?;
        }
        self.publish().await?;

        let digest = params_digest(&self.weights);
        let request = v1::CommitRequest {
            caller: Some(self.session.caller("")),
            step: self.step - 1,
            version: self.step,
            checkpoint_manifest: digest.clone(),
            weights_digest: digest,
            checkpoint,
            ..Default::default()
        };
        commit(self.session, &request).await?;
        world(|w| {
            w.history.committed = w.history.committed.max(self.step);
            w.history.progress += 1;
        });
        Ok(())
    }
}
