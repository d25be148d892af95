//! The `--http` flag of commands that serve a page on this machine.

use anyhow::{anyhow, ensure};
use std::net::{SocketAddr, ToSocketAddrs};

/// Parses `--http`, which must be a loopback address. `example` and `advice` complete the errors.
pub(crate) fn parse_loopback(http: &str, example: &str, advice: &str) -> anyhow::Result<SocketAddr> {
    let address = http.to_socket_addrs().ok().and_then(|mut all| all.next());
    let address = address.ok_or_else(|| anyhow!("--http {http} is no address; give HOST:PORT, e.g. {example}"))?;
    ensure!(
        address.ip().is_loopback(),
        "--http {http} is not a loopback address{advice}, and an SSH tunnel from elsewhere"
    );
    Ok(address)
}
