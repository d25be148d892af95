//! Encoded images by content hash, through a cache bounded in bytes. Decoding happens on the engine's thread.

use quorum_cluster::member::{ClientError, Session};
use quorum_cluster::weights::{ByteCache, FetchedBlobs, fetch_blobs};
use quorum_core::footprint::WORKER_IMAGES;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How long to retry fetching one image.
const FETCH_TIMEOUT: Duration = Duration::from_secs(30);

/// The images of one prompt, or an error that fails only this prompt.
type PromptImages = Result<Vec<Arc<[u8]>>, ClientError>;

/// The worker's images.
pub struct Images {
    cache: Mutex<ByteCache>,
}

impl Default for Images {
    fn default() -> Self {
        Self { cache: Mutex::new(ByteCache::new(WORKER_IMAGES)) }
    }
}

impl Images {
    /// Returns the images of one prompt. An inner error fails only this prompt.
    ///
    /// # Errors
    /// Only errors that concern the whole session: fenced or unreachable.
    pub async fn fetch(&mut self, session: &Session, hashes: &[String]) -> Result<PromptImages, ClientError> {
        Ok(self.fetch_together(session, &[hashes]).await?.swap_remove(0))
    }

    /// As [`Self::fetch`], for several prompts in one round trip.
    pub(crate) async fn fetch_together(
        &self,
        session: &Session,
        prompts: &[&[String]],
    ) -> Result<Vec<PromptImages>, ClientError> {
        // The prompts may need more than the cache has room for.
        let mut images = FetchedBlobs::new();
        let mut missing = Vec::new();
        for hash in prompts.iter().copied().flatten() {
            match self.lock_cache().get(hash) {
                Some(image) => drop(images.insert(hash.clone(), Ok(image))),
                None => missing.push(hash.as_str()),
            }
        }

        let mut fetched = fetch_blobs(session, &missing, FETCH_TIMEOUT).await?;
        for (hash, image) in missing.into_iter().filter_map(|hash| fetched.remove_entry(hash)) {
            if let Ok(image) = &image {
                self.lock_cache().put(hash.clone(), image.clone());
            }
            images.insert(hash, image);
        }
        Ok(prompts.iter().map(|hashes| hashes.iter().map(|hash| images[hash].clone()).collect()).collect())
    }

    fn lock_cache(&self) -> MutexGuard<'_, ByteCache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
