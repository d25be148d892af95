//! The addresses that a run prints and announces. Those that it listens on, such as 0.0.0.0, cannot be dialled.

use quorum_cluster::own_name::find_certified_name;
use quorum_core::config::ClusterSection;
use std::net::{Ipv6Addr, SocketAddr};
use std::path::Path;

/// Where others reach one of a coordinator's two sockets.
#[derive(Debug, Clone)]
pub struct PublicAddress {
    /// `HOST:PORT`.
    pub authority: String,
    pub uses_tls: bool,
}

impl PublicAddress {
    /// The address of the gRPC socket.
    pub fn for_members(cluster: &ClusterSection, bound: SocketAddr) -> Self {
        Self::new(cluster, bound, cluster.uses_tls())
    }

    /// The address of the HTTP socket, which speaks plain HTTP on loopback.
    pub fn for_dashboard(cluster: &ClusterSection, bound: SocketAddr) -> Self {
        Self::new(cluster, bound, cluster.uses_tls() && !bound.ip().is_loopback())
    }

    fn new(cluster: &ClusterSection, bound: SocketAddr, uses_tls: bool) -> Self {
        let host = choose_host(cluster, bound, uses_tls);
        let port = bound.port();
        let is_ipv6 = host.parse::<Ipv6Addr>().is_ok();
        let authority = if is_ipv6 { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        Self { authority, uses_tls }
    }

    pub fn url(&self) -> String {
        let scheme = if self.uses_tls { "https" } else { "http" };
        format!("{scheme}://{}", self.authority)
    }
}

fn choose_host(cluster: &ClusterSection, bound: SocketAddr, uses_tls: bool) -> String {
    let ip = bound.ip();
    if uses_tls {
        if let Some(host) = cluster.hosts.first() {
            return host.clone();
        }
        if ip.is_loopback() {
            // Certificates carry names.
            return "localhost".to_owned();
        }
        match find_certified_name(Path::new(&cluster.tls_cert), ip) {
            Some(name) => return name,
            None if ip.is_unspecified() => return "localhost".to_owned(),
            None => {}
        }
    }
    if ip.is_unspecified() { quorum_cluster::os::hostname() } else { ip.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_address_can_be_dialled_and_has_the_scheme_that_is_spoken() {
        let urls = |cluster: &ClusterSection, bound: &str| {
            let bound = bound.parse().unwrap();
            [PublicAddress::for_members(cluster, bound).url(), PublicAddress::for_dashboard(cluster, bound).url()]
        };
        let plain = ClusterSection::default();
        assert_eq!(urls(&plain, "[::1]:7"), ["http://[::1]:7"; 2]);
        assert_eq!(urls(&plain, "0.0.0.0:7")[0], format!("http://{}:7", quorum_cluster::os::hostname()));

        let with_host = ClusterSection { hosts: vec!["fd00::7".into()], ..plain.clone() };
        assert_eq!(urls(&with_host, "[::]:7"), ["https://[fd00::7]:7"; 2]);

        let file = tempfile::NamedTempFile::new().unwrap();
        let names = ["localhost", "127.0.0.1", "*.example", "gpu.example", "192.0.2.1"].map(str::to_owned);
        std::fs::write(&file, rcgen::generate_simple_self_signed(names).unwrap().cert.pem()).unwrap();
        let with_files = ClusterSection { tls_cert: file.path().display().to_string(), ..plain };
        assert_eq!(urls(&with_files, "0.0.0.0:7"), ["https://gpu.example:7"; 2]);
        assert_eq!(urls(&with_files, "192.0.2.1:7"), ["https://192.0.2.1:7"; 2]);
        assert_eq!(urls(&with_files, "127.0.0.1:7"), ["https://localhost:7", "http://127.0.0.1:7"]);
    }
}
