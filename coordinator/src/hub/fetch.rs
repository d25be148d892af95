//! Fetching a repository into the hub's cache. The client is the hub's own: it takes `HF_ENDPOINT`, `HF_TOKEN` (or what `hf auth login` left), `HF_HOME` and `HF_HUB_CACHE`, repeats
//! what failed, and keeps what is there.

use super::progress::{Arrived, Bar, Seen};
use super::{Name, Part};
use crate::record::one_line;
use hf_hub::{HFClient, HFError, HFRepository, RepoType};
use quorum_cluster::{logging, tls};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Configuration, tokenizer, processor and chat template.
const SIDE_FILES: [&str; 4] = ["*.json", "*.jinja", "*.txt", "*.model"];
const WEIGHTS: &str = "model.safetensors";
const INDEX: &str = "model.safetensors.index.json";

/// How often the progress is checked.
const TICK: Duration = Duration::from_millis(200);
/// How long the hub may take to list the files of a model that is cached.
const CACHED_SILENCE: Duration = Duration::from_secs(10);
/// How long nothing may arrive. Before the first byte the hub is asked for each file.
const SILENCE: Duration = Duration::from_secs(300);

/// The hub and the cache on this machine.
#[derive(Debug, Clone)]
pub(super) struct Hub {
    /// None = as the environment says.
    pub endpoint: Option<String>,
    pub cache: Option<PathBuf>,
    /// Nothing is asked for: what is in the cache has to do.
    pub offline: bool,
    pub silence: Duration,
}

impl Hub {
    pub(super) fn of_environment() -> Self {
        let offline = std::env::var("HF_HUB_OFFLINE").unwrap_or_default().to_lowercase();
        let offline = ["1", "true", "yes", "on"].contains(&offline.as_str());
        Self { endpoint: None, cache: None, offline, silence: SILENCE }
    }

    /// The directory with the repository's files.
    pub(super) fn snapshot(&self, name: &Name, part: Part) -> Result<PathBuf, String> {
        tls::choose_provider();
        // The caller may be a task of another runtime.
        let fetch = || {
            let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
            let runtime = runtime.map_err(|e| format!("cannot start the runtime: {e}"))?;
            let done = runtime.block_on(self.fetch(name, part));
            runtime.shutdown_background();
            done
        };
        std::thread::scope(|scope| scope.spawn(fetch).join())
            .unwrap_or_else(|_| Err("the download broke off".to_owned()))
    }

    async fn fetch(&self, name: &Name, part: Part) -> Result<PathBuf, String> {
        let client = self.client().map_err(|e| e.to_string())?;
        if name.data {
            return self.download(client.dataset(&name.owner, &name.name), name, None, &[".git*"], self.silence).await;
        }
        let cached = Self { offline: true, ..self.clone() }.model(&client, name, part, self.silence).await;
        match cached {
            _ if self.offline => cached,
            Err(_) => self.model(&client, name, part, self.silence).await,
            Ok(dir) => self.model(&client, name, part, self.silence.min(CACHED_SILENCE)).await.or_else(|reason| {
                logging::tell(&format!("using the cached copy of {}: {reason}", name.id()));
                Ok(dir)
            }),
        }
    }

    /// Fetches the side files and one set of weights: the single file, or else the shards that the index names.
    async fn model(&self, client: &HFClient, name: &Name, part: Part, wait: Duration) -> Result<PathBuf, String> {
        let repository = || client.model(&name.owner, &name.name);
        let files = SIDE_FILES.into_iter().chain((part == Part::Whole).then_some(WEIGHTS)).map(str::to_owned);
        // Sub-folders hold the same weights in other formats.
        let dir = self.download(repository(), name, Some(files.collect()), &["*/*", "*.index.json"], wait).await?;
        if part == Part::Shapes || holds_weights(&dir) {
            return Ok(dir);
        }
        if self.offline {
            return Err(
                "HF_HUB_OFFLINE is set, and the cache holds no weights of this model: fetch it once without".into()
            );
        }
        let commit = Name { revision: dir.file_name().map(|hash| hash.to_string_lossy().into()), ..name.clone() };
        self.download(repository(), &commit, Some(vec![INDEX.to_owned()]), &[], self.silence).await?;
        let shards = shards(&dir).ok_or_else(|| {
            format!("the repository has neither {WEIGHTS} nor a usable {INDEX}; only whole models in safetensors format are read")
        })?;
        self.download(repository(), &commit, Some(shards.into_iter().collect()), &["*/*"], self.silence).await
    }

