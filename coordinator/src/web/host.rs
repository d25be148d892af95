//! Without a token, the dashboard serves only local host names: see [`quorum_cluster::host`].

use axum::Router;
use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use quorum_cluster::host::{is_local, refusal};

/// Rejects requests for any host but `localhost` (also `x.localhost`) and IP addresses.
pub fn local_names(app: Router) -> Router {
    app.layer(from_fn(|request: Request, next: Next| async move {
        match refuse_foreign_host(&request) {
            None => next.run(request).await,
            Some(response) => response,
        }
    }))
}

/// The refusal of a host that is not local. A request without a host is allowed, since it cannot come from a browser.
pub(super) fn refuse_foreign_host(request: &Request) -> Option<Response> {
    let header = request.headers().get(header::HOST).map(|v| String::from_utf8_lossy(v.as_bytes()).into_owned());
    let host = request.uri().authority().map(|a| a.as_str().to_owned()).or(header)?;
    (!is_local(&host)).then(|| (StatusCode::FORBIDDEN, refusal(&host)).into_response())
}
