//! The HTTP endpoints: Prometheus metrics and service discovery, health and status. Read-only.

use super::Shared;
use super::all_metrics::merge_pages;
use super::look::Look;
use axum::Json;
use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use metrics_exporter_prometheus::PrometheusHandle;
use serde_json::{Value, json};
use std::net::SocketAddr;

const METRICS_TYPE: &str = "text/plain; version=0.0.4";

#[derive(Clone)]
struct HttpState {
    shared: Shared,
    look: Look,
    metrics: PrometheusHandle,
}

/// Routes of these endpoints and of the dashboard.
pub(super) fn router(shared: Shared, look: Look, metrics: PrometheusHandle) -> Router {
    let source = look.source.clone();
    tokio::spawn(source.clone().warm());
    let shared_routes = Router::new()
        .route("/metrics", get(metrics_page))
        .route("/metrics/all", get(all_metrics_page))
        .route("/status", get(status))
        .route("/sd", get(discovery));
    source
        .snapshots
        .share(shared_routes)
        .route("/healthz", get(health))
        .route("/readyz", get(ready))
        .with_state(HttpState { shared, look, metrics })
        .merge(crate::web::router(source.into(), Vec::new()))
}

async fn metrics_page(State(page): State<HttpState>) -> Response {
    page.metrics.run_upkeep();
    ([(header::CONTENT_TYPE, METRICS_TYPE)], page.metrics.render()).into_response()
}

async fn all_metrics_page(State(page): State<HttpState>) -> Response {
    page.metrics.run_upkeep();
    let members = page.shared.run.member_pages().await;
    let merge = move || merge_pages(&page.metrics.render(), &members, &page.shared.run_id);
    match quorum_cluster::network::blocking(merge).await {
        Ok(text) => ([(header::CONTENT_TYPE, METRICS_TYPE)], text).into_response(),
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

async fn health(State(page): State<HttpState>) -> Response {
    match page.shared.run.status().await {
        Some(_) => "ok\n".into_response(),
        None => (StatusCode::SERVICE_UNAVAILABLE, "the run has ended\n").into_response(),
    }
}

/// Ready from the end of recovery, when the server starts answering, until the run ends.
async fn ready(State(page): State<HttpState>) -> Response {
    match page.shared.run.standing() {
        "running" => "ready\n".into_response(),
        standing => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: the run is {standing}\n")).into_response(),
    }
}

async fn status(State(page): State<HttpState>) -> Response {
    match page.look.status().await {
        Some(status) => Json(status).into_response(),
        None => (StatusCode::SERVICE_UNAVAILABLE, Json(json!({"error": "the run has ended"}))).into_response(),
    }
}

/// Prometheus' HTTP service discovery: the metric pages of workers and learner.
async fn discovery(State(page): State<HttpState>) -> Json<Value> {
    let status = page.shared.run.status().await.unwrap_or_default();
    let members = status.get("members").and_then(Value::as_array).cloned().unwrap_or_default();
    let text = |m: &Value, key: &str| m.get(key).and_then(Value::as_str).unwrap_or_default().to_owned();
    let own_host = quorum_cluster::foreign::to_id(&quorum_cluster::os::hostname());
    // The loopback address of another machine would lead Prometheus to a port of its own.
    let can_be_scraped = |m: &&Value| {
        let address = text(m, "metrics_address");
        let host = text(m, "host");
        let is_loopback = address.parse().is_ok_and(|address: SocketAddr| address.ip().is_loopback());
        let is_elsewhere = !host.is_empty() && host != own_host;
        !(address.is_empty() || is_loopback && is_elsewhere)
    };
    let targets = members.iter().filter(can_be_scraped).map(|m| {
        json!({
            "targets": [text(m, "metrics_address")],
            "labels": { "instance_id": text(m, "id"), "role": text(m, "role"), "run_id": page.shared.run_id },
        })
    });
    Json(Value::Array(targets.collect()))
}
