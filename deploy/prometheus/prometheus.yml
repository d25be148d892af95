# Prometheus beside a coordinator on one machine.
# The coordinator names every other process at /sd; they may come and go.
global:
  scrape_interval: 5s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: quorum
    static_configs:
      - targets: ["127.0.0.1:7071"]
        labels: { role: coordinator }
    http_sd_configs:
      - url: http://127.0.0.1:7071/sd
        refresh_interval: 5s
