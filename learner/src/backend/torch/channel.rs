//! Messages to and from Python over a socket pair: two little-endian u64 lengths, a JSON value and raw bytes.

use crate::collective::{CollectiveError, Timeout};
use crate::error::LearnerError;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

/// Between two looks at whether to go on waiting.
const GLANCE: Duration = Duration::from_millis(100);
const WAITING: &str = "waiting for python3";
/// No answer is longer.
const LONGEST: u64 = 1 << 31;

#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    GivenUp(#[from] CollectiveError),
}

impl Failure {
    /// As an error after which the group forms anew.
    pub fn of_group(self, what: &'static str) -> LearnerError {
        let source = match self {
            Self::Io(error) => CollectiveError::Interrupted { operation: WAITING.into(), reason: error.to_string() },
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
    /// With the child's end.
    pub fn pair(timeout: Timeout) -> io::Result<(Self, OwnedFd)> {
        let (socket, other) = UnixStream::pair()?;
        socket.set_read_timeout(Some(GLANCE))?;
        socket.set_write_timeout(Some(GLANCE))?;
        Ok((Self { socket, timeout }, other.into()))
    }

    pub fn send(&self, value: &impl Serialize, data: &[u8]) -> Result<(), Failure> {
        let head = serde_json::to_vec(value).map_err(io::Error::from)?;
        let lengths = [head.len(), data.len()].map(|n| (n as u64).to_le_bytes());
        [lengths.as_flattened(), &head, data]
            .into_iter()
            .try_for_each(|part| self.all(part.len(), |done| (&self.socket).write(&part[done..])))
    }

    pub fn receive<T: DeserializeOwned>(&self) -> Result<(T, Vec<u8>), Failure> {
        let fill = |part: &mut [u8]| self.all(part.len(), |done| (&self.socket).read(&mut part[done..]));
        let mut lengths = [[0; 8]; 2];
        fill(lengths.as_flattened_mut())?;
        let lengths = lengths.map(u64::from_le_bytes);
        if lengths.iter().any(|n| *n > LONGEST) {
            return Err(io::Error::other(
                "python3 printed something as it started; remove that from its wrapper or sitecustomize",
            )
            .into());
        }
        let [mut head, mut data] = lengths.map(|n| vec![0; n as usize]);
        fill(&mut head).and_then(|()| fill(&mut data))?;
        Ok((serde_json::from_slice(&head).map_err(io::Error::from)?, data))
    }

    /// Calls `transfer` with the number of bytes done so far, until all `bytes` are transferred.
    fn all(&self, bytes: usize, mut transfer: impl FnMut(usize) -> io::Result<usize>) -> Result<(), Failure> {
        let start = Instant::now();
        let mut done = 0;
        while done < bytes {
            match transfer(done) {
                Ok(0) => return Err(io::Error::from(ErrorKind::UnexpectedEof).into()),
                Ok(n) => done += n,
                Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                    self.timeout.check(WAITING, start, Vec::new)?
                }
                Err(e) => return Err(e.into()),
            }
        }
        Ok(())
    }
}
