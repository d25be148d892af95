# Prometheus on another machine than the coordinator, with HTTPS and a token. `quorum train --host NAME` prints a
# command that downloads this file filled in. To fill it in by hand, copy alerts.yml, and ca.pem and token from
# DIR/member of `quorum certs DIR`, beside it, and replace HOST with a name that was given to `quorum certs --host`.
global:
  # The interval of Grafana's data source, from which the dashboards take their rate windows.
  scrape_interval: 5s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: quorum
    scheme: https
    # The metrics of every process of the run. Prometheus need not reach the workers or the learner.
    metrics_path: /metrics/all
    # Series keep their own `instance` and `role`.
    honor_labels: true
    tls_config:
      ca_file: ca.pem
    authorization:
      type: Bearer
      credentials_file: token
    static_configs:
      - targets: ["HOST:7071"]
        labels: { role: coordinator }
