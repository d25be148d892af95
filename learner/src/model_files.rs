//! Finds the start model on this machine, or fetches its files from the coordinator into the cache.

use crate::connection::Connection;
use crate::error::LearnerError;
use quorum_cluster::member::{ClientError, Session};
use quorum_core::durable;
use quorum_proto::v1::{self, SideFile};
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const CALL: &str = "FetchBlob";
/// Longest wait for the next chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);
const LOCK_POLL: Duration = Duration::from_millis(200);

/// Returns a directory with the coordinator's model.
pub(crate) fn provide_model(connection: &Connection, is_coordinator_local: bool) -> Result<PathBuf, LearnerError> {
    let reply = &connection.session.reply;
    let start = reply.learner.clone().unwrap_or_default();
    let given = PathBuf::from(&start.model_dir);
    let files: Vec<&SideFile> = reply.model_files.iter().chain(&start.weight_files).collect();
    let root = connection.session.config.cache.root();
    let cached = root.map(|root| root.join("fetched-models").join(name_after_content(&files)));
    // An earlier join may have fetched the model because another one is at the coordinator's path.
    let is_whole = |dir: &PathBuf| files.iter().all(|file| dir.join(&file.name).is_file());
    if let Some(dir) = cached.clone().filter(|dir| !start.weight_files.is_empty() && is_whole(dir)) {
        return Ok(dir);
    }

    // Once the run has a digest of its start weights, the backend checks against that.
    let must_hash = reply.start_weights_digest.is_empty() && !is_coordinator_local;
    let is_here = |file: &SideFile| {
        let path = given.join(&file.name);
        let has_size = path.metadata().is_ok_and(|metadata| metadata.len() == file.bytes);
        has_size && (!must_hash || hash_file(&path).is_ok_and(|hash| hash == file.hash))
    };
    if start.weight_files.iter().all(is_here) {
        return Ok(given);
    }

    let cannot_store = |dir: &Path, source: io::Error| LearnerError::ModelCache {
        model: start.model_dir.clone(),
        reason: format!("{}: {source}", dir.display()),
    };
    let dir = cached.ok_or_else(|| cannot_store(Path::new("~"), io::Error::other("there is no home directory")))?;
    fetch_missing_files(connection, &files, &dir).map_err(|failure| match failure {
        FetchFailure::Disk(source) => cannot_store(&dir, source),
        FetchFailure::Other(error) => error,
    })?;
    Ok(dir)
}

#[derive(Debug, thiserror::Error)]
enum FetchFailure {
    #[error(transparent)]
    Disk(#[from] io::Error),
    #[error(transparent)]
    Other(#[from] LearnerError),
}

fn name_after_content(files: &[&SideFile]) -> String {
    let mut hasher = blake3::Hasher::new();
    for file in files {
        hasher.update(format!("{} {}\n", file.hash, file.name).as_bytes());
    }
    hasher.finalize().to_hex()[..32].to_owned()
}

fn hash_file(path: &Path) -> io::Result<String> {
    Ok(blake3::Hasher::new().update_reader(File::open(path)?)?.finalize().to_hex().to_string())
}

/// A file gets its name only once it is verified, so one that has its name is whole.
fn fetch_missing_files(connection: &Connection, files: &[&SideFile], dir: &Path) -> Result<(), FetchFailure> {
    quorum_cluster::private::create_dir(dir)?;
    let _lock = lock_directory(connection, dir)?;
    let missing: Vec<&SideFile> = files.iter().copied().filter(|file| !dir.join(&file.name).is_file()).collect();
    if !missing.is_empty() {
        let megabytes = missing.iter().map(|file| file.bytes).sum::<u64>().div_ceil(1_000_000);
        tracing::info!("this machine lacks the coordinator's model; fetching {megabytes} MB into {}", dir.display());
    }
    for file in missing {
        if Path::new(&file.name).file_name() != Some(file.name.as_ref()) {
            return Err(io::Error::other(format!("{:?} is not the name of a file", file.name)).into());
        }
        fetch_file(connection, file, &dir.join(&file.name))?;
    }
    Ok(())
}

/// Waits while another rank of this machine fetches the same model, for as long as its files grow.
fn lock_directory(connection: &Connection, dir: &Path) -> Result<File, FetchFailure> {
    let lock = OpenOptions::new().create(true).append(true).open(dir.join(".lock"))?;
    let mut bytes = 0;
    let mut grown_at = Instant::now();
    // Where the file system has no locks, the hashes still catch a clash.
    while let Err(TryLockError::WouldBlock) = lock.try_lock() {
        let bytes_now = fs::read_dir(dir)?.flatten().filter_map(|entry| entry.metadata().ok()).map(|m| m.len()).sum();
        if bytes_now != bytes {
            bytes = bytes_now;
            grown_at = Instant::now();
        } else if grown_at.elapsed() > connection.timeout {
            return Err(io::Error::other("another process has locked it, and fetches nothing").into());
        }
        connection.rest(LOCK_POLL)?;
    }
    Ok(lock)
}

/// Fetches one file. A weight file continues where an earlier transfer broke off.
fn fetch_file(connection: &Connection, file: &SideFile, path: &Path) -> Result<(), FetchFailure> {
    let session = &connection.session;
    let partial = path.with_added_extension("partial");
    let output = OpenOptions::new().create(true).append(true).open(&partial)?;
    if session.reply.model_files.contains(file) {
        let fetch = || quorum_cluster::weights::fetch_blob(session, &file.hash);
        let bytes = connection.wait(session.retry(CALL, connection.timeout, fetch))?;
        output.set_len(0)?;
        (&output).write_all(&bytes)?;
    }
    loop {
        let offset = output.metadata()?.len();
        if offset >= file.bytes {
            break;
        }
        connection
            .wait(session.retry(CALL, connection.timeout, || append_chunks(session, file, offset, &output)))??;
    }

    if hash_file(&partial)? != file.hash {
        fs::remove_file(&partial)?;
        let reason = "its content has another hash; if it has not changed there, start this learner again".to_owned();
        let damaged = ClientError::Damaged { url: session.link.url().into(), what: file.name.clone(), reason };
        return Err(LearnerError::from(damaged).into());
    }
    output.sync_all()?;
    Ok(durable::rename(&partial, path)?)
}

/// Appends the file's bytes from `offset` on. It succeeds if any arrive, so that the timeout starts anew.
async fn append_chunks(
    session: &Session,
    file: &SideFile,
    offset: u64,
    mut output: &File,
) -> Result<io::Result<()>, ClientError> {
    let link = &session.link;
    let caller = Some(session.caller(""));
    let request = v1::FetchBlobRequest { caller, hash: file.hash.clone(), more: Vec::new(), offset };
    let mut stream = link.call(CALL, CHUNK_TIMEOUT, link.cluster().fetch_blob(request)).await?;
    let mut end = offset;
    loop {
        match link.next(CALL, CHUNK_TIMEOUT, &mut stream).await {
            Ok(Some(chunk)) if chunk.offset == end && end < file.bytes && !chunk.data.is_empty() => {
                if let Err(error) = output.write_all(&chunk.data) {
                    return Ok(Err(error));
                }
                end += chunk.data.len() as u64;
            }
            _ if end > offset => return Ok(Ok(())),
            Err(error) => return Err(error),
            Ok(_) => {
                let reason = format!("it ended after {end} of {} bytes", file.bytes);
                return Err(ClientError::Damaged { url: link.url().into(), what: file.name.clone(), reason });
            }
        }
    }
}
