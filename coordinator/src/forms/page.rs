//! A page on which a person decides rows: a loopback server with a token, which takes posts only from the page itself.

use anyhow::Context;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use quorum_cluster::listen::{Listener, ListenerKind};
use quorum_cluster::logging::notify;
use quorum_cluster::member::StopSignals;
use quorum_server::web::{Caller, POLICY, Plain, local_names, welcoming};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::net::TcpListener;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, watch};

const USUAL: &str = "127.0.0.1:7079";
/// The server shuts down after this long without a request.
const IDLE: Duration = Duration::from_secs(4 * 3600);
/// Time for the result to reach the browser.
const FAREWELL: Duration = Duration::from_secs(3);

/// The paths and contents of the files that all such pages use.
const FILES: [(&str, &str); 3] = [
    ("/page.js", include_str!("../../web/page.js")),
    ("/page.css", include_str!("../../web/page.css")),
    ("/app.css", include_str!("../../web/app.css")),
];

/// What a page shows and changes.
pub(crate) trait Session: Send + 'static {
    /// What the page posts.
    type Action: DeserializeOwned + Send + 'static;
    /// The sub-command, and its word for a decision.
    const COMMAND: &str;
    const DECISION: &str;
    /// The path that gives the state and takes the actions.
    const API: &str;
    /// The paths and contents of the page's own files.
    const FILES: &[(&str, &str)];

    /// Applies the action, if any, and returns the reply.
    fn act(&mut self, action: Option<Self::Action>) -> anyhow::Result<Value>;
    /// Whether the person has finished.
    fn is_over(&self) -> bool;
}

struct Shared<S> {
    session: Mutex<S>,
    /// Hash of the token. Hashes are compared in constant time.
    secret: blake3::Hash,
    used: Notify,
    closing: watch::Sender<bool>,
}

pub(crate) struct Page(TcpListener);

impl Page {
    pub fn bind(http: Option<&str>) -> anyhow::Result<Self> {
        let address = crate::options::address::parse_loopback(http.unwrap_or(USUAL), USUAL, ": use one")?;
        // The default port may be in use by another run's page.
        let listener = TcpListener::bind(address)
            .or_else(|e| if http.is_none() { TcpListener::bind((address.ip(), 0)) } else { Err(e) });
        listener
            .map(Self)
            .with_context(|| format!("cannot listen on {address}; choose another with --http 127.0.0.1:0"))
    }

    /// Serves until the session is over, a stop signal arrives, or the idle timeout expires.
    /// Announces `task`, and returns what `end` makes of the session.
    pub fn serve<S: Session, T>(self, session: S, task: &str, end: impl FnOnce(&mut S) -> T) -> anyhow::Result<T> {
        let token = crate::runs::token::generate_token()?;
        let secret = blake3::hash(token.as_bytes());
        let used = Notify::new();
        let closing = watch::Sender::new(false);
        let shared = Arc::new(Shared { session: Mutex::new(session), secret, used, closing });
        crate::runs::runtime::block_on(async {
            let mut stop = StopSignals::watch()?;
            let address = self.0.local_addr()?;
            self.0.set_nonblocking(true)?;
            let listener = Plain(Listener::new(tokio::net::TcpListener::from_std(self.0)?, ListenerKind::Pages));
            let app = router(shared.clone()).into_make_service_with_connect_info::<Caller>();
            let mut closing = shared.closing.subscribe();
            let mut closed = shared.closing.subscribe();
            let server = axum::serve(listener, app).with_graceful_shutdown(async move { _ = closing.changed().await });
            notify(&format!("{task} at http://{address}/#{token}"));
            notify(&format!("each {} is saved at once; Ctrl-C stops, and the same command goes on", S::DECISION));
            tokio::select! {
                served = server => served?,
                () = async { _ = closed.changed().await; tokio::time::sleep(FAREWELL).await } => {}
                () = async { while tokio::time::timeout(IDLE, shared.used.notified()).await.is_ok() {} } => {
                    notify("the page is closed, because nobody used it for four hours");
                }
                _ = stop.next() => {}
            }
            Ok(())
        })?;
        Ok(end(&mut shared.lock()))
    }
}

impl<S: Session> Shared<S> {
    fn lock(&self) -> MutexGuard<'_, S> {
        self.session.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn act(&self, action: Option<S::Action>) -> anyhow::Result<Value> {
        let mut session = self.lock();
        let reply = session.act(action)?;
        if session.is_over() {
            self.closing.send_replace(true);
        }
        Ok(reply)
    }
}

fn router<S: Session>(shared: Arc<Shared<S>>) -> Router {
    let show = |State(shared)| reply::<S>(shared, None);
    let act = |State(shared), Json(action)| reply::<S>(shared, Some(action));
    let api = welcoming(Router::new().route(S::API, get(show).post(act)).with_state(shared.clone()));
    let file = |app: Router, &(path, text): &(&str, &'static str)| {
        let kind = match path.rsplit_once('.') {
            Some((_, "js")) => "text/javascript; charset=utf-8",
            Some((_, "css")) => "text/css; charset=utf-8",
            _ => "text/html; charset=utf-8",
        };
        let headers = [
            (header::CONTENT_TYPE, kind),
            (header::CACHE_CONTROL, "no-cache"),
            (header::CONTENT_SECURITY_POLICY, POLICY),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        ];
        app.route(path, get(move || async move { (headers, text) }))
    };
    local_names(FILES.iter().chain(S::FILES).fold(api.route_layer(from_fn_with_state(shared, guard::<S>)), file))
}

async fn reply<S: Session>(shared: Arc<Shared<S>>, action: Option<S::Action>) -> Response {
    shared.used.notify_one();
    match tokio::task::spawn_blocking(move || shared.act(action)).await.unwrap_or_else(|error| Err(error.into())) {
        Ok(state) => ([(header::CACHE_CONTROL, "no-store")], Json(state)).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}")).into_response(),
    }
}

/// Lets only requests with the token through, and only posts from the page's own origin.
async fn guard<S: Session>(State(shared): State<Arc<Shared<S>>>, request: Request, next: Next) -> Response {
    let token = text(request.headers(), header::AUTHORIZATION).and_then(|value| value.strip_prefix("Bearer "));
    if token.is_none_or(|token| blake3::hash(token.as_bytes()) != shared.secret) {
        let fix = format!(
            "this address has no valid token; open the whole address that `quorum {}` printed last",
            S::COMMAND
        );
        return (StatusCode::UNAUTHORIZED, fix).into_response();
    }
    let origin = text(request.headers(), header::ORIGIN).and_then(|origin| origin.strip_prefix("http://"));
    if request.method() != Method::GET && (origin.is_none() || origin != text(request.headers(), header::HOST)) {
        return (StatusCode::FORBIDDEN, format!("only the page itself can post a {}", S::DECISION)).into_response();
    }
    next.run(request).await
}

fn text(headers: &HeaderMap, name: header::HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}
