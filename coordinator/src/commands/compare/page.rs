//! The judging page: a loopback server that shows one row at a time. No response reveals which model is on which side.

use super::pairs::Choice;
use super::sample::Sample;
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
use quorum_core::text::count;
use quorum_server::web::{Caller, POLICY, Plain, local_names, welcoming};
use serde::Deserialize;
use serde_json::{Value, json};
use std::net::TcpListener;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, watch};

const USUAL: &str = "127.0.0.1:7079";
/// The server shuts down after this long without a request.
const IDLE: Duration = Duration::from_secs(4 * 3600);
/// Time for the result to reach the browser.
const FAREWELL: Duration = Duration::from_secs(3);

/// Path, media type and content of the page's files.
const FILES: [(&str, &str, &str); 4] = [
    ("/", "text/html; charset=utf-8", include_str!("../../../web/compare/index.html")),
    ("/compare.js", "text/javascript; charset=utf-8", include_str!("../../../web/compare/compare.js")),
    ("/compare.css", "text/css; charset=utf-8", include_str!("../../../web/compare/compare.css")),
    ("/app.css", "text/css; charset=utf-8", include_str!("../../../web/app.css")),
];

/// Records a finished sample and returns its outcome.
pub(super) type Conclude = Box<dyn Fn(&Sample) -> anyhow::Result<Value> + Send + Sync>;

/// What the page posts.
#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
enum Action {
    Judge {
        item: String,
        choice: Choice,
    },
    Undo,
    /// Requests the result. Nothing can be undone afterwards.
    Finish,
}

struct Shared {
    /// The sample, and its result once that has been shown.
    sample: Mutex<(Sample, Option<Value>)>,
    conclude: Conclude,
    /// Hash of the token. Hashes are compared in constant time.
    secret: blake3::Hash,
    used: Notify,
    closing: watch::Sender<bool>,
}

pub(super) struct Page(TcpListener);

impl Page {
    pub fn bind(http: Option<&str>) -> anyhow::Result<Self> {
        let address = crate::commands::view::loopback(http.unwrap_or(USUAL), USUAL, ": use one")?;
        // The default port may be in use by another run's comparison.
        let listener = TcpListener::bind(address)
            .or_else(|e| if http.is_none() { TcpListener::bind((address.ip(), 0)) } else { Err(e) });
        listener
            .map(Self)
            .with_context(|| format!("cannot listen on {address}; choose another with --http 127.0.0.1:0"))
    }

    /// Serves until the result has been shown, a stop signal arrives, or the idle timeout expires.
    pub fn serve(self, sample: Sample, conclude: Conclude) -> anyhow::Result<Sample> {
        let (token, open) = (crate::commands::certs::secret()?, sample.open_pairs().count() as u64);
        let (secret, used, closing) = (blake3::hash(token.as_bytes()), Notify::new(), watch::Sender::new(false));
        let shared = Arc::new(Shared { sample: Mutex::new((sample, None)), conclude, secret, used, closing });
        crate::commands::run::block_on(async {
            let (mut stop, address) = (StopSignals::watch()?, self.0.local_addr()?);
            self.0.set_nonblocking(true)?;
            let listener = Plain(Listener::new(tokio::net::TcpListener::from_std(self.0)?, ListenerKind::Pages));
            let app = router(shared.clone()).into_make_service_with_connect_info::<Caller>();
            let (mut closing, mut closed) = (shared.closing.subscribe(), shared.closing.subscribe());
            let server = axum::serve(listener, app).with_graceful_shutdown(async move { _ = closing.changed().await });
            notify(&format!("judge {} at http://{address}/#{token}", count(open, "row")));
            notify("each judgement is saved at once; Ctrl-C stops, and the same command goes on");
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
        Ok(shared.lock().0.clone())
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, (Sample, Option<Value>)> {
        self.sample.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies the posted action and returns the page's next state.
    fn act(&self, action: Option<Action>) -> anyhow::Result<Value> {
        let (sample, result) = &mut *self.lock();
        let shown = sample.open_pairs().next().cloned();
        match (action.filter(|_| result.is_none()), shown) {
            (Some(Action::Judge { item, choice }), Some(pair)) if pair.item == item => {
                sample.record([(&pair, pair.judgement(choice))])?;
            }
            (Some(Action::Undo), _) => sample.undo()?,
            (Some(Action::Finish), None) => {
                *result = Some((self.conclude)(sample)?);
                self.closing.send_replace(true);
            }
            // Ignore stale actions from a second tab or a repeated request.
            _ => {}
        }
        let row = sample.open_pairs().next().map(|pair| {
            let [left, right] = pair.shown();
            let images = pair.image_urls()?;
            anyhow::Ok(
                json!({"item": pair.item, "question": pair.question(), "images": images, "left": left, "right": right}),
            )
        });
        Ok(
            json!({"judged": sample.judgements().count(), "size": sample.pairs().len(), "row": row.transpose()?, "outcome": result}),
        )
    }
}

fn router(shared: Arc<Shared>) -> Router {
    let show = |State(shared)| reply(shared, None);
    let act = |State(shared), Json(action)| reply(shared, Some(action));
    let api = welcoming(Router::new().route("/api/sample", get(show).post(act)).with_state(shared.clone()));
    let file = |app: Router, (path, kind, text): (&str, &'static str, &'static str)| {
        let headers = [
            (header::CONTENT_TYPE, kind),
            (header::CACHE_CONTROL, "no-cache"),
            (header::CONTENT_SECURITY_POLICY, POLICY),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        ];
        app.route(path, get(move || async move { (headers, text) }))
    };
    local_names(FILES.into_iter().fold(api.route_layer(from_fn_with_state(shared, guard)), file))
}

async fn reply(shared: Arc<Shared>, action: Option<Action>) -> Response {
    shared.used.notify_one();
    match tokio::task::spawn_blocking(move || shared.act(action)).await.unwrap_or_else(|error| Err(error.into())) {
        Ok(state) => ([(header::CACHE_CONTROL, "no-store")], Json(state)).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}")).into_response(),
    }
}

/// Lets only requests with the token through, and only posts from the page's own origin.
async fn guard(State(shared): State<Arc<Shared>>, request: Request, next: Next) -> Response {
    let token = text(request.headers(), header::AUTHORIZATION).and_then(|value| value.strip_prefix("Bearer "));
    if token.is_none_or(|token| blake3::hash(token.as_bytes()) != shared.secret) {
        let fix = "this address has no valid token; open the whole address that `coordinator compare` printed last";
        return (StatusCode::UNAUTHORIZED, fix).into_response();
    }
    let origin = text(request.headers(), header::ORIGIN).and_then(|origin| origin.strip_prefix("http://"));
    if request.method() != Method::GET && (origin.is_none() || origin != text(request.headers(), header::HOST)) {
        return (StatusCode::FORBIDDEN, "only the judging page can post judgements").into_response();
    }
    next.run(request).await
}

fn text(headers: &HeaderMap, name: header::HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}
