//! Serves HTTP: on loopback in plain text and only to local host names; elsewhere over TLS, requiring the token except
//! for health probes.

use super::error::ServeError;
use crate::authority::ServerIdentity;
use crate::web::{Caller, Plain, Secure, local_names, welcoming};
use axum::Router;
use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse;
use quorum_cluster::listen::Listener;
use quorum_cluster::tls::{TlsListener, server_config, server_config_from_pem};
use quorum_cluster::token::Token;
use quorum_core::config::ClusterSection;
use std::future::Future;
use std::path::Path;

/// Serves `app` on `listener` until `stop`; the future is to be spawned. Without an `identity`, the certificate comes
/// from the files that `cluster` names.
///
/// # Errors
/// The certificate or its key cannot be used.
pub(super) fn serve(
    listener: Listener,
    app: Router,
    cluster: &ClusterSection,
    identity: Option<&ServerIdentity>,
    token: Option<&Token>,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<impl Future<Output = std::io::Result<()>> + Send + 'static, ServeError> {
    let beyond = listener.local_addr().is_ok_and(|a| !a.ip().is_loopback());
    let config = match identity {
        _ if !beyond || !cluster.uses_tls() => None,
        Some(identity) => Some(server_config_from_pem(&identity.chain, &identity.key).map_err(ServeError::Tls)?),
        None => {
            let config = server_config(Path::new(&cluster.tls_cert), Path::new(&cluster.tls_key));
            Some(config.map_err(|e| ServeError::Tls(e.to_string()))?)
        }
    };
    let app = welcoming(app);
    // Beyond loopback, `listen` requires both TLS and a token unless --insecure is given.
    // Even then, whichever is set is enforced.
    let app = match token {
        Some(token) if beyond => guarded(app, token.clone(), config.is_some()),
        _ if beyond => app,
        _ => local_names(app),
    };
    let app = app.into_make_service_with_connect_info::<Caller>();
    Ok(async move {
        match config {
            None => axum::serve(Plain(listener), app).with_graceful_shutdown(stop).await,
            Some(config) => {
                let listener = Secure(TlsListener::new(listener, config)?);
                axum::serve(listener, app).with_graceful_shutdown(stop).await
            }
        }
    })
}

/// Requires the token on every path but the health probes: as a bearer token or, for browsers, as a cookie set by a
/// visit with `?token=…`.
fn guarded(app: Router, token: Token, tls: bool) -> Router {
    app.layer(from_fn(move |request: Request, next: Next| {
        let entry = entry(&request, &token, tls);
        async move {
            match entry {
                Entry::Open => next.run(request).await,
                Entry::Admit { cookie, to } => {
                    (StatusCode::SEE_OTHER, [(header::SET_COOKIE, cookie), (header::LOCATION, to)]).into_response()
                }
                Entry::Closed => (StatusCode::UNAUTHORIZED, CLOSED).into_response(),
            }
        }
    }))
}

const CLOSED: &str =
    "the request carries no valid token: send `Authorization: Bearer …`, or open this page once with ?token=…\n";
const COOKIE: &str = "quorum_token=";

enum Entry {
    Open,
    /// The token was in the URL: store it in a cookie and redirect to the URL without it.
    Admit {
        cookie: String,
        to: String,
    },
    Closed,
}

fn entry(request: &Request, token: &Token, tls: bool) -> Entry {
    let headers = request.headers();
    let path = request.uri().path();
    let bearer = |given: &str| token.matches(Some(format!("Bearer {given}").as_bytes()));
    let cookies = headers.get_all(header::COOKIE).iter().filter_map(|v| v.to_str().ok()).flat_map(|v| v.split(';'));
    let mut cookies = cookies.filter_map(|c| c.trim().strip_prefix(COOKIE));
    let given = headers.get(header::AUTHORIZATION).map(|v| v.as_bytes());
    if matches!(path, "/healthz" | "/readyz") || token.matches(given) || cookies.any(bearer) {
        return Entry::Open;
    }
    let query = request.uri().query().unwrap_or_default();
    match query.split('&').find_map(|pair| pair.strip_prefix("token=")) {
        // Redirect only to a local path: `//host` would lead to another site.
        Some(given) if bearer(given) => Entry::Admit {
            // Over plain HTTP a browser would drop a secure cookie.
            cookie: format!("{COOKIE}{given}; Path=/; HttpOnly; SameSite=Strict{}", if tls { "; Secure" } else { "" }),
            to: format!("/{}", path.trim_start_matches(['/', '\\'])),
        },
        _ => Entry::Closed,
    }
}
