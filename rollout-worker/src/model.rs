//! The run's model without its trainable weights: side files fetched by content hash, and the frozen weights, fetched
//! once.

use crate::error::WorkerError;
use crate::options::Options;
use crate::relay::RelayCache;
use crate::sampler::{
    Copies, FILES_ONLY, FrozenFiles, Needs, Program, Sampler, Served, Server, ServerKind, VersionFiles, Way,
};
use bytes::Bytes;
use quorum_cluster::member::Session;
use quorum_cluster::weights::{Both, ContentError, Sink, Stream, fetch_blob, fetch_frozen, report_frozen};
use quorum_engine::{Device, Devices, Engine, EngineError, Loader};
use quorum_model::{Checkpoint, FeatureCache, FrozenSink, Layout, Partition};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

pub(crate) const FETCH_TIMEOUT: Duration = Duration::from_secs(60);
/// Concurrent batches of `cluster.prompts_per_lease` per server, which returns a prompt's responses only when the last
/// one has ended.
const BATCHES: usize = 2;

/// The most responses that one server is asked for at once.
fn sequences(c: &quorum_core::RunConfig) -> usize {
    let judged = if c.rollout.reward == quorum_core::reward::RewardSource::Judge { c.judge.samples } else { 1 };
    let each = c.rollout.group_size.saturating_mul(judged).max(c.teacher.samples).max(c.eval.samples);
    BATCHES * c.cluster.prompts_per_lease as usize * each as usize
}

/// A model and the hashes it was made from.
#[derive(Clone)]
pub struct Model {
    pub checkpoint: Arc<Checkpoint>,
    files: Vec<(String, String)>,
    config_digest: String,
}

impl Model {
    /// Fetches the side files the coordinator names and reads them.
    ///
    /// # Errors
    /// A file that cannot be fetched, or a model that this build cannot read.
    pub async fn fetch(session: &Session) -> Result<Self, WorkerError> {
        let mut contents = BTreeMap::new();
        for file in &session.reply.model_files {
            let bytes = session.retry("FetchBlob", FETCH_TIMEOUT, || fetch_blob(session, &file.hash)).await?;
            contents.insert(file.name.clone(), bytes.to_vec());
        }
        let checkpoint = Arc::new(Checkpoint::from_files(&contents)?.configured(&session.config)?);
        Ok(Self { checkpoint, files: hashes(session), config_digest: session.reply.config_digest.clone() })
    }

    /// Returns the samplers: the configured servers, or else a built-in engine on each device.
    ///
    /// # Errors
    /// As for [`Self::engines`].
    pub async fn samplers(
        &self,
        session: &Session,
        options: &Options,
        cache: &RelayCache,
    ) -> Result<Vec<Sampler>, WorkerError> {
        if self.checkpoint.processor.is_contrastive() {
            // Neither servers nor the CUDA backend support contrastive models.
            let engines = self.engines(session, &[Device::Cpu.into()], options.threads(), cache).await?;
            return Ok(engines.into_iter().map(Sampler::from).collect());
        }
        let vllm = !options.engine_url.is_empty() && options.server_kind() == ServerKind::Vllm;
        if let Some(reason) = session.config.uncolocated(vllm && options.engine_nccl.is_none(), false) {
            return Err(WorkerError::Unserved(reason));
        }
        if options.engine_url.is_empty() {
            let engines = self.engines(session, &options.device, options.threads(), cache).await?;
            return Ok(engines.into_iter().map(Sampler::from).collect());
        }
        if let Some(reason) = session.config.unserved() {
            return Err(WorkerError::Unserved(reason));
        }
        let model = &self.checkpoint;
        let parts = self.partition(session)?;
        let kind = options.server_kind();
        let adapters = parts.lora.is_some();
        if kind == ServerKind::Sglang && options.engine_nccl.is_some() {
            return Err(WorkerError::Unserved(FILES_ONLY));
        }
        let copies = Arc::new(Copies::new(&options.engine_dir()));
        let frozen = match parts.frozen.total() {
            0 => None,
            _ => Some(FrozenFiles::fetch(session, model, &parts, &copies).await?),
        };
        // Adapters are padded, deltas applied and broadcasts received in memory.
        let in_memory = adapters
            || session.config.cluster.weight_delta
            || options.member.fabric.is_some()
            || options.engine_nccl.is_some();
        let versions = (!in_memory)
            .then(|| Arc::new(VersionFiles::new(model.clone(), &parts, copies.clone(), options.engine_dir.is_none())));
        let way = match options.engine_nccl {
            // Adapters are small, and servers load them only from files.
            #[cfg(feature = "nccl")]
            Some(device) if !adapters => Way::Nccl(device),
            _ => Way::Files(copies),
        };
        let data = &session.config.data;
        let untiled_settings = model.processor.image_processor().and_then(|images| images.untiled_settings());
        let needs = Needs {
            lora_rank: adapters.then_some(session.config.train.lora.rank),
            pixels: [data.min_pixels, data.max_pixels],
            untiled: untiled_settings.is_some(),
            untiled_settings,
            nccl: options.engine_nccl.is_some(),
            colocated: session.config.cluster.colocate,
            sequences: sequences(&session.config),
        };
        let unable = |source| WorkerError::Start { what: "the engine's server", source };
        let mut samplers = Vec::new();
        for (i, url) in options.engine_url.iter().enumerate() {
            let program = match options.engine_command(i) {
                Some(command) => Some(Program::start(kind, command, i, url, &needs).await.map_err(unable)?),
                None => None,
            };
            let key = program.as_ref().map(|program| program.key().to_owned()).or_else(Program::given_key);
            let server = Server::new(kind, url, key.as_deref(), adapters);
            let server = Served::new(server, program, way.clone(), model.clone(), parts.clone());
            let server = Arc::new(server.with_files(frozen.clone(), versions.clone()).colocated(needs.colocated));
            samplers.extend((0..BATCHES).map(|_| Sampler::Served(server.clone())));
        }
        Ok(samplers)
    }

