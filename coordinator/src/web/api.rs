//! The JSON API under `/api/v1`. It is read-only.
//!
//! Errors have the form `{"error": "…"}` with status 400, 404, 405 or 503 (busy; try again). Access errors are plain
//! text with status 401 or 403.
//!
//! # Routes
//!
//! - `/run`: `run_id`, `run_dir`, `model`, `method`, `live`, `steps`, `committed`, `outcome`, `verdict`, `halted`,
//!   `evaluations`, `answer_sets`, `drift_checks`, `drift_advice`, `drift_caveat`, `suspect_settings`, `status`,
//!   `extended_from`, `note`, `config_toml`, `config_digest` and `weights_sha256`.
//! - `/runs`: The runs being compared, each with the Unix time at which its files were `modified` (null if it is live).
//!   Further runs have the same routes under `/runs/1`, `/runs/2` and so on.
//! - `/comparison`: Those `runs` with their `outcome`, `accuracy` and difference `against_first`, and the `settings`
//!   in which they differ. A difference has the `level` of an outcome. `/comparison/N/changes` is like `/changes`,
//!   from the first run's model to that of run N.
//! - `/steps?from=N&keys=a,b`: `from`, `count` and `columns`, named as in `metrics.jsonl` and `timing.jsonl`, to six
//!   significant digits.
//! - `/steps.csv`: All metrics at full precision.
//! - `/groups`: `groups` without their texts, `matching`, `searched`, the step range `from` and `to`, and `whole`
//!   (whether no older step was left out).
//! - `/groups/STEP/SLOT`: One group's `question`, `id`, `label`, `images`, `responses` and other `visits` to the
//!   question. Pruned texts are null.
//! - `/evaluations/STEP`: The greedy responses of one evaluation, with their questions and labels.
//! - `/changes`: The numbers of answers that were `compared`, `changed`, `fixed` and `broken` since the start model,
//!   the `commonest` changes, and a page of the `matching` `rows`. Each of those changes counts all its `rows`, and
//!   the ones `matching` `show`.
//! - `/prompts/ROW`: All groups for one question, oldest first.
//! - `/voters?offset=N`: Null without voters. Otherwise their names as `voters`, and for each of the `questions` its
//!   `weighing`, `notes` on suspect voters and any `warning`. `differing` counts the rows on which they differ, and
//!   `rows` has 12 of them.
//! - `/images/HASH`: The original image.
//! - `/events`: Server-sent `run` events, at most one per second, for up to 64 listeners.
//!
//! An `outcome` has a `level` (`improved`, `worse`, `cannot_tell` or `not_measured`), a `line` with all figures, and
//! `finding`, `evidence` and `next` for people. After a check for forgetting, it also has the line `other_questions`.
//! If Quorum chose the prompt, the line `prompt` says what that gained.
//! It has `nothing_learned: true` if no step had a group to train on. A `verdict` has `level`, `line` and `reasons`.
//! Each reason has `rule`, `level`, `text` and the configuration `keys` to change.
//!
//! A group's `teacher` has the pseudo-label as `answer`, and its evidence: a `reason`, the `scores`, the answers of the
//! `voters`, `neighbours` (`row`, `similarity`, `answer`, `image`) and `candidates` (`answer`, `own`, `share`,
//! `corrected`, `confidence`).
//!
//! # Parameters of `/groups`
//!
//! - `step`: One step. The default is the newest 16, or all steps if any of the next five parameters is given. That
//!   search stops after 100,000 groups or two seconds.
//! - `outcome`: `used`, `zero_variance`, `tie`, `no_majority`, `below_threshold` or `above_band`.
//! - `missing=true`: At least one response has no answer.
//! - `wrong=true`: The majority is not the row's label.
//! - `max_agreement`: An upper bound from 0 to 1.
//! - `text`: Part of a question or answer, an id, or `row N`.
//! - `order`: `newest` (default), `agreement` (lowest first) or `change` (largest shift in votes first).
//! - `offset`, `limit`: The groups to skip, and 1 to 500 (default 100).
//!
//! # Parameters of `/changes`
//!
//! - `origin`, `step`: One of the run's `answer_sets`. The origin is `test`, `comparison` or `drift`.
//! - `show`: `changed` (default), `fixed`, `broken` or `all`.
//! - `pattern`: The index of one of the `commonest` changes.
//! - `offset`, `limit`: The rows to skip, and 1 to 500 (default 24).

use super::changes::ChangeFilter;
use super::groups::{self, Filter};
use super::source::{ApiError, LISTENERS, Source};
use super::versus::{self, RunsCompared};
use super::voters::{Page, weighed};
use super::watched::WatchedRun;
use axum::Json;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{OriginalUri, Path, Query, State};
use axum::http::header;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use serde_json::{Value, json};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio_stream::{Stream, StreamExt};

