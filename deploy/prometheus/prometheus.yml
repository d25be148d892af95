# Prometheus beside a coordinator on one machine. The one target has the metrics of every process of the run.
global:
  # The interval of Grafana's data source, from which the dashboards take their rate windows.
  scrape_interval: 5s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: quorum
    metrics_path: /metrics/all
    # Series keep their own `instance` and `role`.
    honor_labels: true
    static_configs:
      - targets: ["127.0.0.1:7071"]
        labels: { role: coordinator }
