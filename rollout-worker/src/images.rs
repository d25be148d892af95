//! Encoded images by content hash, through a cache bounded in bytes. Decoding happens on the engine's thread.

use quorum_cluster::member::{ClientError, Session};
use quorum_cluster::weights::{ByteCache, fetch_blob};
use quorum_core::footprint::WORKER_IMAGES;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// How long to retry fetching one image.
const FETCH_TIMEOUT: Duration = Duration::from_secs(30);

/// The worker's images.
pub struct Images {
    cache: ByteCache,
}

impl Default for Images {
    fn default() -> Self {
        Self { cache: ByteCache::new(WORKER_IMAGES) }
    }
}

impl Images {
    /// Returns the images of one prompt. An inner error fails only this prompt.
    ///
    /// # Errors
    /// Only errors that concern the whole session: fenced or unreachable.
    pub async fn fetch(
        &mut self,
        session: &Session,
        hashes: &[String],
    ) -> Result<Result<Vec<Arc<[u8]>>, ClientError>, ClientError> {
        // A prompt may repeat an image that the cache has no room for.
        let mut fetched: HashMap<&str, Arc<[u8]>> = HashMap::new();
        let mut images = Vec::with_capacity(hashes.len());
        for hash in hashes {
            let cached = self.cache.get(hash).or_else(|| fetched.get(hash.as_str()).cloned());
            let image = match cached {
                Some(image) => image,
                None => match session.retry("FetchBlob", FETCH_TIMEOUT, || fetch_blob(session, hash)).await {
                    Ok(image) => image,
                    Err(error @ (ClientError::Missing { .. } | ClientError::Damaged { .. })) => {
                        return Ok(Err(error));
                    }
                    Err(error) => return Err(error),
                },
            };
            self.cache.put(hash.clone(), image.clone());
            fetched.insert(hash, image.clone());
            images.push(image);
        }
        Ok(Ok(images))
    }
}
