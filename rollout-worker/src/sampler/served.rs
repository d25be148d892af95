//! An engine that is a server of its own: it gets each version of the weights, and is asked for samples.

use super::copies::{Copies, Copy};
use super::dialect::{Source, Version, Wrong};
use super::program::Program;
use super::server::Server;
use super::{Answer, Asked, SampleError};
use anyhow::Context;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quorum_cluster::weights::PolicyVersion;
use quorum_core::config::Precision;
use quorum_engine::EngineError;
use quorum_model::{Checkpoint, EncodedPrompt, Partition, SaveDtype, save_adapter, save_safetensors};
use std::collections::BTreeSet;
use std::path::Path;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};
use tokio::time::Instant;

/// How long a server that does not answer is asked again: it may be starting.
const PATIENCE: Duration = Duration::from_secs(300);
/// Between two tries.
const PAUSE: Duration = Duration::from_secs(2);
/// Between two looks at whether the samples are still wanted.
const GLANCE: Duration = Duration::from_millis(100);

/// A server with the weights of a run.
pub struct Served {
    runtime: Handle,
    server: Arc<Server>,
    /// What serves there, if we started it.
    program: Option<Arc<Program>>,
    checkpoint: Arc<Checkpoint>,
    parts: Partition,
    way: Way,
    /// The version that was handed over last.
    copy: Mutex<Option<Arc<Copy>>>,
    /// Digest of the version that the server has, as far as we know. Whoever samples from it reads, whoever changes it writes.
    held: Arc<RwLock<Held>>,
    /// Something went wrong since they were handed over: a server that was started again has others.
    doubted: AtomicBool,
    /// Taken while `held` is waited for: who queues to write behind one that brings the same version would wait for all its responses.
    turn: tokio::sync::Mutex<()>,
}

/// How versions reach a server.
#[derive(Clone)]
pub enum Way {
    Files(Arc<Copies>),
    /// From the CUDA device of this number.
    #[cfg(feature = "nccl")]
    Nccl(usize),
}

type Held = Option<String>;

impl Served {
    /// Nothing is asked of the server yet.
    pub fn new(
        server: Server,
        program: Option<Program>,
        way: Way,
        checkpoint: Arc<Checkpoint>,
        parts: Partition,
    ) -> Self {
        let (runtime, server, program) = (Handle::current(), Arc::new(server), program.map(Arc::new));
        let (copy, held, doubted, turn) = Default::default();
        Self { runtime, server, program, checkpoint, parts, way, copy, held, doubted, turn }
    }

