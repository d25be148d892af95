//! The HTTP client behind every request that Quorum makes: to the hub, to chat endpoints and to inference servers.

use reqwest::{Certificate, ClientBuilder};

/// A client builder that trusts the system's root certificates and Mozilla's, so that it also works in an image without
/// any.
pub fn client() -> ClientBuilder {
    let bundled = webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter().filter_map(|der| Certificate::from_der(der).ok());
    builder().tls_certs_merge(bundled)
}

/// A client builder for `http://` addresses, which loads no certificates.
pub fn plain_client() -> ClientBuilder {
    builder().tls_certs_only([])
}

fn builder() -> ClientBuilder {
    crate::tls::choose_provider();
    ClientBuilder::new().user_agent(concat!("quorum/", env!("CARGO_PKG_VERSION")))
}
