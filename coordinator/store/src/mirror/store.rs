//! The S3 operations that the mirror uses. Every request has a deadline and bounded retries.

use super::{Bucket, MirrorError};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::path::Path as Key;
use object_store::{
    ClientConfigKey, Error, MultipartUpload, ObjectStore, ObjectStoreExt, PutMode, PutOptions, RetryConfig,
};
use quorum_core::digest::Sha256;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Mutex;
use tokio::task::JoinSet;

/// Timeout for one request, including retries.
const REPEATED: Duration = Duration::from_secs(60);
const REPETITIONS: usize = 6;
/// S3's limit on parts per object.
const MAX_PARTS: u64 = 10_000;
/// Minimum size of an upload part in bytes. `PARTS` are in flight at once.
const PART: u64 = 8 << 20;
const PARTS: usize = 3;
/// Size of a download piece in bytes. `PIECES` are in flight at once.
const PIECE: u64 = 32 << 20;
const PIECES: usize = 8;

/// The prefix in the bucket; cheap to clone.
#[derive(Clone)]
pub(super) struct Store {
    inner: Arc<dyn ObjectStore>,
    pub(super) location: Bucket,
    /// The multipart upload under way, kept here so that it can be aborted after [`Self::upload`] fails or is dropped.
    unfinished: Arc<Mutex<Option<Box<dyn MultipartUpload>>>>,
}

impl Store {
    /// Opens the bucket using the standard AWS environment variables.
    pub(super) fn open(location: &Bucket) -> Result<Self, MirrorError> {
        let endpoint = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"]
            .into_iter()
            .find_map(|key| std::env::var(key).ok().filter(|v| !v.is_empty()));
        Self::configured(AmazonS3Builder::from_env(), endpoint, location)
    }

    /// Adds to the user's settings. `with_client_options` would discard their proxy and timeouts.
    pub(super) fn configured(
        builder: AmazonS3Builder,
        endpoint: Option<String>,
        location: &Bucket,
    ) -> Result<Self, MirrorError> {
        quorum_cluster::tls::choose_provider();
        let retry = RetryConfig { max_retries: REPETITIONS, retry_timeout: REPEATED, ..RetryConfig::default() };
        let mut builder = builder.with_bucket_name(&location.bucket).with_retry(retry);
        for (key, default) in [(ClientConfigKey::Timeout, "30s"), (ClientConfigKey::ConnectTimeout, "5s")] {
            let key = AmazonS3ConfigKey::Client(key);
            if builder.get_config_value(&key).is_none() {
                builder = builder.with_config(key, default);
            }
        }
        if let Some(endpoint) = endpoint {
            builder = builder.with_allow_http(endpoint.starts_with("http://")).with_endpoint(endpoint);
        }
        Ok(Self::new(Arc::new(builder.build().map_err(|e| failed(location, "opening", &e))?), location))
    }

    pub(super) fn new(inner: Arc<dyn ObjectStore>, location: &Bucket) -> Self {
        Self { inner, location: location.clone(), unfinished: Arc::default() }
    }

    fn key(&self, name: &str) -> Key {
        Key::from(format!("{}/{name}", self.location.prefix))
    }

    fn error(&self, action: String, e: &Error) -> MirrorError {
        failed(&self.location, &action, e)
    }

    /// Creates an object. Returns false if it already exists.
    pub(super) async fn create(&self, name: &str, content: &[u8]) -> Result<bool, MirrorError> {
        let options = PutOptions { mode: PutMode::Create, ..PutOptions::default() };
        let content = Bytes::copy_from_slice(content);
        match self.inner.put_opts(&self.key(name), content.into(), options).await {
            Ok(_) => Ok(true),
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => Ok(false),
            Err(e) => Err(self.error(format!("writing {name}"), &e)),
        }
    }