    /// Gives `done` the number and the answer of each prompt, as they come. Blocks.
    pub(crate) fn each(
        &self,
        weights: &Arc<PolicyVersion>,
        asked: &[Asked<'_>],
        cancel: &dyn Fn() -> bool,
        done: &mut dyn FnMut(usize, Answer),
    ) -> Result<(), SampleError> {
        let unwanted = async {
            while !cancel() {
                tokio::time::sleep(GLANCE).await;
            }
        };
        self.runtime.block_on(async {
            tokio::select! {
                // What is dropped here ends on the server, too.
                () = unwanted => Err(EngineError::Cancelled.into()),
                answers = self.answers(weights, asked, done) => answers,
            }
        })
    }

    async fn answers(
        &self,
        weights: &Arc<PolicyVersion>,
        asked: &[Asked<'_>],
        done: &mut dyn FnMut(usize, Answer),
    ) -> Result<(), SampleError> {
        let mut open: BTreeSet<usize> = (0..asked.len()).collect();
        let mut failing: Option<Instant> = None;
        loop {
            let reason = match self.once(weights, asked, &mut open, done).await {
                Ok(()) => {
                    self.program.iter().for_each(|program| program.worked());
                    return Ok(());
                }
                Err(Wrong::Prompt(reason)) => return Err(EngineError::Request(reason).into()),
                Err(Wrong::Server(reason)) => return Err(self.useless(reason)),
                Err(Wrong::Spoilt(reason)) => match &self.program {
                    Some(program) => {
                        program.end();
                        reason
                    }
                    None => return Err(self.useless(format!("{reason}; start it again"))),
                },
                Err(Wrong::Passing(reason)) => reason,
            };
            match self.starting().await? {
                Some(left) if !left.is_zero() => {
                    failing = None;
                    tracing::debug!(engine = self.server.url(), reason, "it is starting");
                }
                _ if failing.get_or_insert_with(Instant::now).elapsed() > PATIENCE => {
                    return Err(self.useless(format!("{reason}; it was asked again for {} s", PATIENCE.as_secs())));
                }
                _ => tracing::warn!(engine = self.server.url(), reason, "asking again"),
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// How much longer the server may be silent because it is starting, if it is ours and does.
    async fn starting(&self) -> Result<Option<Duration>, SampleError> {
        let Some(program) = &self.program else { return Ok(None) };
        if self.server.is_well().await {
            program.answered();
        }
        program.tend().map_err(|reason| self.useless(reason))
    }

    fn useless(&self, reason: String) -> SampleError {
        SampleError::Server { url: self.server.url().to_owned(), reason }
    }

    /// Asks what has no answer yet. One that may have it at another try holds up no other.
    async fn once(
        &self,
        weights: &Arc<PolicyVersion>,
        asked: &[Asked<'_>],
        open: &mut BTreeSet<usize>,
        done: &mut dyn FnMut(usize, Answer),
    ) -> Result<(), Wrong> {
        let _held = self.holding(weights).await?;
        let ask = |i: usize| async move { (i, self.ask(&asked[i], &weights.digest).await) };
        let mut running: FuturesUnordered<_> = open.iter().copied().map(ask).collect();
        let (mut sick, mut passing) = (pin!(self.server.until_sick()), Ok(()));
        let ended = loop {
            tokio::select! {
                sick = &mut sick => break Err(sick),
                next = running.next() => match next {
                    None => break passing,
                    Some((i, Ok(answer))) => {
                        open.remove(&i);
                        done(i, answer);
                    }
                    Some((_, Err(wrong @ Wrong::Passing(_)))) => passing = Err(wrong),
                    Some((_, Err(wrong))) => break Err(wrong),
                },
            }
        };
        ended.inspect_err(|_| self.doubted.store(true, Ordering::Relaxed))
    }

    async fn ask(&self, asked: &Asked<'_>, label: &str) -> Result<Answer, Wrong> {
        match self.server.sample(asked, self.marked(asked.request.prompt), label).await {
            Err(Wrong::Prompt(reason)) => Ok(Err(EngineError::Request(reason).into())),
            other => other.map(Ok),
        }
    }

    /// The server has these weights for as long as the guard is held.
    async fn holding(&self, weights: &Arc<PolicyVersion>) -> Result<OwnedRwLockReadGuard<Held>, Wrong> {
        let _turn = self.turn.lock().await;
        let held = self.held.clone().read_owned().await;
        if held.as_ref() == Some(&weights.digest) && !self.doubted.load(Ordering::Relaxed) {
            return Ok(held);
        }
        drop(held);
        let held = self.held.clone().write_owned().await;
        Ok(self.hand_over(weights, held).await?.downgrade())
    }

    async fn hand_over(
        &self,
        weights: &Arc<PolicyVersion>,
        mut held: OwnedRwLockWriteGuard<Held>,
    ) -> Result<OwnedRwLockWriteGuard<Held>, Wrong> {
        let (began, label) = (Instant::now(), weights.digest.clone());
        // Nobody knows what it has until it says so.
        let before = held.take();
        let fresh = self.doubted.swap(false, Ordering::Relaxed) || before.is_none();
        let before = before.filter(|before| *before != label);
        let source = self.source(weights).map_err(|e| Wrong::Server(format!("cannot hand weights over: {e:#}")))?;
        let (server, program) = (self.server.clone(), self.program.clone());
        let load = async move {
            server.load(&Version { label: label.clone(), before, fresh, source }).await?;
            program.iter().for_each(|program| program.answered());
            *held = Some(label);
            Ok(held)
        };
        let ended = |_| Wrong::Server("handing weights over ended abnormally".into());
        let held = tokio::spawn(load).await.map_err(ended)??;
        let seconds = began.elapsed().as_secs_f64();
        tracing::info!(engine = self.server.url(), version = weights.version, seconds, "weights handed over");
        Ok(held)
    }

    fn source(&self, weights: &Arc<PolicyVersion>) -> anyhow::Result<Source> {
        match &self.way {
            Way::Files(copies) if self.parts.lora.is_some() => self.copy_of(copies, weights).map(Source::Adapters),
            Way::Files(copies) => self.copy_of(copies, weights).map(Source::Model),
            #[cfg(feature = "nccl")]
            &Way::Nccl(device) => {
                let (weights, layout, precision) =
                    (weights.clone(), self.parts.trainable.clone(), self.parts.precision);
                Ok(Source::Nccl(super::transfer::Transfer { device, weights, layout, precision }))
            }
        }
    }

    /// The version's files. Those of the one before go first: they are large, and read no more.
    fn copy_of(&self, copies: &Copies, weights: &PolicyVersion) -> anyhow::Result<Arc<Copy>> {
        let mut copy = self.copy.lock().unwrap_or_else(PoisonError::into_inner);
        copy.take_if(|copy| !copy.dir().ends_with(&weights.digest));
        if copy.is_none() {
            *copy = Some(copies.of(&weights.digest, |dir| self.write(dir, &weights.slab))?);
        }
        copy.clone().context("it is gone")
    }

    /// Writes what learns, in the form in which the server reads it.
    fn write(&self, dir: &Path, slab: &[f32]) -> anyhow::Result<()> {
        if let Some(lora) = &self.parts.lora {
            save_adapter(dir, &self.checkpoint, &self.parts, slab, "", &[])?;
            // PEFT needs a pattern to spare the vision tower; SGLang takes names only.
            let file = dir.join("adapter_config.json");
            let mut config: serde_json::Value = serde_json::from_slice(&std::fs::read(&file)?)?;
            config["target_modules"] = lora.targets.clone().into();
            return std::fs::write(&file, config.to_string()).with_context(|| file.display().to_string());
        }
        if self.parts.frozen.total() == 0 {
            let dtype = if self.parts.precision == Precision::Bf16 { SaveDtype::Bf16 } else { SaveDtype::F32 };
            return Ok(self.checkpoint.save(dir, slab, dtype)?);
        }
        // The server keeps what is not named.
        std::fs::create_dir_all(dir).with_context(|| dir.display().to_string())?;
        Ok(save_safetensors(&dir.join("model.safetensors"), &self.parts.trainable, slab)?)
    }

    /// The prompt's ids with one mark an image, as the server wants them.
    fn marked(&self, prompt: &EncodedPrompt) -> Vec<u32> {
        let Some(processor) = self.checkpoint.processor.image_processor() else { return prompt.ids.clone() };
        let mut marks = prompt.images.iter().map(|image| processor.tokens(image.grid));
        let (mut ids, mut rest) = (Vec::with_capacity(prompt.ids.len()), 0);
        for &id in &prompt.ids {
            if Some(id) != self.checkpoint.config.image_token_id {
                ids.push(id);
            } else if rest == 0 {
                ids.push(id);
                rest = marks.next().unwrap_or(1) - 1;
            } else {
                rest -= 1;
            }
        }
        ids
    }
}
