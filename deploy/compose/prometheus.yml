# Scrapes the coordinator, and by its service discovery every worker and learner that has joined.
# All pages are HTTPS and want the token.
global:
  scrape_interval: 5s
  evaluation_interval: 15s

rule_files: [/etc/prometheus/alerts.yml]

scrape_configs:
  - job_name: quorum-coordinator
    scheme: https
    # quorum_coordinator_workers keeps its own `role`.
    honor_labels: true
    tls_config: &coordinator {ca_file: /etc/quorum/ca.pem, server_name: coordinator}
    authorization: &token {type: Bearer, credentials_file: /etc/quorum/token}
    static_configs:
      - targets: ["coordinator:7071"]
        labels: {role: coordinator}
    # Rules and dashboards take a run as one job.
    relabel_configs: &job
      - {target_label: job, replacement: quorum}

  - job_name: quorum-members
    scheme: https
    # Members are dialled by address; their certificate has this name.
    tls_config: {ca_file: /etc/quorum/ca.pem, server_name: quorum-member}
    authorization: *token
    http_sd_configs:
      - url: https://coordinator:7071/sd
        refresh_interval: 5s
        tls_config: *coordinator
        authorization: *token
    relabel_configs: *job
