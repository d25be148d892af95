//! Who may open the dashboard. On loopback, that is its owner, and other accounts get only the metrics and the health
//! probes. Beyond loopback, strangers get only the probes. A token or a secret opens everything, as a bearer token or,
//! for browsers, as a cookie that a visit with `?token=…` sets.

use super::host::refuse_foreign_host;
use axum::Router;
use axum::extract::connect_info::ConnectInfo;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use quorum_cluster::certificate::Revoked;
use quorum_cluster::listen::{Caller, Origin};
use quorum_cluster::token::Token;
use std::sync::Arc;

const PROBES: [&str; 2] = ["/healthz", "/readyz"];
/// `/sd` only tells Prometheus where the members' metrics are.
const METRICS: [&str; 3] = ["/metrics", "/metrics/all", "/sd"];
const COOKIE: &str = "quorum_token=";

const NO_TOKEN: &str =
    "the request carries no valid token: send `Authorization: Bearer …`, or open this page once with ?token=…\n";
const NOT_THE_OWNER: &str = "this run is private to the account that started it. Others send its viewer's secret as \
    `Authorization: Bearer …`, or open this page once with ?token=…. The owner finds that secret in \
    ~/.local/state/quorum/cluster (docs/clusters/security.md)\n";
const TOKEN_IS_KNOWN: &str = "a machine that has the token is revoked, so this page needs a valid certificate with the \
    token, or the viewer's secret (docs/clusters/security.md)\n";

/// What opens a dashboard.
#[derive(Default)]
pub struct Door {
    /// The token that all machines share.
    pub token: Option<Token>,
    /// The run's secrets.
    pub secrets: Option<Token>,
    pub revoked: Option<Revoked>,
    /// Whether it listens beyond loopback for everybody, as `--insecure` allows.
    pub is_open: bool,
    pub uses_tls: bool,
}

impl Door {
    /// Puts `app` behind this door. It must be served with [`Caller`] as its connection info.
    pub fn guard(self, app: Router) -> Router {
        welcoming(app).layer(from_fn_with_state(Arc::new(self), pass_or_answer))
    }

    /// The response that the caller gets in place of the page, if any.
    fn intercept(&self, caller: &Caller, request: &Request) -> Option<Response> {
        let path = request.uri().path();
        let is_public = PROBES.contains(&path) || METRICS.contains(&path);
        let mut accepts_token = true;
        if let Some(revoked) = &self.revoked {
            match &caller.certificate {
                Some(holder) if revoked.contains(holder) => {
                    return Some((StatusCode::FORBIDDEN, "the certificate is revoked\n").into_response());
                }
                Some(_) => {}
                // A revoked machine still has the token, and could simply leave its certificate out.
                None => accepts_token = is_public || revoked.is_empty(),
            }
        }

        let accepted = [self.secrets.as_ref(), self.token.as_ref().filter(|_| accepts_token)];
        let opens = |given: &str| {
            let header = format!("Bearer {given}");
            accepted.iter().flatten().any(|token| token.matches(Some(header.as_bytes())))
        };
        if list_credentials(request).any(opens) {
            return None;
        }
        let query = request.uri().query().unwrap_or_default();
        if let Some(given) = query.split('&').find_map(|pair| pair.strip_prefix("token="))
            && opens(given)
        {
            return Some(self.move_into_cookie(given, path));
        }

        let refuse = |reason| {
            let reason = if accepts_token { reason } else { TOKEN_IS_KNOWN };
            (StatusCode::UNAUTHORIZED, reason).into_response()
        };
        match caller.guest.origin {
            Origin::Network if self.is_open || PROBES.contains(&path) => None,
            Origin::Network => Some(refuse(NO_TOKEN)),
            Origin::OtherAccount if !is_public => Some(refuse(NOT_THE_OWNER)),
            Origin::OtherAccount | Origin::Owner => refuse_foreign_host(request),
        }
    }

    /// Stores the token of a URL in a cookie, and redirects to the URL without it.
    fn move_into_cookie(&self, token: &str, path: &str) -> Response {
        // Over plain HTTP a browser would drop a secure cookie.
        let secure = if self.uses_tls { "; Secure" } else { "" };
        let cookie = format!("{COOKIE}{token}; Path=/; HttpOnly; SameSite=Strict{secure}");
        // Redirect only to a local path: `//host` would lead to another site.
        let location = format!("/{}", path.trim_start_matches(['/', '\\']));
        (StatusCode::SEE_OTHER, [(header::SET_COOKIE, cookie), (header::LOCATION, location)]).into_response()
    }
}

/// The tokens in a request's headers.
fn list_credentials(request: &Request) -> impl Iterator<Item = &str> {
    let read = |name| request.headers().get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    let bearers = read(header::AUTHORIZATION).filter_map(|value| value.strip_prefix("Bearer "));
    let cookies = read(header::COOKIE).flat_map(|value| value.split(';'));
    bearers.chain(cookies.filter_map(|cookie| cookie.trim().strip_prefix(COOKIE)))
}

async fn pass_or_answer(
    State(door): State<Arc<Door>>,
    ConnectInfo(caller): ConnectInfo<Caller>,
    request: Request,
    next: Next,
) -> Response {
    match door.intercept(&caller, &request) {
        Some(response) => response,
        None => next.run(request).await,
    }
}

/// Marks the connection of every request that reaches `app` as accepted.
/// Layers that reject requests must wrap this one.
pub fn welcoming(app: Router) -> Router {
    app.layer(from_fn(|request: Request, next: Next| async move {
        if let Some(ConnectInfo(Caller { guest, .. })) = request.extensions().get() {
            guest.welcome();
        }
        next.run(request).await
    }))
}
