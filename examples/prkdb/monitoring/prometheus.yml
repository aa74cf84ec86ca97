# For `prkdb demo`: prometheus --config.file=prometheus.yml
global:
  scrape_interval: 1s
  evaluation_interval: 1s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: prkdb
    static_configs:
      - targets: ["127.0.0.1:9091"]
