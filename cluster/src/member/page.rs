//! Routes of a process's metrics page.

use super::ready::is_ready;

const TEXT: &str = "text/plain; charset=utf-8";
const METRICS: &str = "text/plain; version=0.0.4; charset=utf-8";

/// An HTTP response of the page.
pub(super) struct PageResponse {
    pub status: u16,
    pub content_type: &'static str,
    pub body: String,
}

impl PageResponse {
    pub fn text(status: u16, body: impl Into<String>) -> Self {
        Self { status, content_type: TEXT, body: body.into() }
    }
}

/// Responds to `/metrics`, `/healthz` (liveness) or `/readyz` (readiness).
pub(super) fn respond(path: &str, render: &dyn Fn() -> String) -> PageResponse {
    match path.split('?').next().unwrap_or_default() {
        "/metrics" => PageResponse { status: 200, content_type: METRICS, body: render() },
        "/healthz" => PageResponse::text(200, "ok\n"),
        "/readyz" if is_ready() => PageResponse::text(200, "ready\n"),
        "/readyz" => PageResponse::text(503, "not ready: the current version is not served yet\n"),
        _ => PageResponse::text(404, "this process has /metrics, /healthz and /readyz\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::set_ready;

    #[test]
    fn paths_are_told_apart() {
        let get = |path: &str| respond(path, &|| "quorum_up 1\n".into());
        assert_eq!(get("/metrics?name=x").body, "quorum_up 1\n");
        assert_eq!(get("/secret").status, 404);
        set_ready(false);
        assert_eq!((get("/readyz").status, get("/healthz").status), (503, 200));
        set_ready(true);
        assert_eq!(get("/readyz").status, 200);
    }
}
