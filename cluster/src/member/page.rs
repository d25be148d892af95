//! The routes of a process's metrics page, and who may call them.

use super::ready::is_ready;
use crate::certificate::Revoked;
use crate::host::{is_local, refusal};
use crate::listen::Caller;
use crate::token::Token;
use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::header::{AUTHORIZATION, CONNECTION, CONTENT_TYPE, HOST};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use std::sync::Arc;

const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

pub(super) struct Page {
    pub render: Box<dyn Fn() -> String + Send + Sync>,
    pub token: Option<Token>,
    /// On loopback, only local host names are accepted.
    pub is_on_loopback: bool,
}

impl Page {
    pub fn into_router(self) -> Router {
        let page = Arc::new(self);
        Router::new()
            .route("/metrics", any(show_metrics))
            .route("/healthz", any("ok\n"))
            .route("/readyz", any(show_readiness))
            .fallback((StatusCode::NOT_FOUND, "this process has /metrics, /healthz and /readyz\n"))
            .layer(from_fn_with_state(page.clone(), guard))
            .with_state(page)
    }

    /// Probes need no token: their machines lack it, and they learn only yes or no.
    fn refuse(&self, request: &Request) -> Option<Response> {
        let header = |name| request.headers().get(name).map(HeaderValue::as_bytes);
        if self.is_on_loopback
            && let Some(host) = header(HOST).map(String::from_utf8_lossy)
            && !is_local(&host)
        {
            return Some((StatusCode::FORBIDDEN, refusal(&host)).into_response());
        }
        if let Some(ConnectInfo(Caller { certificate: Some(holder), .. })) = request.extensions().get()
            && Revoked::from_coordinator().contains(holder)
        {
            return Some((StatusCode::FORBIDDEN, "the certificate is revoked\n").into_response());
        }
        let token = self.token.as_ref()?;
        let is_probe = matches!(request.uri().path(), "/healthz" | "/readyz");
        if is_probe || token.matches(header(AUTHORIZATION)) {
            return None;
        }
        Some((StatusCode::UNAUTHORIZED, "the request carries no valid token\n").into_response())
    }
}

/// A connection serves one request, so the listener's deadline for a first request bounds its whole life.
async fn guard(State(page): State<Arc<Page>>, request: Request, next: Next) -> impl IntoResponse {
    let response = match page.refuse(&request) {
        Some(refusal) => refusal,
        None => next.run(request).await,
    };
    ([(CONNECTION, "close")], response)
}

async fn show_metrics(State(page): State<Arc<Page>>) -> impl IntoResponse {
    ([(CONTENT_TYPE, METRICS_TYPE)], (page.render)())
}

async fn show_readiness() -> impl IntoResponse {
    if is_ready() {
        (StatusCode::OK, "ready\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "not ready: the current version is not served yet\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_probes_need_no_token() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "0123456789abcdef").unwrap();
        let token = Some(Token::read("x", file.path()).unwrap());
        let page = Page { render: Box::new(String::new), token, is_on_loopback: false };
        let admits = |path: &str, authorization: &str| {
            let request = Request::get(path).header("AUTHORIZATION", authorization);
            page.refuse(&request.body(Default::default()).unwrap()).is_none()
        };
        assert!(admits("/metrics", "Bearer 0123456789abcdef"));
        assert!(!admits("/metrics", "Bearer 0123456789abcdee"));
        assert!(!admits("/metrics", ""));
        assert!(!admits("/healthz/../metrics", ""));
        assert!(admits("/healthz", ""));
        assert!(admits("/readyz", ""));
    }
}