/// Interval at which the run is polled for event stream clients.
const BEAT: Duration = Duration::from_secs(1);

type Served = Result<Json<Value>, ApiError>;

/// The runs on the page, of which the first is its own.
type AllRuns = Arc<[WatchedRun]>;

pub(super) async fn runs(State(all): State<AllRuns>) -> Json<Value> {
    let mut listed = Vec::new();
    for run in all.iter() {
        let source = run.refresh().await;
        listed.push(json!({ "run_id": source.run_id, "run_dir": source.run_dir, "modified": run.find_modified() }));
    }
    Json(listed.into())
}

pub(super) async fn comparison(State(all): State<AllRuns>) -> Result<Json<RunsCompared>, ApiError> {
    let mut sources = Vec::new();
    for run in all.iter() {
        sources.push(run.refresh().await);
    }
    versus::compare_runs(&sources).await.map(Json)
}

pub(super) async fn changes_between_runs(
    State(all): State<AllRuns>,
    index: Result<Path<usize>, PathRejection>,
    query: Result<Query<ChangeFilter>, QueryRejection>,
) -> Served {
    let Path(index) = index.map_err(misplaced)?;
    let Query(filter) = query.map_err(bad)?;
    filter.check()?;
    let (first, other) =
        all.first().zip(all.get(index)).ok_or_else(|| ApiError::NotFound(format!("there is no run {index}")))?;
    versus::list_changes(&first.source(), &other.source(), filter).await.map(Json)
}

pub(super) async fn changes(
    State(source): State<Arc<Source>>,
    query: Result<Query<ChangeFilter>, QueryRejection>,
) -> Served {
    let Query(filter) = query.map_err(bad)?;
    filter.check()?;
    let status = source.status().await;
    let outcome = source.find_outcome(&status).await?;
    let set = filter.choose_set(&source.list_answer_sets(&status, &outcome).await?)?;
    source.read(move |source| super::changes::list(source, set, &filter)).await.map(Json)
}

pub(super) async fn run(State(run): State<WatchedRun>) -> Served {
    let source = run.refresh().await;
    let mut overview = source.overview().await?;
    if let Some(object) = overview.as_object_mut() {
        object.insert("config_toml".into(), source.inputs.published_toml().into());
    }
    Ok(Json(overview))
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct Steps {
    /// First step, counted from 1.
    from: u64,
    /// Separated by commas; empty = all.
    keys: String,
}

pub(super) async fn steps(State(source): State<Arc<Source>>, query: Result<Query<Steps>, QueryRejection>) -> Served {
    let Query(params) = query.map_err(bad)?;
    let found = move |source: &Source| {
        let names: Vec<&str> = params.keys.split(',').filter(|k| !k.is_empty()).collect();
        let columns = source.columns()?;
        let known = columns.names();
        match names.iter().find(|name| !known.contains(*name)) {
            None => Ok(columns.json(params.from, &names)),
            Some(name) => {
                let known = known.into_iter().collect::<Vec<_>>().join(", ");
                Err(ApiError::Bad(format!("keys: no step has {name:?}; there are {known}")))
            }
        }
    };
    source.read(found).await.map(Json)
}

/// All metrics of all steps, for spreadsheets.
pub(super) async fn csv(State(source): State<Arc<Source>>) -> Result<Response, ApiError> {
    let name = format!("attachment; filename=\"{}-steps.csv\"", source.run_id);
    let text = source.read(|source| Ok(source.columns()?.csv())).await?;
    let headers = [(header::CONTENT_TYPE, "text/csv; charset=utf-8".to_owned()), (header::CONTENT_DISPOSITION, name)];
    Ok((headers, text).into_response())
}

pub(super) async fn list(State(source): State<Arc<Source>>, query: Result<Query<Filter>, QueryRejection>) -> Served {
    let Query(filter) = query.map_err(bad)?;
    filter.check()?;
    source.read(move |source| groups::list(source, &filter)).await.map(Json)
}

pub(super) async fn detail(State(source): State<Arc<Source>>, at: Result<Path<(u64, u32)>, PathRejection>) -> Served {
    let Path((step, prompt_index)) = at.map_err(misplaced)?;
    source.read(move |source| groups::detail(source, step, prompt_index)).await.map(Json)
}

pub(super) async fn prompt(State(source): State<Arc<Source>>, row: Result<Path<u64>, PathRejection>) -> Served {
    let Path(row) = row.map_err(misplaced)?;
    source.read(move |source| groups::history(source, row)).await.map(|visits| Json(json!({ "visits": visits })))
}

pub(super) async fn voters(State(source): State<Arc<Source>>, query: Result<Query<Page>, QueryRejection>) -> Served {
    let Query(page) = query.map_err(bad)?;
    source.read(move |source| weighed(source, &page)).await.map(Json)
}

pub(super) async fn evaluation(State(source): State<Arc<Source>>, step: Result<Path<u64>, PathRejection>) -> Served {
    let Path(step) = step.map_err(misplaced)?;
    source.read(move |source| super::validation::list_responses(source, step)).await.map(Json)
}

/// Serves an image by content hash, with the media type detected from its first bytes.
pub(super) async fn image(
    State(source): State<Arc<Source>>,
    hash: Result<Path<String>, PathRejection>,
) -> Result<Response, ApiError> {
    let Path(hash) = hash.map_err(misplaced)?;
    let requested = hash.clone();
    let bytes = source.read(move |source| Ok(source.read_image(&requested))).await?;
    let bytes = bytes.ok_or_else(|| ApiError::NotFound(format!("there is no image {hash}")))?;
    let kind = image_type(&bytes).ok_or_else(|| ApiError::NotFound(format!("{hash} is no image")))?;
    // Content-addressed data never changes.
    let headers = [(header::CONTENT_TYPE, kind), (header::CACHE_CONTROL, "private, max-age=31536000, immutable")];
    Ok((headers, bytes.to_vec()).into_response())
}

/// Media type of an encoded image; `None` for anything else, such as a model's side file.
pub fn image_type(bytes: &[u8]) -> Option<&'static str> {
    let starts = |magic: &[u8]| bytes.starts_with(magic);
    match () {
        () if starts(b"\x89PNG") => Some("image/png"),
        () if starts(b"\xff\xd8\xff") => Some("image/jpeg"),
        () if starts(b"GIF8") => Some("image/gif"),
        () if starts(b"RIFF") && bytes.get(8..12) == Some(b"WEBP") => Some("image/webp"),
        () if starts(b"BM") => Some("image/bmp"),
        () => None,
    }
}