    /// Uploads a file, and returns the size and SHA-256 of the data read.
    pub(super) async fn upload(&self, name: &str, path: &Path) -> Result<(u64, String), MirrorError> {
        let local = |e: std::io::Error| MirrorError::Local { path: path.display().to_string(), reason: e.to_string() };
        let wrong = |e: Error| self.error(format!("writing {name}"), &e);
        let mut file = tokio::fs::File::open(path).await.map_err(local)?;
        let size = file.metadata().await.map_err(local)?.len();
        let mut hash = Sha256::new();
        if size <= PART {
            let whole = read_part(&mut file, size, &mut hash).await.map_err(local)?;
            self.inner.put(&self.key(name), whole.into()).await.map_err(wrong)?;
            return Ok((size, hash.finish_hex()));
        }
        let mut unfinished = self.unfinished.lock().await;
        let upload = unfinished.insert(self.inner.put_multipart(&self.key(name)).await.map_err(wrong)?);
        let each = PART.max(size.div_ceil(MAX_PARTS));
        let mut left = size;
        let mut sending = JoinSet::new();
        loop {
            while left > 0 && sending.len() < PARTS {
                let part = read_part(&mut file, each.min(left), &mut hash).await.map_err(local)?;
                left -= part.len() as u64;
                sending.spawn(upload.put_part(part.into()));
            }
            let Some(sent) = sending.join_next().await else { break };
            sent.map_err(|e| local(e.into()))?.map_err(wrong)?;
        }
        upload.complete().await.map_err(wrong)?;
        *unfinished = None;
        Ok((size, hash.finish_hex()))
    }

    /// Aborts an upload that did not finish: S3 bills for its parts until then.
    pub(super) async fn abort(&self) {
        let Some(mut upload) = self.unfinished.lock().await.take() else { return };
        if let Err(error) = upload.abort().await {
            tracing::warn!("run.mirror: parts of an unfinished upload remain in {}: {error}", self.location);
        }
    }

    /// Reads a small object into memory.
    pub(super) async fn read(&self, name: &str) -> Result<Bytes, MirrorError> {
        let wrong = |e: Error| self.error(format!("reading {name}"), &e);
        self.inner.get(&self.key(name)).await.map_err(wrong)?.bytes().await.map_err(wrong)
    }

    /// Downloads an object to a new file and syncs it. Returns its size and SHA-256.
    pub(super) async fn download(&self, name: &str, path: &Path) -> Result<(u64, String), MirrorError> {
        let local = |e: std::io::Error| MirrorError::Local { path: path.display().to_string(), reason: e.to_string() };
        let wrong = |e: Error| self.error(format!("reading {name}"), &e);
        let mut file = tokio::fs::File::create(path).await.map_err(local)?;
        let key = self.key(name);
        let size = self.inner.head(&key).await.map_err(wrong)?.size;
        // Each piece is a separate request with its own deadline and retries.
        let pieces = (0..size).step_by(PIECE as usize).map(|from| {
            let inner = self.inner.clone();
            let key = key.clone();
            async move { inner.get_range(&key, from..size.min(from + PIECE)).await }
        });
        let mut stream = futures::stream::iter(pieces).buffered(PIECES);
        let mut hash = Sha256::new();
        let mut total = 0u64;
        while let Some(part) = stream.try_next().await.map_err(wrong)? {
            hash.update(&part);
            total += part.len() as u64;
            file.write_all(&part).await.map_err(local)?;
        }
        file.sync_all().await.map_err(local)?;
        Ok((total, hash.finish_hex()))
    }

    /// Names below `folder`, relative to the prefix, in order.
    pub(super) async fn list(&self, folder: &str) -> Result<Vec<String>, MirrorError> {
        let wrong = |e: Error| self.error(format!("listing {folder}"), &e);
        let found: Vec<_> = self.inner.list(Some(&self.key(folder))).try_collect().await.map_err(wrong)?;
        let root = format!("{}/", self.key("").as_ref().trim_end_matches('/'));
        let relative = |full: &str| full.strip_prefix(root.trim_start_matches('/')).unwrap_or(full).to_owned();
        let mut names: Vec<String> = found.iter().map(|m| relative(m.location.as_ref())).collect();
        names.sort();
        Ok(names)
    }

    /// Removes an object; one that is not there is no error.
    pub(super) async fn remove(&self, name: &str) -> Result<(), MirrorError> {
        match self.inner.delete(&self.key(name)).await {
            Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
            Err(e) => Err(self.error(format!("removing {name}"), &e)),
        }
    }
}

async fn read_part(file: &mut tokio::fs::File, bytes: u64, hash: &mut Sha256) -> std::io::Result<Bytes> {
    let mut part = vec![0; bytes as usize];
    file.read_exact(&mut part).await?;
    hash.update(&part);
    Ok(part.into())
}

fn failed(location: &Bucket, action: &str, e: &Error) -> MirrorError {
    MirrorError::Store { place: location.clone(), action: action.to_owned(), reason: e.to_string() }
}
