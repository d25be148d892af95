//! The dashboard: static files without a build step, and the JSON API behind it. Read-only.

mod api;
mod changes;
mod columns;
mod door;
mod groups;
mod headline;
mod host;
mod news;
mod report;
pub mod search;
mod snapshots;
mod source;
mod teacher;
#[cfg(test)]
mod tests;
mod thumbnail;
mod validation;
mod versus;
mod visits;
mod voters;
mod watched;

pub(crate) use api::has_listeners;
pub use api::image_type;
pub use door::{Door, welcoming};
pub use host::local_names;
pub use report::report_page;
pub use source::Source;
pub use versus::{ComparedRun, Difference, RunsCompared, compare_runs};
pub use watched::WatchedRun;

use axum::Router;
use axum::http::header;
use axum::response::IntoResponse;
use axum::routing::get;
use std::sync::Arc;

/// The content security policy: only the dashboard's own files and data are loaded, whatever a question or an answer
/// contains.
pub const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src \
                          'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

macro_rules! file {
    ($name:literal, $kind:literal) => {
        get(|| async {
            let headers = [
                (header::CONTENT_TYPE, $kind),
                (header::CACHE_CONTROL, "no-cache"),
                (header::CONTENT_SECURITY_POLICY, POLICY),
                (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
                (header::REFERRER_POLICY, "no-referrer"),
            ];
            (headers, include_str!(concat!("../../web/", $name))).into_response()
        })
    };
}

/// Routes of the dashboard and its API. The `further` runs, for comparison with the first, are under `runs/1`,
/// `runs/2`, …
pub fn router(first: WatchedRun, further: Vec<WatchedRun>) -> Router {
    let mut api = routes(first.clone());
    for (i, run) in further.iter().enumerate() {
        api = api.nest(&format!("/runs/{}", i + 1), routes(run.clone()));
    }
    let of_all = Router::new()
        .route("/runs", get(api::runs))
        .route("/comparison", get(api::comparison))
        .route("/comparison/{run}/changes", get(api::changes_between_runs));
    let api = api.merge(of_all.with_state(Arc::from_iter(std::iter::once(first).chain(further))));
    let api = api.fallback(api::unknown).method_not_allowed_fallback(api::read_only);
    Router::new()
        .route("/", file!("index.html", "text/html; charset=utf-8"))
        .route("/app.css", file!("app.css", "text/css; charset=utf-8"))
        .route("/app.js", file!("app.js", "text/javascript; charset=utf-8"))
        .route("/connection.js", file!("connection.js", "text/javascript; charset=utf-8"))
        .route("/groups.js", file!("groups.js", "text/javascript; charset=utf-8"))
        .route("/voters.js", file!("voters.js", "text/javascript; charset=utf-8"))
        .route("/changes.js", file!("changes.js", "text/javascript; charset=utf-8"))
        .route("/runs.js", file!("runs.js", "text/javascript; charset=utf-8"))
        .route("/charts.js", file!("charts.js", "text/javascript; charset=utf-8"))
        .route("/uplot.js", file!("vendor/uPlot.iife.min.js", "text/javascript; charset=utf-8"))
        .route("/uplot.css", file!("vendor/uPlot.min.css", "text/css; charset=utf-8"))
        .nest("/api/v1", api)
}

/// The API of one run.
fn routes(run: WatchedRun) -> Router {
    let source = run.source();
    let data_routes = Router::new()
        .route("/run", get(api::run))
        .route("/steps", get(api::steps))
        .route("/steps.csv", get(api::csv))
        .route("/groups", get(api::list))
        .route("/groups/{step}/{slot}", get(api::detail))
        .route("/voters", get(api::voters))
        .route("/evaluations/{step}", get(api::evaluation))
        .route("/changes", get(api::changes))
        .route("/prompts/{row}", get(api::prompt));
    let data_routes = if source.is_live() { source.snapshots.share(data_routes) } else { data_routes };
    data_routes.route("/images/{hash}", get(api::image)).route("/events", get(api::events)).with_state(run)
}

impl Source {
    pub fn run_id(&self) -> &str {
        &self.run_id
    }
}
