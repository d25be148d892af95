//! Messages to and from Python over a socket pair: two little-endian u64 lengths, a JSON value and raw bytes.

use crate::collective::{CollectiveError, Timeout};
use crate::error::LearnerError;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

/// How often a blocked read or write checks whether to give up.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Names the wait in error messages.
const OPERATION: &str = "waiting for python3";
/// A larger length means that the bytes are not a message at all.
const MAX_REPLY_BYTES: u64 = 1 << 31;

#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    GivenUp(#[from] CollectiveError),
}

impl Failure {
    /// Converts this to an error after which the ranks form a new group.
    pub fn into_group_error(self, what: &'static str) -> LearnerError {
        let source = match self {
            Self::Io(error) => CollectiveError::Interrupted { operation: OPERATION.into(), reason: error.to_string() },
            Self::GivenUp(source) => source,
        };
        LearnerError::Group { what, source }
    }
}

pub(super) struct Channel {
    socket: UnixStream,
    timeout: Timeout,
}

impl Channel {
    /// Returns a channel, and its other end for the child process.
    pub fn pair(timeout: Timeout) -> io::Result<(Self, OwnedFd)> {
        let (socket, other) = UnixStream::pair()?;
        socket.set_read_timeout(Some(POLL_INTERVAL))?;
        socket.set_write_timeout(Some(POLL_INTERVAL))?;
        Ok((Self { socket, timeout }, other.into()))
    }

    pub fn send(&self, value: &impl Serialize, data: &[u8]) -> Result<(), Failure> {
        let head = serde_json::to_vec(value).map_err(io::Error::from)?;
        let lengths = [head.len(), data.len()].map(|n| (n as u64).to_le_bytes());
        self.write_all(lengths.as_flattened())?;
        self.write_all(&head)?;
        self.write_all(data)
    }

    pub fn receive<T: DeserializeOwned>(&self) -> Result<(T, Vec<u8>), Failure> {
        let mut lengths = [[0; 8]; 2];
        self.read_exact(lengths.as_flattened_mut())?;
        let [head_length, data_length] = lengths.map(u64::from_le_bytes);
        if head_length.max(data_length) > MAX_REPLY_BYTES {
            let reason = "python3 printed something as it started; remove that from its wrapper or sitecustomize";
            return Err(io::Error::other(reason).into());
        }

        let mut head = vec![0; head_length as usize];
        let mut data = vec![0; data_length as usize];
        self.read_exact(&mut head)?;
        self.read_exact(&mut data)?;
        let value = serde_json::from_slice(&head).map_err(io::Error::from)?;
        Ok((value, data))
    }

    fn write_all(&self, bytes: &[u8]) -> Result<(), Failure> {
        self.transfer_all(bytes.len(), |done| (&self.socket).write(&bytes[done..]))
    }

    fn read_exact(&self, buffer: &mut [u8]) -> Result<(), Failure> {
        self.transfer_all(buffer.len(), |done| (&self.socket).read(&mut buffer[done..]))
    }

    /// Calls `transfer` with the number of bytes done so far, until all `bytes` are transferred.
    fn transfer_all(&self, bytes: usize, mut transfer: impl FnMut(usize) -> io::Result<usize>) -> Result<(), Failure> {
        let start = Instant::now();
        let mut done = 0;
        while done < bytes {
            match transfer(done) {
                Ok(0) => return Err(io::Error::from(ErrorKind::UnexpectedEof).into()),
                Ok(n) => done += n,
                Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                    self.timeout.check(OPERATION, start, Vec::new)?
                }
                Err(e) => return Err(e.into()),
            }
        }
        Ok(())
    }
}
