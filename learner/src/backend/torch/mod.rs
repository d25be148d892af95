//! PyTorch's FSDP2 as the backend. Each rank drives a Python process (`learner/python`), which holds its shards; no
//! weights pass through here.

mod channel;
mod files;
mod passes;
mod process;
mod ranks;

pub(crate) use process::Python;
pub use process::check;
pub(crate) use ranks::Ranks;

use super::{Backend, Context, Saved, Teacher};
use crate::batch::{Packs, Part};
use crate::checkpoint::distributed::{self, Files, POLICY, TEACHER};
use crate::checkpoint::{self, Draft, Origin, State, Written};
use crate::error::LearnerError;
use crate::metrics;
use crate::objective::LogProbs;
use crate::options::Options;
use crate::publish::{Whose, announce};
use crate::reference::{self, Reader};
use files::{WriteFailure, assigned, shapes};
use quorum_cluster::member::TRY_OFFLOAD;
use quorum_core::config::{Precision, RunConfig};
use quorum_core::footprint;
use quorum_engine::{AdamW, EngineError, Objective, Pack, PackScores, StepStats};
use quorum_model::spec::ImageLayout;
use quorum_model::{ModelConfig, Projection, StoredWeights};
use quorum_proto::v1;
use serde_json::{Value, json};
use std::rc::Rc;
use std::time::Duration;

pub(crate) struct Torch {
    python: Rc<Python>,
    micro_batch_tokens: usize,
    adam_steps: u64,
    /// Digests of what was sealed last: the policy, and the EMA teacher if it is to answer.
    sealed: (String, Option<String>),
}

impl Torch {
    /// Creates the backend and loads the frozen weights.
    pub fn open(cx: Context<'_>, python: Rc<Python>, options: &Options, optim: AdamW) -> Result<Self, LearnerError> {
        let train = &cx.config.train;
        let (rows, logits) = match options.device.is_cuda() {
            true => (footprint::GPU_ROWS, footprint::GPU_LOGITS),
            false => (footprint::TORCH_ROWS, footprint::LOGITS),
        };
        let projector = |(_, _, scale)| {
            let last = Projection::of(&cx.model.config, &cx.model.layout);
            last.map(|last| json!({"weight": last.weight.name, "scale": scale}))
        };
        let projector = cx.parts.projector_adapter().map(projector).transpose()?;
        let request = json!({
            "settings": {
                "model_dir": cx.model_dir.to_string_lossy(),
                "tied": cx.model.config.tie_word_embeddings,
                "trainable": shapes(&cx.parts.trainable),
                "frozen": shapes(&cx.parts.frozen),
                "lora_rank": train.lora.rank,
                "lora_alpha": train.lora.alpha,
                "projector": projector,
                "precision": if train.precision == Precision::Bf16 { "bfloat16" } else { "float32" },
                "checkpointing": train.checkpointing,
                "temperature": if cx.policy.temperature > 0.0 { cx.policy.temperature } else { 1.0 },
                "forbidden": cx.policy.forbidden,
                "logits": logits,
                "own_processor": cx.model.config.family.has_own_processor(),
            },
            "vision": vision(&cx.model.config),
            "optimizer": {
                "beta1": optim.beta1,
                "beta2": optim.beta2,
                "eps": optim.eps,
                "weight_decay": optim.weight_decay,
                "max_grad_norm": Some(optim.max_grad_norm).filter(|norm| norm.is_finite()),
            },
        });
        let state_bytes: u64 = python.call("build", request)?;
        tracing::info!(state_bytes, "model and optimiser sharded");
        if cx.group.leads() {
            files::sweep(&cx.run_dir.join("checkpoints"), |name| name.starts_with(".tmp-"));
        }
        let micro_batch_tokens = if train.micro_batch_tokens > 0 { train.micro_batch_tokens as usize } else { rows };
        let torch = Self { python, micro_batch_tokens, adam_steps: 0, sealed: Default::default() };
        torch.read(cx.frozen()?.stored(), &cx.parts.frozen)?;
        Ok(torch)
    }