    fn client(&self) -> Result<HFClient, HFError> {
        let mut builder = HFClient::builder().user_agent(concat!("quorum/", env!("CARGO_PKG_VERSION")));
        if let Some(endpoint) = &self.endpoint {
            builder = builder.endpoint(endpoint);
        }
        if let Some(cache) = &self.cache {
            builder = builder.cache_dir(cache);
        }
        builder.build()
    }

    /// `wait`: how long the hub may take to list the files.
    async fn download<T: RepoType>(
        &self,
        repository: HFRepository<T>,
        name: &Name,
        files: Option<Vec<String>>,
        ignored: &[&str],
        wait: Duration,
    ) -> Result<PathBuf, String> {
        let arrived = Arc::new(Arrived::default());
        let download = repository
            .snapshot_download()
            .maybe_revision(name.revision.clone())
            .maybe_allow_patterns(files)
            .ignore_patterns(ignored.iter().copied().map(str::to_owned).collect::<Vec<_>>())
            .local_files_only(self.offline)
            .progress(arrived.clone())
            .send();
        let mut download = std::pin::pin!(download);
        let (mut last, mut since) = (Seen::default(), Instant::now());
        let mut bar = Bar::default();
        loop {
            tokio::select! {
                done = &mut download => return done.map_err(|error| self.reason(name, &error)),
                () = tokio::time::sleep(TICK) => {}
            }
            let now = arrived.seen();
            let limit = if now.total.is_some() { self.silence } else { wait };
            if now != last {
                bar.show(&name.id(), &now);
                (last, since) = (now, Instant::now());
            } else if since.elapsed() >= limit {
                return Err(format!(
                    "nothing came from the hub for {:.0} s, after {}; complete files are kept for the next try",
                    limit.as_secs_f64(),
                    now.amount()
                ));
            }
        }
    }

    /// What an error means, and what to do.
    fn reason(&self, name: &Name, error: &HFError) -> String {
        let kind = if name.data { "data set" } else { "model" };
        match error {
            HFError::LocalEntryNotFound { .. } => {
                format!("HF_HUB_OFFLINE is set, and the cache does not hold this {kind}: fetch it once without")
            }
            HFError::RepoNotFound { .. } | HFError::AuthRequired { .. } => format!(
                "the hub has no such {kind}, or it is private: check the name, or set HF_TOKEN (`hf auth login` also works)"
            ),
            HFError::RevisionNotFound { .. } => {
                format!(
                    "the hub has no such {kind}, or it has no revision {}",
                    name.revision.as_deref().unwrap_or("main")
                )
            }
            _ if refused(error) => format!(
                "the hub refuses it: accept the terms on the {kind}'s page, and set HF_TOKEN; behind a proxy, ask its administrator ({error})"
            ),
            HFError::Request { .. } => format!(
                "the hub is unreachable: {}; HF_ENDPOINT names another one, and with HF_HUB_OFFLINE=1 the cached copy is used",
                one_line(error)
            ),
            _ => one_line(error),
        }
    }
}

/// The files that the index in `dir` names.
fn shards(dir: &Path) -> Option<BTreeSet<String>> {
    let index: serde_json::Value = serde_json::from_slice(&std::fs::read(dir.join(INDEX)).ok()?).ok()?;
    index.get("weight_map")?.as_object()?.values().map(|file| file.as_str().map(str::to_owned)).collect()
}

fn holds_weights(dir: &Path) -> bool {
    dir.join(WEIGHTS).is_file() || shards(dir).is_some_and(|files| files.iter().all(|file| dir.join(file).is_file()))
}

/// Whether the files are there, but not for this caller.
fn refused(error: &HFError) -> bool {
    match error {
        HFError::Forbidden { .. } => true,
        HFError::Http { context } => [401, 403].contains(&context.status.as_u16()),
        _ => false,
    }
}