/// Counts one event stream client until dropped.
struct Seat;

static TAKEN: AtomicUsize = AtomicUsize::new(0);

impl Seat {
    fn take() -> Option<Self> {
        TAKEN.fetch_update(Ordering::AcqRel, Ordering::Acquire, |n| (n < LISTENERS).then_some(n + 1)).ok().map(|_| Self)
    }
}

/// Whether any dashboard is listening for events.
pub(crate) fn has_listeners() -> bool {
    TAKEN.load(Ordering::Acquire) > 0
}

impl Drop for Seat {
    fn drop(&mut self) {
        TAKEN.fetch_sub(1, Ordering::AcqRel);
    }
}

/// Streams the overview as server-sent events named `run`.
/// Polled once a second, and sent if more than clocks changed. SSE comments keep it open.
pub(super) async fn events(
    State(source): State<Arc<Source>>,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, ApiError> {
    let seat = Seat::take().ok_or(ApiError::Crowded)?;
    let beats = tokio_stream::wrappers::IntervalStream::new(tokio::time::interval(BEAT));
    let stream = beats
        .then(move |_| {
            // The closure owns the seat, so it stays taken for as long as the stream lives.
            let _seat = &seat;
            let source = source.clone();
            async move { source.news().await.ok() }
        })
        .filter_map({
            let mut last = String::new();
            move |news| {
                let news = news.filter(|n| n.lasting != last)?;
                last.clone_from(&news.lasting);
                Some(Ok(Event::default().event("run").data(&news.text)))
            }
        });
    Ok(Sse::new(stream).keep_alive(KeepAlive::default()))
}

/// The handler for unknown paths.
pub(super) async fn unknown(OriginalUri(uri): OriginalUri) -> ApiError {
    ApiError::NotFound(format!(
        "there is nothing at {}; docs/reference/run-directory.md lists the main routes",
        uri.path()
    ))
}

/// The handler for every method but GET.
pub(super) async fn read_only() -> ApiError {
    ApiError::ReadOnly
}

fn bad(rejection: QueryRejection) -> ApiError {
    ApiError::Bad(rejection.body_text())
}

fn misplaced(rejection: PathRejection) -> ApiError {
    ApiError::Bad(rejection.body_text())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_images_are_shown() {
        assert_eq!(image_type(b"\x89PNG\r\n"), Some("image/png"));
        assert_eq!(image_type(b"RIFF\0\0\0\0WEBPVP8"), Some("image/webp"));
        assert_eq!(image_type(b"{\"a\":1}"), None);
        assert_eq!(image_type(b"<svg"), None);
    }
}