    /// Runs `work` with a teacher's weights swapped in for the policy's.
    fn as_teacher<T>(
        &self,
        teacher: Teacher,
        work: impl FnOnce() -> Result<T, LearnerError>,
    ) -> Result<T, LearnerError> {
        let swap = || self.python.call::<()>("swap", json!({"copy": teacher}));
        swap()?;
        let result = work();
        let back = swap();
        result.and_then(|value| back.map(|()| value))
    }
}

fn vision(model: &ModelConfig) -> Option<Value> {
    let v = model.vision.as_ref()?;
    let images = v.spec().images;
    let tile = if matches!(images, ImageLayout::Tiled { .. }) { v.position_grid() } else { 0 };
    Some(json!({
        "token": model.image_token_id,
        "patch": v.patch_size,
        "patch_numbers": v.patch_dim(),
        "merge": v.spatial_merge_size,
        "tile": tile,
        "nested": matches!(images, ImageLayout::Tiled { by_aspect: false, .. }),
    }))
}

/// The teacher that is an EMA, and so part of a checkpoint.
fn moving(config: &RunConfig) -> Option<Teacher> {
    config.objective.averages().then_some(Teacher::Reference).or(config.teacher.averages().then_some(Teacher::Average))
}

impl Backend for Torch {
    fn load(&mut self, cx: Context<'_>, named: &[v1::CheckpointRef]) -> Result<u64, LearnerError> {
        let origin = Origin { run_id: &cx.connection.session.reply.run_id, config_digests: &cx.config_digests() };
        let (dir, state) = distributed::newest(cx.run_dir, named, origin, cx.group)?.unzip();
        let config = cx.config;
        let layout = &cx.parts.trainable;
        let mut checked = false;
        let mut read = |stem: Option<&str>| match dir.as_ref().zip(stem) {
            Some((dir, stem)) => self.read(&StoredWeights::of_shards(dir, stem, layout)?, layout),
            None => self.read_start(&cx, std::mem::replace(&mut checked, true)),
        };
        let reference = config.objective.keeps_reference().then_some(Teacher::Reference);
        for teacher in reference.into_iter().chain(config.teacher.averages().then_some(Teacher::Average)) {
            read((moving(config) == Some(teacher)).then_some(TEACHER))?;
            self.python.call::<()>("keep", json!({"copy": teacher}))?;
        }
        read(Some(POLICY))?;
        self.python.call::<()>("load_moments", json!({"directory": dir.as_ref().map(|dir| dir.to_string_lossy())}))?;
        self.adam_steps = state.as_ref().map_or(0, |state| state.adam_steps);
        Ok(state.map_or(0, |state| state.step))
    }

    fn score(&mut self, mut cx: Context<'_>, packs: &Packs, reader: Reader) -> Result<LogProbs, LearnerError> {
        let other = reader == Reader::Reference && cx.config.objective.keeps_reference();
        // In the micro-batches that will be trained on, so that equal weights give equal log-probs.
        let mut score = || {
            let mut all = Vec::new();
            for part in &packs.parts {
                let own = reference::packs(packs.packs.get(part.own.clone()).unwrap_or_default(), reader);
                all.extend(self.passes(&mut cx, &own, None)?.into_iter().map(|s| s.unwrap_or_default().logprobs));
            }
            Ok(all)
        };
        if other { self.as_teacher(Teacher::Reference, score) } else { score() }
    }

    fn backward(
        &mut self,
        mut cx: Context<'_>,
        packs: &[Pack],
        objective: &Objective,
    ) -> Result<Vec<PackScores>, LearnerError> {
        let scores: Option<_> = self.passes(&mut cx, packs, Some(objective))?.into_iter().collect();
        scores.ok_or_else(|| cx.engine(EngineError::NotFinite("log-probs".into())))
    }

