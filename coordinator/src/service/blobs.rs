//! Streams what members fetch by its hash: images, the model's side files and, for a learner, its weight files.

use super::auth::not_its_role;
use super::{ChunkStream, Shared, entry};
use crate::run::{RunEnd, status_of};
use bytes::Bytes;
use futures::{StreamExt, stream};
use quorum_cluster::certificate::Holder;
use quorum_proto::{BLOBS_PER_CALL, v1};
use quorum_scheduler::Refusal;
use std::future::ready;
use std::io::SeekFrom;
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncSeekExt};
use tokio::sync::Semaphore;
use tonic::{Request, Status};

/// Chunk size of a blob, in bytes.
const BLOB_PART: usize = 256 << 10;
/// Blobs of one stream that are read ahead of the one being sent.
const READ_AHEAD: usize = 4;
/// Limits concurrent image reads from disk.
static READS: Semaphore = Semaphore::const_new(8);

/// Streams the requested blobs in order. Only the first one's error is reported; at another's, the stream ends.
pub(super) async fn fetch(
    shared: &Shared,
    request: Request<v1::FetchBlobRequest>,
) -> Result<ChunkStream<v1::BlobChunk>, Status> {
    let v1::FetchBlobRequest { hash, more, offset, .. } = request.get_ref().clone();
    if let Some(file) = shared.inputs.weight_files().iter().find(|file| file.hash == hash) {
        if !Holder::identify(request.extensions()).roles.learner {
            return Err(not_its_role(request.extensions(), "fetch the model's files"));
        }
        let path = Path::new(&shared.inputs.config.model.path).join(&file.name);
        return stream_file(&path, file.bytes, offset).await;
    }

    let first = read_blob(shared.clone(), hash).await?;
    let shared = shared.clone();
    let reads = stream::iter(more).take(BLOBS_PER_CALL).map(move |hash| read_blob(shared.clone(), hash));
    let others = reads.buffered(READ_AHEAD).scan((), |_, read| ready(read.ok()));
    let blobs = stream::iter([first]).chain(others);
    Ok(Box::pin(blobs.flat_map(|blob| stream::iter(split_into_chunks(blob))).map(Ok)))
}

/// Reads a blob. A changed image fails the run, which can be resumed, because skipping its prompt would change what is
/// learned.
async fn read_blob(shared: Shared, hash: String) -> Result<Arc<[u8]>, Status> {
    let inputs = shared.inputs.clone();
    let requested = hash.clone();
    let read = if inputs.is_on_disk(&hash) {
        let permit = READS.acquire().await;
        let task = tokio::task::spawn_blocking(move || (inputs.read_blob(&requested), permit).0);
        task.await.map_err(|e| Status::unavailable(e.to_string()))?
    } else {
        inputs.read_blob(&hash)
    };
    match read {
        Ok(blob) => blob.ok_or_else(|| Status::not_found(format!("there is no blob {}", entry::name(&hash)))),
        Err(error) => {
            shared.run.stop(RunEnd::Failed(error.to_string())).await;
            Err(status_of(Refusal::Failed(error.to_string())))
        }
    }
}

/// An empty blob is sent as one empty chunk.
fn split_into_chunks(blob: Arc<[u8]>) -> impl Iterator<Item = v1::BlobChunk> {
    let total = blob.len();
    (0..total.max(1)).step_by(BLOB_PART).map(move |offset| {
        let data = Bytes::copy_from_slice(blob.get(offset..total.min(offset + BLOB_PART)).unwrap_or_default());
        v1::BlobChunk { offset: offset as u64, total: total as u64, data }
    })
}

/// Streams a file of `total` bytes from `offset` on.
async fn stream_file(path: &Path, total: u64, offset: u64) -> Result<ChunkStream<v1::BlobChunk>, Status> {
    let name = path.display().to_string();
    let unreadable = move |error: std::io::Error| Status::not_found(format!("cannot read {name}: {error}"));
    let mut file = tokio::fs::File::open(path).await.map_err(&unreadable)?;
    file.seek(SeekFrom::Start(offset)).await.map_err(&unreadable)?;

    let chunks = stream::try_unfold((file, offset), move |(mut file, offset)| async move {
        let length = total.saturating_sub(offset).min(BLOB_PART as u64);
        if length == 0 {
            return Ok(None);
        }
        let mut data = vec![0; length as usize];
        file.read_exact(&mut data).await?;
        Ok(Some((v1::BlobChunk { offset, total, data: data.into() }, (file, offset + length))))
    });
    Ok(Box::pin(chunks.map(move |chunk| chunk.map_err(&unreadable))))
}
