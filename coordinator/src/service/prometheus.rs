//! `/prometheus/`: the files with which Prometheus on another machine scrapes a coordinator that made its own CA.

use super::address::PublicAddress;
use crate::authority::Authority;
use axum::Router;
use axum::routing::get;
use quorum_cluster::secret::Secret;

const CONFIG: &str = include_str!("../../../deploy/prometheus/prometheus-tls.yml");
const ALERTS: &str = include_str!("../../../deploy/prometheus/alerts.yml");

/// The configuration holds the viewer's secret, so these routes must require a secret themselves.
pub(super) fn router(authority: &Authority, viewer: &Secret, dashboard: &PublicAddress) -> Router {
    let config = fill_in_config(&dashboard.authority, viewer.expose());
    Router::new()
        .route("/prometheus/prometheus.yml", get(config))
        .route("/prometheus/alerts.yml", get(ALERTS))
        .route("/prometheus/ca.pem", get(authority.ca.clone()))
}

/// The leading comment is about filling the file in by hand.
fn fill_in_config(target: &str, secret: &str) -> String {
    let lines: Vec<&str> = CONFIG.lines().skip_while(|line| line.starts_with('#')).collect();
    let with_target = lines.join("\n").replace("HOST:7071", target);
    with_target.replace("credentials_file: token", &format!("credentials: {secret}")) + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_left_to_fill_in() {
        let config = fill_in_config("gpu.example:9", "s3cret");
        for part in ["gpu.example:9", "credentials: s3cret", "ca_file: ca.pem", "/metrics/all", "alerts.yml"] {
            assert_eq!(config.matches(part).count(), 1, "{part}: {config}");
        }
        assert!(!config.contains("HOST") && !config.contains("credentials_file"), "{config}");
    }
}
