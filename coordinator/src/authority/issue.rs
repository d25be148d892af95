//! The contents of certificates and tokens, for `quorum certs` and for a coordinator's own CA alike.

use anyhow::{Context, ensure};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, KeyUsagePurpose,
    date_time_ymd,
};
use std::io::Read;
use std::net::Ipv6Addr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio_rustls::rustls::pki_types::ServerName;

/// Certificates are backdated by this much to allow for clock skew.
const SKEW: Duration = Duration::from_secs(24 * 3600);
const SECONDS_PER_DAY: u64 = 24 * 3600;
/// Names that always reach a coordinator on its own machine.
pub const LOCAL_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Returns `count` bytes from `/dev/urandom`, in hex.
pub fn generate_hex(count: usize) -> anyhow::Result<String> {
    let mut bytes = vec![0u8; count];
    let mut random = std::fs::File::open("/dev/urandom").context("/dev/urandom")?;
    random.read_exact(&mut bytes).context("/dev/urandom")?;
    ensure!(bytes.iter().any(|byte| *byte != 0), "/dev/urandom gives zeros only");
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

/// Validates a host name or address as TLS clients do. An IPv6 address may be in brackets.
pub fn parse_host(text: &str) -> anyhow::Result<String> {
    let in_brackets = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let host = match in_brackets {
        Some(address) if address.parse::<Ipv6Addr>().is_ok() => address,
        _ => text,
    };
    let is_valid = ServerName::try_from(host).is_ok() && !host.ends_with('.');
    ensure!(is_valid, "--host {text:?}: not a host name or address; no port, no URL, no dot at the end");
    Ok(host.to_owned())
}

pub fn make_ca_params(days: u64) -> anyhow::Result<CertificateParams> {
    let mut params = CertificateParams::default();
    params.distinguished_name = make_distinguished_name("Quorum run authority");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    set_validity(&mut params, days)?;
    Ok(params)
}

/// The parameters of the certificate that `holder` presents under these DNS names and addresses.
pub fn make_leaf_params(
    holder: &str,
    names: Vec<String>,
    usages: Vec<ExtendedKeyUsagePurpose>,
    days: u64,
) -> anyhow::Result<CertificateParams> {
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name = make_distinguished_name(&format!("quorum {holder}"));
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = usages;
    // Python 3.13 refuses a certificate without it.
    params.use_authority_key_identifier_extension = true;
    set_validity(&mut params, days)?;
    Ok(params)
}

fn make_distinguished_name(common: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common);
    name
}

fn set_validity(params: &mut CertificateParams, days: u64) -> anyhow::Result<()> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).context("the clock is before 1970")?;
    let epoch = date_time_ymd(1970, 1, 1);
    params.not_before = epoch + now.saturating_sub(SKEW);
    params.not_after = epoch + now + Duration::from_secs(days * SECONDS_PER_DAY);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_names_the_key_of_its_issuer() {
        // The object identifier 2.5.29.35, in DER.
        const AUTHORITY_KEY_IDENTIFIER: [u8; 5] = [6, 3, 0x55, 0x1d, 0x23];
        let key = rcgen::KeyPair::generate().unwrap();
        let issuer = rcgen::Issuer::new(make_ca_params(1).unwrap(), &key);
        let params = make_leaf_params("worker", Vec::new(), Vec::new(), 1).unwrap();
        let certificate = params.signed_by(&key, &issuer).unwrap();
        assert!(certificate.der().windows(5).any(|bytes| bytes == AUTHORITY_KEY_IDENTIFIER));
    }
}
