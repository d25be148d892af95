# Prometheus on another machine than the coordinator: HTTPS and the token. Beside it lie ca.pem and token of
# `coordinator certs DIR` (DIR/member). Replace HOST by a name that was given to `coordinator certs --host`.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: quorum-coordinator
    scheme: https
    tls_config: { ca_file: ca.pem }
    authorization: { type: Bearer, credentials_file: token }
    static_configs:
      - targets: ["HOST:7071"]
        labels: { role: coordinator }
    relabel_configs: &one_job
      # Dashboards and alerts see one job a run.
      - { target_label: job, replacement: quorum }

  - job_name: quorum-members
    scheme: https
    # Members are dialled by address; their certificates carry one name.
    tls_config: { ca_file: ca.pem, server_name: quorum-member }
    authorization: { type: Bearer, credentials_file: token }
    http_sd_configs:
      - url: https://HOST:7071/sd
        tls_config: { ca_file: ca.pem }
        authorization: { type: Bearer, credentials_file: token }
    relabel_configs: *one_job