    /// Builds an engine on each device. The frozen weights are fetched once, loaded tensor by tensor, and relayed.
    ///
    /// # Errors
    /// Weights that cannot be fetched, settings that do not fit the model, shapes the engine does not support.
    pub async fn engines(
        &self,
        session: &Session,
        devices: &[Devices],
        threads: usize,
        cache: &RelayCache,
    ) -> Result<Vec<Engine>, WorkerError> {
        let model = &self.checkpoint;
        let bf16 = session.reply.frozen_bf16;
        let parts = &self.partition(session)?;
        let on = |devices: &Devices| {
            let loader = Engine::loader_on(devices.clone(), &model.config, parts.clone(), bf16, threads);
            let cache = FeatureCache::configured(&session.config.cache);
            loader.map(|loader| loader.with_cache(cache).with_int8(session.config.model.int8))
        };
        let new = || devices.iter().map(on).collect::<Result<Vec<_>, _>>();
        let finish = |loaders: Vec<Loader>| loaders.into_iter().map(Loader::finish).collect::<Result<Vec<_>, _>>();
        if parts.frozen.total() == 0 {
            return Ok(finish(new()?)?);
        }
        // Detect unsupported shapes before transferring anything.
        drop(new()?);
        let total = FrozenSink::new(parts, bf16).total();
        let passive = !cache.keeps(Stream::Frozen, total);
        let began = Instant::now();
        let fetch = || async {
            let mut loading = Loading { parts, bf16, new: &new, sink: FrozenSink::new(parts, bf16), loaders: None };
            let mut tee = cache.tee(passive);
            let delivery = fetch_frozen(session, &mut Both(&mut loading, &mut tee)).await?;
            tee.finish(None);
            Ok((loading.loaders, delivery))
        };
        let (loaders, delivery) = session.retry("FetchFrozen", FETCH_TIMEOUT, fetch).await?;
        let seconds = began.elapsed().as_secs_f64();
        if !passive {
            report_frozen(session, &delivery, seconds).await;
        }
        tracing::info!(bytes = total, bf16, seconds, from = delivery.source, "frozen weights fetched");
        Ok(finish(loaders.map_or_else(new, Ok)?)?)
    }

    /// Returns the number of trainable weights.
    ///
    /// # Errors
    /// Settings that do not fit the model.
    pub fn trainable(&self, session: &Session) -> Result<usize, WorkerError> {
        Ok(self.partition(session)?.trainable.total())
    }

    /// Which weights are frozen: all of them in a sample-only run.
    fn partition(&self, session: &Session) -> Result<Partition, WorkerError> {
        let model = &self.checkpoint;
        let train = &session.config.train;
        if session.reply.sample_only {
            let frozen = model.layout.clone();
            let trainable = Arc::new(Layout::new([]));
            return Ok(Partition { frozen, trainable, lora: None, precision: train.precision });
        }
        Ok(Partition::of(&model.config, &model.layout, train)?)
    }

    /// Whether a new session uses the same model under the same settings. Engines keep the settings that they were
    /// made with, such as their adapters and token limits.
    pub fn serves(&self, session: &Session) -> bool {
        self.files == hashes(session) && self.config_digest == session.reply.config_digest
    }
}

/// A sink that loads frozen weights into the engines.
struct Loading<'a> {
    parts: &'a Partition,
    bf16: bool,
    new: &'a (dyn Fn() -> Result<Vec<Loader>, EngineError> + Sync),
    sink: FrozenSink,
    loaders: Option<Vec<Loader>>,
}

impl Sink for Loading<'_> {
    fn begin(&mut self, _: Stream, total: u64, _: &str) -> Result<(), ContentError> {
        self.sink = FrozenSink::new(self.parts, self.bf16);
        let expected = self.sink.total();
        if total != expected {
            let reason = format!("they have {total} bytes but this model has {expected} of them");
            return Err(ContentError::Refused(reason));
        }
        self.loaders = Some((self.new)().map_err(|e| ContentError::Refused(e.to_string()))?);
        Ok(())
    }

    fn add(&mut self, part: &Bytes) -> Result<(), ContentError> {
        let loaders = self.loaders.as_mut().ok_or_else(|| ContentError::Refused("nothing has begun".into()))?;
        let taken = self.sink.add(part, |name, tensor| loaders.iter_mut().try_for_each(|l| l.put(name, &tensor)));
        taken.map_err(|e| ContentError::Refused(e.to_string()))
    }
}

fn hashes(session: &Session) -> Vec<(String, String)> {
    let frozen = ("frozen weights".to_owned(), session.reply.frozen_digest.clone());
    session.reply.model_files.iter().map(|f| (f.name.clone(), f.hash.clone())).chain([frozen]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::reward::RewardSource;

    #[test]
    fn a_server_has_room_for_two_of_the_largest_leases() {
        let mut c = quorum_core::RunConfig::default();
        c.cluster.prompts_per_lease = 3;
        c.rollout.group_size = 5;
        c.judge.samples = 7;
        c.teacher.samples = 1;
        c.eval.samples = 1;
        assert_eq!(sequences(&c), 30);
        c.teacher.samples = 6;
        assert_eq!(sequences(&c), 36);
        c.eval.samples = 8;
        assert_eq!(sequences(&c), 48);
        c.rollout.reward = RewardSource::Judge;
        assert_eq!(sequences(&c), 210);
    }
}