    fn clear(&mut self) -> Result<(), LearnerError> {
        self.python.call("clear", json!({}))
    }

    fn step(&mut self, cx: Context<'_>, _: &Part, rate: f32) -> Result<(StepStats, Duration), LearnerError> {
        #[derive(serde::Deserialize)]
        struct Stepped {
            norm: Option<f64>,
            clipped: bool,
            gpu_bytes: Option<u64>,
        }
        let Stepped { norm, clipped, gpu_bytes } =
            self.python.call("step", json!({"rate": rate, "steps": self.adam_steps}))?;
        self.adam_steps += u64::from(norm.is_some());
        gpu_bytes.into_iter().for_each(|bytes| metrics::gpu_memory(cx.group.share().rank, bytes));
        Ok((StepStats { grad_norm: norm.unwrap_or(f64::NAN), clipped, finite: norm.is_some() }, Duration::ZERO))
    }

    fn follow(&mut self, teacher: Teacher, rate: f32) -> Result<(), LearnerError> {
        self.python.call("follow", json!({"copy": teacher, "rate": rate}))
    }

    fn seal(&mut self, mut cx: Context<'_>) -> Result<String, LearnerError> {
        if cx.group.any("weights that are not finite", !self.python.call::<bool>("is_finite", json!({}))?)? {
            return Err(cx.not_finite());
        }
        let teacher = cx
            .config
            .average_answers(cx.step)
            .then(|| self.as_teacher(Teacher::Average, || self.write_version(&mut cx)))
            .transpose()?;
        self.sealed = (self.write_version(&mut cx)?, teacher);
        Ok(self.sealed.0.clone())
    }

    fn publish(&mut self, cx: Context<'_>, digest: &str) -> Result<(), LearnerError> {
        if cx.config.cluster.colocate || std::env::var_os(TRY_OFFLOAD).is_some() {
            // The servers wake for this version. The next call that needs the shards brings them back.
            let state_bytes: u64 = cx.group.all_did("freeing the GPUs", self.python.call("offload", json!({})))?;
            tracing::info!(version = cx.step, state_bytes, "model and optimiser moved to the host");
        }
        let c = cx.connection;
        let teacher = self.sealed.1.as_deref().map(|digest| (Whose::Teacher, digest));
        let mut versions = teacher.into_iter().chain([(Whose::Policy, digest)]).filter(|_| cx.group.leads());
        versions.try_for_each(|(whose, digest)| c.wait(announce(&c.session, whose, cx.step, digest)))
    }

    fn save(&mut self, cx: Context<'_>) -> Result<Saved, LearnerError> {
        let (draft, dir) = Draft::begin_together(cx.group, cx.run_dir, cx.step)?;
        let stage = |stem| self.python.call::<()>("stage", json!({"shards": assigned(stem, &cx)}));
        stage(POLICY)?;
        moving(cx.config).map(|teacher| self.as_teacher(teacher, || stage(TEACHER))).transpose()?;
        self.python.call::<()>("save", json!({"directory": dir.to_string_lossy()}))?;
        let reply = &cx.connection.session.reply;
        let done = self.python.checkpoints.clone();
        let state = checkpoint::state(cx.step, self.adam_steps, &self.sealed.0, &reply.run_id, &reply.config_digest);
        Ok(Saved::Begun(Box::new(move || {
            let (ranks, _): (Vec<Result<Files, WriteFailure>>, _) =
                done.receive().map_err(|e| e.of_group("writing a checkpoint"))?;
            let files = ranks.into_iter().collect::<Result<Vec<_>, _>>().map_err(|e| e.at(&dir))?;
            let files: Files = files.into_iter().flatten().collect();
            Ok(match draft {
                Some(draft) => draft.name(&State { format: distributed::FORMAT, ..state }, files)?,
                None => Written {
                    name: checkpoint::name_of(state.step),
                    manifest_sha256: String::new(),
                    bytes: files.values().map(|file| file.bytes).sum(),
                },
            })
        })))
    }
}
