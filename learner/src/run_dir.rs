//! Tests that this learner writes to the very run directory that the coordinator reads. Otherwise the run would train
//! to its end, and have no checkpoint.

use crate::connection::Connection;
use crate::error::LearnerError;
use std::io::ErrorKind;
use std::path::Path;
use std::time::{Duration, Instant};

/// How long a network file system may take to show a new file.
const VISIBLE_WITHIN: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Removes the file that the coordinator made for this rank when it joined.
pub(crate) fn check_run_dir(connection: &Connection) -> Result<(), LearnerError> {
    let Some(start) = &connection.session.reply.learner else { return Ok(()) };
    let Some(probe) = Path::new(&start.probe_file).file_name() else { return Ok(()) };
    let dir = Path::new(&start.run_dir);
    let began = Instant::now();
    let problem = loop {
        match std::fs::remove_file(dir.join(probe)) {
            Ok(()) => return Ok(()),
            Err(error) if error.kind() != ErrorKind::NotFound => break format!("cannot write to it ({error})"),
            Err(_) if began.elapsed() < VISIBLE_WITHIN => connection.rest(POLL_INTERVAL)?,
            Err(_) if dir.exists() => break "has another directory at that path".to_owned(),
            Err(_) => break "has no such directory".to_owned(),
        }
    };
    Err(LearnerError::RunDir { dir: start.run_dir.clone(), problem })
}
