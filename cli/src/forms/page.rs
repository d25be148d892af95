//! A page on which a person decides rows: a loopback server with a token, which takes posts only from the page itself.

use anyhow::Context;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use axum::{Json, Router};
use quorum_cluster::listen::{Caller, Listener, ListenerKind};
use quorum_cluster::logging::notify;
use quorum_cluster::member::StopSignals;
use quorum_coordinator::web::{POLICY, local_names, welcoming};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::net::TcpListener;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, watch};

const DEFAULT_ADDRESS: &str = "127.0.0.1:7079";
/// The server shuts down after this long without a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4 * 3600);
/// Time for the result to reach the browser.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(3);

/// The paths and contents of the files that all such pages use.
const FILES: [(&str, &str); 3] = [
    ("/page.js", include_str!("../../web/page.js")),
    ("/page.css", include_str!("../../web/page.css")),
    ("/app.css", include_str!("../../../coordinator/web/app.css")),
];

/// What a page shows and changes.
pub(crate) trait Session: Send + 'static {
    /// What the page posts.
    type Action: DeserializeOwned + Send + 'static;
    /// The name of the sub-command.
    const COMMAND: &str;
    /// Its word for a decision.
    const DECISION: &str;
    /// The path that gives the state and takes the actions.
    const API: &str;
    /// The paths and contents of the page's own files.
    const FILES: &[(&str, &str)];

    /// Applies the action, if any, and returns the reply.
    fn act(&mut self, action: Option<Self::Action>) -> anyhow::Result<Value>;
    /// What is saved as soon as the person has finished it.
    fn name_saved_unit(&self) -> &'static str {
        Self::DECISION
    }
    /// Whether the person has finished.
    fn is_over(&self) -> bool;
}

struct PageState<S> {
    session: Mutex<S>,
    /// Hash of the token. Hashes are compared in constant time.
    token_hash: blake3::Hash,
    /// Notified at each request, which restarts the idle timeout.
    activity: Notify,
    /// Changes once the session is over.
    closing: watch::Sender<bool>,
}

pub(crate) struct Page {
    listener: TcpListener,
}

impl Page {
    pub fn bind(http: Option<&str>) -> anyhow::Result<Self> {
        let address =
            crate::options::address::parse_loopback(http.unwrap_or(DEFAULT_ADDRESS), DEFAULT_ADDRESS, ": use one")?;
        let mut bound = TcpListener::bind(address);
        if bound.is_err() && http.is_none() {
            // The default port may be in use by another run's page.
            bound = TcpListener::bind((address.ip(), 0));
        }
        let listener =
            bound.with_context(|| format!("cannot listen on {address}; choose another with --http 127.0.0.1:0"))?;
        Ok(Self { listener })
    }

    /// Serves until the session is over, a stop signal arrives, or the idle timeout expires.
    /// Announces `task`, and returns what `end` makes of the session.
    pub fn serve<S: Session, T>(self, session: S, task: &str, end: impl FnOnce(&mut S) -> T) -> anyhow::Result<T> {
        let token = crate::runs::token::generate_token()?;
        let state = Arc::new(PageState {
            session: Mutex::new(session),
            token_hash: blake3::hash(token.as_bytes()),
            activity: Notify::new(),
            closing: watch::Sender::new(false),
        });
        crate::runs::runtime::block_on(self.run_server(&state, task, &token))?;
        Ok(end(&mut state.lock()))
    }

    async fn run_server<S: Session>(self, state: &Arc<PageState<S>>, task: &str, token: &str) -> anyhow::Result<()> {
        let mut stop = StopSignals::watch()?;
        let saved_unit = state.lock().name_saved_unit();
        let address = self.listener.local_addr()?;
        self.listener.set_nonblocking(true)?;
        let socket = tokio::net::TcpListener::from_std(self.listener)?;
        let listener = Listener::new(socket, ListenerKind::Pages);

        let app = build_router(state.clone()).into_make_service_with_connect_info::<Caller>();
        let server = axum::serve(listener, app).with_graceful_shutdown(wait_for_closing(state.closing.subscribe()));
        let closing = state.closing.subscribe();
        let shutdown_deadline = async {
            wait_for_closing(closing).await;
            tokio::time::sleep(SHUTDOWN_GRACE).await;
        };

        notify(&format!("{task} at http://{address}/#{token}"));
        notify(&format!("each {saved_unit} is saved at once; Ctrl-C stops, and the same command goes on"));
        tokio::select! {
            served = server => served?,
            () = shutdown_deadline => {}
            () = wait_until_idle(&state.activity) => {
                notify("the page is closed, because nobody used it for four hours");
            }
            _ = stop.next() => {}
        }
        Ok(())
    }
}

impl<S: Session> PageState<S> {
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

async fn wait_for_closing(mut closing: watch::Receiver<bool>) {
    _ = closing.changed().await;
}

async fn wait_until_idle(activity: &Notify) {
    while tokio::time::timeout(IDLE_TIMEOUT, activity.notified()).await.is_ok() {}
}

fn build_router<S: Session>(state: Arc<PageState<S>>) -> Router {
    let show = |State(state)| reply::<S>(state, None);
    let act = |State(state), Json(action)| reply::<S>(state, Some(action));
    let api = Router::new().route(S::API, get(show).post(act)).with_state(state.clone());
    let mut router = welcoming(api).route_layer(from_fn_with_state(state, guard::<S>));

    // The files are added after the guard, so they need no token.
    for &(path, contents) in FILES.iter().chain(S::FILES) {
        router = router.route(path, serve_file(path, contents));
    }
    local_names(router)
}

fn serve_file(path: &str, contents: &'static str) -> MethodRouter {
    let content_type = match path.rsplit_once('.') {
        Some((_, "js")) => "text/javascript; charset=utf-8",
        Some((_, "css")) => "text/css; charset=utf-8",
        _ => "text/html; charset=utf-8",
    };
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CACHE_CONTROL, "no-cache"),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    get(move || async move { (headers, contents) })
}

async fn reply<S: Session>(state: Arc<PageState<S>>, action: Option<S::Action>) -> Response {
    state.activity.notify_one();
    let joined = tokio::task::spawn_blocking(move || state.act(action)).await;
    match joined.unwrap_or_else(|error| Err(error.into())) {
        Ok(body) => ([(header::CACHE_CONTROL, "no-store")], Json(body)).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}")).into_response(),
    }
}

/// Lets only requests with the token through, and only posts from the page's own origin.
async fn guard<S: Session>(State(state): State<Arc<PageState<S>>>, request: Request, next: Next) -> Response {
    if !has_token(request.headers(), &state.token_hash) {
        let fix = format!(
            "this address has no valid token; open the whole address that `quorum {}` printed last",
            S::COMMAND
        );
        return (StatusCode::UNAUTHORIZED, fix).into_response();
    }
    if request.method() != Method::GET && !is_same_origin(request.headers()) {
        return (StatusCode::FORBIDDEN, format!("only the page itself can post a {}", S::DECISION)).into_response();
    }
    next.run(request).await
}

fn has_token(headers: &HeaderMap, token_hash: &blake3::Hash) -> bool {
    let token = header_text(headers, header::AUTHORIZATION).and_then(|value| value.strip_prefix("Bearer "));
    token.is_some_and(|token| blake3::hash(token.as_bytes()) == *token_hash)
}

fn is_same_origin(headers: &HeaderMap) -> bool {
    let origin = header_text(headers, header::ORIGIN).and_then(|origin| origin.strip_prefix("http://"));
    origin.is_some() && origin == header_text(headers, header::HOST)
}

fn header_text(headers: &HeaderMap, name: header::HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}
