//! Fetching a repository into the hub's cache. The client is the hub's own: it takes `HF_ENDPOINT`, `HF_TOKEN` (or what `hf auth login` left), `HF_HOME` and `HF_HUB_CACHE`, repeats
//! what failed, and keeps what is there.

use super::progress::{Arrived, Bar, Seen};
use super::snapshot::Snapshot;
use super::{Name, Part};
use hf_hub::{HFClient, HFError, RepoTypeDataset, RepoTypeModel};
use quorum_cluster::{logging, tls};
use quorum_core::words::one_line;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Configuration, tokenizer, processor and chat template.
const SIDE_FILES: [&str; 4] = [".json", ".jinja", ".txt", ".model"];
const CONFIG: &str = "config.json";
const CARD: &str = "README.md";
const WEIGHTS: &str = "model.safetensors";
const INDEX: &str = "model.safetensors.index.json";

/// How often the progress is checked.
const TICK: Duration = Duration::from_millis(200);
/// How long the hub may take to list the files of a repository that is cached.
const CACHED_SILENCE: Duration = Duration::from_secs(10);
/// How long nothing may arrive.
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
        let cached = Self { offline: true, ..self.clone() }.watched(&client, name, part, self.silence).await;
        match cached {
            _ if self.offline => cached,
            Err(_) => self.watched(&client, name, part, self.silence).await,
            Ok(dir) => self.watched(&client, name, part, self.silence.min(CACHED_SILENCE)).await.or_else(|reason| {
                logging::tell(&format!("using the cached copy of {}: {reason}", name.id()));
                Ok(dir)
            }),
        }
    }

    async fn download(
        &self,
        client: &HFClient,
        name: &Name,
        part: Part,
        arrived: Arc<Arrived>,
    ) -> Result<PathBuf, HFError> {
        let (models, datasets) = (client.model(&name.owner, &name.name), client.dataset(&name.owner, &name.name));
        let (revision, fields) = (name.revision.as_deref().unwrap_or("main"), vec!["sha".to_owned()]);
        let commit = match (self.offline, name.data) {
            (true, _) => None,
            (false, true) => datasets.info().revision(revision).expand(fields).send().await?.sha,
            (false, false) => models.info().revision(revision).expand(fields).send().await?.sha,
        };
        if !self.offline && !commit.as_ref().is_some_and(|sha| sha.bytes().all(|b| b.is_ascii_hexdigit())) {
            return Err(HFError::Other(format!("the hub names no commit for {revision}; check HF_ENDPOINT")));
        }
        let root = |kind| client.cache_dir().join(format!("{kind}--{}", name.id().replace('/', "--")));
        if name.data {
            data(Snapshot::open(datasets, root("datasets"), revision, commit, arrived).await?, name).await
        } else {
            model(Snapshot::open(models, root("models"), revision, commit, arrived).await?, part).await
        }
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

    /// Downloads with progress and a deadline. `wait`: how long the hub may be silent until it has listed the files.
    async fn watched(&self, client: &HFClient, name: &Name, part: Part, wait: Duration) -> Result<PathBuf, String> {
        let arrived = Arc::new(Arrived::default());
        let mut download = Box::pin(self.download(client, name, part, arrived.clone()));
        let (mut last, mut since) = (Seen::default(), Instant::now());
        let mut bar = Bar::default();
        loop {
            tokio::select! {
                done = &mut download => return done.map_err(|error| self.reason(name, &error)),
                () = tokio::time::sleep(TICK) => {}
            }
            let now = arrived.seen().clone();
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
            HFError::LocalEntryNotFound { path } => {
                format!("HF_HUB_OFFLINE is set, and the cache lacks `{path}` of this {kind}: fetch it once without")
            }
            HFError::Other(reason) => reason.clone(),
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

/// Fetches the side files and one set of weights: the single file, or else the shards that the index names.
async fn model(snapshot: Snapshot<RepoTypeModel>, part: Part) -> Result<PathBuf, HFError> {
    let dir = snapshot.dir();
    // Sub-folders hold the same weights in other formats.
    let is_side = |file: &str| {
        !file.contains('/') && !file.ends_with(".index.json") && SIDE_FILES.iter().any(|end| file.ends_with(end))
    };
    let mut whole = part != Part::Shapes;
    if let Part::For(backends) = part {
        snapshot.fetch(|file| file == CONFIG).await?;
        // Opening the model will say what is wrong with its configuration.
        let unknown =
            std::fs::read(dir.join(CONFIG)).is_ok_and(|json| quorum_model::ModelConfig::from_json(json).is_err());
        whole = !unknown && backends.refusal(&dir, "").is_none();
    }
    snapshot.fetch(|file| is_side(file) || whole && file == WEIGHTS).await?;
    if whole && !holds_weights(&dir) {
        snapshot.fetch(|file| file == INDEX).await?;
        let shards = shards(&dir).unwrap_or_default();
        snapshot.fetch(|file| shards.contains(file)).await?;
    }
    match whole && !holds_weights(&dir) {
        false => snapshot.finish(),
        true if snapshot.files().is_empty() => Err(HFError::LocalEntryNotFound { path: WEIGHTS.into() }),
        true => Err(HFError::Other(format!(
            "the repository has neither {WEIGHTS} nor a usable {INDEX}; only whole models in safetensors format are read"
        ))),
    }
}

/// Fetches the files of one subset and split.
async fn data(snapshot: Snapshot<RepoTypeDataset>, name: &Name) -> Result<PathBuf, HFError> {
    let files = snapshot.files();
    if !files.is_empty() {
        snapshot.fetch(|file| file == CARD).await?;
        let card = std::fs::read_to_string(snapshot.dir().join(CARD)).ok();
        let wanted =
            quorum_data::dataset::select_files(&files, card.as_deref(), name.subset.as_deref(), name.split.as_deref());
        let wanted = BTreeSet::from_iter(wanted.map_err(|error| HFError::Other(error.to_string()))?);
        snapshot.fetch(|file| wanted.contains(file)).await?;
    }
    snapshot.finish()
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
