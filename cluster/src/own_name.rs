//! Finds a name by which other machines can reach this one and verify its certificate.

use std::net::IpAddr;
use std::path::Path;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use webpki::EndEntityCert;

/// The first name other than a loopback one for which the certificate in this file is valid: the `bound` address, this
/// machine's name, any DNS name in it, or an address of this machine.
pub fn find_certified_name(certificate: &Path, bound: IpAddr) -> Option<String> {
    let certificate = CertificateDer::from_pem_file(certificate).ok()?;
    let certificate = EndEntityCert::try_from(&certificate).ok()?;

    let mut names = vec![bound.to_string(), crate::os::hostname()];
    names.extend(certificate.valid_dns_names().map(str::to_owned));
    for network in sysinfo::Networks::new_with_refreshed_list().values() {
        names.extend(network.ip_networks().iter().map(|network| network.addr.to_string()));
    }

    let is_loopback = |name: &str| name == "localhost" || name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let is_certified = |name: &str| {
        ServerName::try_from(name).is_ok_and(|name| certificate.verify_is_valid_for_subject_name(&name).is_ok())
    };
    names.into_iter().find(|name| !is_loopback(name) && is_certified(name))
}
