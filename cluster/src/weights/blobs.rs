//! Fetches images and the model's side files by their BLAKE3 hashes. Many come in one stream, so that together they
//! cost one round trip.

use crate::member::{ClientError, Session};
use quorum_proto::{BLOBS_PER_CALL, v1};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tonic::Streaming;

const CALL: &str = "FetchBlob";
/// Longest wait for the next chunk.
const CHUNK: Duration = Duration::from_secs(30);
/// Maximum size of a side file or image, in bytes.
const LARGEST_BLOB: u64 = 1 << 30;

/// Each blob by its hash, or the `Missing` or `Damaged` error that concerns it alone.
pub type FetchedBlobs = HashMap<String, Result<Arc<[u8]>, ClientError>>;

/// Fetches a side file or image by its BLAKE3 hash.
///
/// # Errors
/// `Missing` if the coordinator has no such blob, `Damaged` if the bytes do not have that hash.
pub async fn fetch_blob(session: &Session, hash: &str) -> Result<Arc<[u8]>, ClientError> {
    let mut stream = open_stream(session, hash, &[]).await?;
    receive_blob(session, hash, &mut stream).await
}

/// Fetches each of these blobs once. It retries for up to `timeout` while none arrives.
///
/// # Errors
/// Only errors that concern the whole session, such as a fence or a coordinator that cannot be reached.
pub async fn fetch_blobs(session: &Session, hashes: &[&str], timeout: Duration) -> Result<FetchedBlobs, ClientError> {
    let mut seen = HashSet::new();
    let distinct: Vec<&str> = hashes.iter().copied().filter(|hash| seen.insert(*hash)).collect();

    let mut fetched = FetchedBlobs::new();
    while let Some((first, rest)) = distinct[fetched.len()..].split_first() {
        let more = &rest[..rest.len().min(BLOBS_PER_CALL - 1)];
        match session.retry(CALL, timeout, || fetch_leading_blobs(session, first, more)).await {
            Ok(blobs) => {
                for (hash, blob) in distinct[fetched.len()..].iter().zip(blobs) {
                    fetched.insert((*hash).to_owned(), Ok(blob));
                }
            }
            Err(error @ (ClientError::Missing { .. } | ClientError::Damaged { .. })) => {
                fetched.insert((*first).to_owned(), Err(error));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(fetched)
}

/// Returns the first blob, and those of `more` up to the first that does not arrive.
/// That one comes first in the next call, which then reports its error.
async fn fetch_leading_blobs(session: &Session, first: &str, more: &[&str]) -> Result<Vec<Arc<[u8]>>, ClientError> {
    let mut stream = open_stream(session, first, more).await?;
    let mut blobs = vec![receive_blob(session, first, &mut stream).await?];
    for hash in more {
        let Ok(blob) = receive_blob(session, hash, &mut stream).await else { break };
        blobs.push(blob);
    }
    Ok(blobs)
}

async fn open_stream(session: &Session, first: &str, more: &[&str]) -> Result<Streaming<v1::BlobChunk>, ClientError> {
    let request = v1::FetchBlobRequest {
        caller: Some(session.caller("")),
        hash: first.to_owned(),
        more: more.iter().map(|&hash| hash.to_owned()).collect(),
        offset: 0,
    };
    session.link.call(CALL, CHUNK, session.link.cluster().fetch_blob(request)).await
}

/// Reads the stream's next blob, and verifies it.
async fn receive_blob(
    session: &Session,
    hash: &str,
    stream: &mut Streaming<v1::BlobChunk>,
) -> Result<Arc<[u8]>, ClientError> {
    let link = &session.link;
    let damaged =
        |reason: String| ClientError::Damaged { url: link.url().into(), what: format!("blob {hash}"), reason };
    let mut bytes = Vec::new();
    let mut total = None;
    while total != Some(bytes.len() as u64) {
        let Some(chunk) = link.next(CALL, CHUNK, stream).await? else {
            let Some(total) = total else { break };
            return Err(damaged(format!("it ended after {} of {total} bytes", bytes.len())));
        };
        let expected = *total.get_or_insert(chunk.total);
        if expected > LARGEST_BLOB {
            return Err(damaged(format!("{expected} bytes are more than the {LARGEST_BLOB} allowed")));
        }
        let follows = chunk.total == expected && chunk.offset == bytes.len() as u64;
        if !follows || chunk.offset + chunk.data.len() as u64 > expected {
            let reason = format!("a chunk at {} of {} does not follow {}", chunk.offset, chunk.total, bytes.len());
            return Err(damaged(reason));
        }
        bytes.extend_from_slice(&chunk.data);
    }
    if blake3::hash(&bytes).to_hex().as_str() != hash {
        return Err(damaged("its content has another hash".into()));
    }
    Ok(bytes.into())
}
