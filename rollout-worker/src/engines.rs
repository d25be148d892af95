//! A worker's engines. They are reused across sessions, because a model takes minutes to load.

use crate::engine_actor::EngineHandle;
use crate::error::WorkerError;
use crate::generator::Generator;
use crate::model::Model;
use crate::options::Options;
use crate::relay::RelayCache;
use crate::sampler::{Sampler, Served};
use quorum_cluster::member::Session;
use std::sync::Arc;

/// Engines that are ready for the leases of a session.
pub struct Engines {
    pub handles: Vec<EngineHandle>,
    /// Number of weights in a policy version.
    pub trainable: usize,
}

/// Where a worker gets its engines: from the run's model, or from a simulation.
pub trait EngineSource {
    /// Called at the start of each session. Weights fetched for the engines are relayed through `cache`.
    fn engines(
        &mut self,
        session: &Session,
        options: &Options,
        cache: &RelayCache,
    ) -> impl Future<Output = Result<Engines, WorkerError>> + Send;

    /// The servers behind those engines.
    fn servers(&self) -> Vec<Arc<Served>> {
        Vec::new()
    }
}

/// Engines for the run's model, reloaded only when the model or the settings change.
#[derive(Default)]
pub(crate) struct Loaded {
    ready: Option<(Model, Vec<EngineHandle>)>,
    servers: Vec<Arc<Served>>,
}

impl Loaded {
    /// Unloads this worker's adapters from all servers.
    pub async fn release(&mut self) {
        futures::future::join_all(self.servers.iter().map(|server| server.release())).await;
        self.servers.clear();
    }
}

impl EngineSource for &mut Loaded {
    async fn engines(
        &mut self,
        session: &Session,
        options: &Options,
        cache: &RelayCache,
    ) -> Result<Engines, WorkerError> {
        let (model, handles) = match self.ready.take().filter(|(model, _)| model.serves(session)) {
            Some(ready) => self.ready.insert(ready),
            None => {
                self.release().await;
                let model = Model::fetch(session).await?;
                let samplers = model.samplers(session, options, cache).await?;
                self.servers.extend(samplers.iter().filter_map(|sampler| match sampler {
                    Sampler::Served(server) => Some(server.clone()),
                    Sampler::Own(_) => None,
                }));
                self.servers.dedup_by(|a, b| Arc::ptr_eq(a, b));
                let start =
                    |s| EngineHandle::start(Generator::new(model.checkpoint.clone(), session.config.clone(), s));
                let handles = samplers.into_iter().map(start).collect::<Result<_, _>>()?;
                self.ready.insert((model, handles))
            }
        };
        Ok(Engines { handles: handles.clone(), trainable: model.trainable(session)? })
    }

    fn servers(&self) -> Vec<Arc<Served>> {
        self.servers.clone()
    }
}
